package backend

import (
	"context"
	"maps"
	"slices"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// uploads tracks the objects that a list has uploaded and that the coordinator does not know. While
// the attempt runs, the coordinator deletes only objects that an ack has listed. So if a run is
// merged into another before any ack has listed it, the list itself must delete the run's objects.
// After the attempt has ended, the coordinator deletes any unlisted objects that remain.
type uploads struct {
	unlisted map[string]bool // names of the objects that no ack has listed
	merged   *entry          // the uploaded result of a rebase that has not entered the list yet, or nil

	// ack is the checkpoint of the last prepared ack. The field first has the objects that this ack is
	// the first to list. If the ack is not sent after all, retractAck marks those objects as unlisted
	// again.
	ack   stream.CheckpointID
	first []string
}

// beginUpload reports whether a rebase may upload its result e. If so, the rebase must call
// l.uploading.Done afterwards.
func (l *List) beginUpload(e *entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.life.Err() != nil {
		return false
	}
	l.mu.uploads.merged = e
	l.uploading.Add(1)
	return true
}

// stopUploads cancels the background goroutines, and waits for an upload in progress, because a
// cancelled upload may still create its object.
func (l *List) stopUploads() {
	l.mu.Lock()
	l.end()
	l.mu.Unlock()
	l.uploading.Wait()
}

// noteUpload records that the object with this name may exist in the store, and that no ack has
// listed it. It is called when an upload has ended, even with an error, and when a deletion has
// failed.
func (l *List) noteUpload(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.uploads.unlisted[name] = true
}

// noteAck records that an ack lists the objects of the given runs. From now on the coordinator, and
// not the list, is responsible for deleting those objects. The caller holds mu.
func (l *List) noteAck(id stream.CheckpointID, runs []*metapb.Run) {
	u := &l.mu.uploads
	u.ack, u.first = id, nil
	for _, r := range runs {
		for _, f := range r.Files {
			if u.unlisted[f.Name] {
				delete(u.unlisted, f.Name)
				u.first = append(u.first, f.Name)
			}
		}
	}
}

// retractAck undoes noteAck for an ack that will not be sent. The coordinator never learns of the
// objects that only this ack has listed, so the responsibility for deleting them returns to the
// list. retractAck does nothing if a later ack has been prepared, since that ack may list the
// objects.
func (l *List) retractAck(id stream.CheckpointID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if u := &l.mu.uploads; u.ack == id {
		for _, name := range u.first {
			u.unlisted[name] = true
		}
		u.first = nil
	}
}

// deleteUnlisted deletes the objects that no ack has listed or will list. After an error, the next
// call tries again.
func (l *List) deleteUnlisted(ctx context.Context) {
	names := l.takeUnlisted()
	if len(names) == 0 {
		return
	}
	if err := l.o.Store.Delete(ctx, names...); err != nil {
		if ctx.Err() == nil {
			l.o.Log.Warn("merged runs of keyed state could not be deleted; the deletion is retried", "files", len(names), "error", err)
		}
		for _, name := range names {
			l.noteUpload(name)
		}
	}
}

// takeUnlisted returns the objects that no ack has listed and whose runs have left the list, and
// stops tracking them.
func (l *List) takeUnlisted() []string {
	// A snapshot may upload the first files of its run before the run enters the list, and holds
	// List.change meanwhile. If takeUnlisted did not wait for that lock, it would find no run with
	// those files in the list, and would return the files for deletion.
	l.change.Lock()
	defer l.change.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	u := &l.mu.uploads
	unused := u.unlisted
	u.unlisted = map[string]bool{}
	keep := func(e *entry) {
		for _, f := range e.run.Files {
			if unused[f.Name] {
				delete(unused, f.Name)
				u.unlisted[f.Name] = true
			}
		}
	}
	for _, e := range l.mu.entries {
		keep(e)
	}
	if u.merged != nil {
		keep(u.merged)
	}
	return slices.Sorted(maps.Keys(unused))
}
