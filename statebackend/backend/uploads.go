package backend

import (
	"context"
	"maps"
	"slices"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// uploads tracks the uploaded objects that no ack has listed yet, so that they can be deleted if no
// ack ever does. The coordinator does not know these objects, and does not delete them while the
// attempt runs. So if a run is merged into another before any ack has listed it, the backend itself
// must delete the run's objects. After the attempt has ended, the coordinator deletes any such
// objects that remain.
type uploads struct {
	unlisted map[string]bool // names of the objects that no ack has listed
	// merged is the run that a rebase has produced, from the start of the run's upload until the run
	// is added to the list or discarded. It is nil if there is no such run.
	merged *entry

	// These two fields let retractAck undo an ack that was prepared but will not be sent. uploads.ack
	// is the checkpoint id of the most recently prepared ack. uploads.first has the objects that this
	// ack lists and no earlier ack has listed. retractAck marks those objects as unlisted again.
	ack   stream.CheckpointID
	first []string
}

// beginUpload registers that a rebase is about to upload its merged run e, so that stopUploads
// waits for the upload. It returns false if the list's background work has been cancelled, and the
// rebase must then skip the upload. If it returns true, the rebase must call l.uploading.Done after
// the upload.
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

// stopUploads ensures that the list's background goroutines create no more objects in the store. It
// cancels these goroutines, and then waits for any upload in progress to end. The wait is needed
// because a cancelled upload may still create its object.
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
	// List.change is locked so that the files of a run that is still being written are not deleted. A
	// snapshot may upload such files before their run enters the list. The snapshot holds List.change
	// until the run is in the list. Without the lock, takeUnlisted would find no run with those files,
	// and would return the files for deletion.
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
