package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// Phase is the phase of a snapshot.
//
//	writing ──► durable   the cut's run is on the local disk and in the list
//	    └─────► failed    the run will never be in the list, so the cut's keys are dirty again
//
// The upload follows in the phase durable. If the upload fails, the run stays in the list, and the
// next snapshot uploads it.
type Phase uint8

// Phases of a snapshot.
const (
	Writing Phase = iota
	Durable
	Failed
)

// Snapshot is a cut that is being written to the list. It implements statebackend.Snapshot.
type Snapshot struct {
	// The fields in this group are set before Finish is called. Afterwards only prev changes:
	// Snapshot.resolve sets it to nil.
	ID  stream.CheckpointID
	Cut *table.Cut
	l   *List
	// The field prev is the previous snapshot, if the table did not yet know that snapshot's result
	// when this snapshot's cut was frozen. Otherwise prev is nil.
	prev    *Snapshot
	schemas []*metapb.Schema
	full    bool     // MakeFull was called, so Finish merges all runs into one
	last    bool     // for the last checkpoint of a stopping job; see Backend.FreezeLast
	lost    []*entry // the runs to be written again; see Backend.Repair
	packing *member  // represents the subtask in the Packer for this checkpoint

	// afterFailed is set by Finish if the previous cut has failed. The tombstones of the failed cut
	// were never written to a run, so the older runs still have the deleted keys. To keep those keys
	// from reappearing, this snapshot is valid only if its cut is a full cut that replaces all runs.
	afterFailed bool
	// unverified is set by Finish if the list has restored runs that have been neither loaded nor
	// verified; see statebackend.Result.
	unverified bool
	// unrepaired says why Finish could not rewrite a run that is damaged in the checkpoint storage. It
	// is "" if no rewrite has failed. See statebackend.Result.Unrepaired.
	unrepaired string

	mu struct {
		sync.Mutex
		phase Phase
	}
	done chan struct{} // closed when the phase is no longer Writing
}

// ErrPrevious is the error of a snapshot that was frozen while the previous cut was still being
// written, if that write then fails. The snapshot has only the changes since the previous freeze,
// so restoring it would lose the changes of the failed cut. The next cut contains the changes of
// both the failed cut and this snapshot.
var ErrPrevious = errors.New("the cut before this one has failed, and this one has only the changes since")

// Snapshot creates the snapshot that will write cut c to the list. If the previous snapshot was not
// yet known to be durable or failed when c was frozen, the caller passes it as prev. Otherwise prev
// is nil. Only the mailbox goroutine may call this method.
func (l *List) Snapshot(id stream.CheckpointID, c *table.Cut, prev *Snapshot, schemas []*metapb.Schema) *Snapshot {
	return &Snapshot{ID: id, Cut: c, l: l, prev: prev, schemas: schemas, packing: l.o.Packer.join(id), done: make(chan struct{})}
}

// Phase returns the phase. Any goroutine may call it.
func (s *Snapshot) Phase() Phase {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.phase
}

// Fail gives up a snapshot that will not be acked. It reports whether the snapshot's phase is now
// Failed. The result is false if the snapshot's run has already entered the run list. That run
// stays in the list, and becomes a part of the next snapshot.
func (s *Snapshot) Fail() bool {
	s.packing.leave()
	s.l.retractAck(s.ID)
	return s.resolve(Failed) == Failed
}

func (s *Snapshot) resolve(p Phase) Phase {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.phase == Writing {
		s.mu.phase = p
		s.prev = nil
		close(s.done)
	}
	return s.mu.phase
}

// MakeFull implements statebackend.Snapshot.
func (s *Snapshot) MakeFull() { s.full = true }

// Finish implements statebackend.Snapshot.
func (s *Snapshot) Finish(ctx context.Context) (statebackend.Result, error) {
	defer s.packing.leave()
	// Runs must enter the list in the order of their cuts. If the previous run came after this one,
	// its older values would hide the newer ones.
	if prev := s.prev; prev != nil {
		select {
		case <-prev.done:
		case <-ctx.Done():
			s.Fail()
			return statebackend.Result{}, fmt.Errorf("wait for the cut before: %w", context.Cause(ctx))
		}
		if s.afterFailed = prev.Phase() == Failed; s.afterFailed && !s.Cut.Full() {
			s.Fail()
			return statebackend.Result{}, ErrPrevious
		}
	}
	s.l.finish.Lock()
	defer s.l.finish.Unlock()
	if s.Phase() == Failed {
		return statebackend.Result{}, fmt.Errorf("the cut of %v was given up", s.ID)
	}
	runs, written, err := s.l.listCut(ctx, s)
	if err == nil {
		s.l.deleteUnlisted(ctx)
	}
	// startRebase is called even if listCut has failed, because the call also retries an earlier
	// rebase that has failed.
	s.l.startRebase()
	if err != nil {
		return statebackend.Result{}, err
	}
	return statebackend.Result{
		Runs: runs, Schemas: s.schemas, NewBytes: written, Unverified: s.unverified, Unrepaired: s.unrepaired,
	}, nil
}

// listCut writes the cut's run, merges runs if necessary, and uploads all runs of the list that the
// store does not have. It returns the runs for the ack, and the number of bytes that were written.
// That number includes the bytes that rebases have written since the last ack.
func (l *List) listCut(ctx context.Context, s *Snapshot) (runs []*metapb.Run, written int64, err error) {
	l.change.Lock()
	defer l.change.Unlock()
	defer l.endListing()
	st := l.newStoring(ctx)
	defer st.close()
	if written, err = l.addCut(ctx, s, st.early(s)); err != nil {
		s.Fail()
		return nil, 0, fmt.Errorf("write the run of %v: %w", s.ID, err)
	}
	rewritten, err := l.rewriteLost(ctx, s)
	if err != nil {
		return nil, 0, fmt.Errorf("write damaged runs again for %v: %w", s.ID, err)
	}
	written += rewritten
	switch {
	case s.full && s.unrepaired != "":
		// This snapshot has to merge all runs, but one of them is lost and could not be written again. If
		// the merge read that run, the damage would fail the whole attempt. So the merge is not tried,
		// and only this snapshot fails.
		return nil, 0, fmt.Errorf("merge all runs for %v: a run is damaged: %s", s.ID, s.unrepaired)
	case s.full:
		n, err := l.mergeAll(ctx)
		if err != nil {
			return nil, 0, fmt.Errorf("merge all runs for %v: %w", s.ID, err)
		}
		written += n
	case s.last && !l.tooLongToStop():
	case l.o.MemoryLimit == 0:
		n, err := l.mergeNewest(ctx)
		if err != nil {
			return nil, 0, fmt.Errorf("merge runs for %v: %w", s.ID, err)
		}
		written += n
	}
	if l.o.MemoryLimit > 0 {
		n, err := l.intoMemory(ctx)
		if err != nil {
			return nil, 0, fmt.Errorf("put all runs for %v into one: %w", s.ID, err)
		}
		written += n
	}
	if runs, err = l.upload(ctx, s.ID, s.packing, st); err != nil {
		return nil, 0, fmt.Errorf("upload the runs of %v: %w", s.ID, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.unverified = slices.ContainsFunc(l.mu.entries, func(e *entry) bool { return e.unverified })
	written += l.mu.merged
	l.mu.merged = 0
	return runs, written, nil
}

// addCut writes the cut's run and adds it to the list, which makes the snapshot durable. A full cut
// replaces the whole list, unless some runs are pinned. If the newest run of the list is inline,
// the cut is merged with that run, because only the last run of an ack may be inline.
//
// The parameter early is an optional callback that lets uploads begin while the run is still being
// written. It is called for each file of the run except the last, as soon as that file is complete.
func (l *List) addCut(ctx context.Context, s *Snapshot, early func(run.File)) (written int64, err error) {
	old := l.copyEntries()
	var e *entry
	if s.Cut.Len() > 0 {
		o := l.nextRun(l.o.InlineLimit)
		o.Early = early
		// Skip the fsync of this run while the cold tier is in use. The fsync would be slow, because it
		// would also flush the eviction runs, which are not synced. It would also delay further
		// evictions, which wait for this run. Without the fsync, the run survives a crash only after it
		// has been uploaded.
		o.Unsynced = l.spilled.Load()
		if e, err = write(ctx, o, func(w *run.Writer) error { return s.Cut.Encode(w) }); err != nil {
			return 0, err
		}
		if e.run.Empty() {
			e = nil
		}
	}
	l.mu.Lock()
	pinned := l.pinned() > 0
	l.mu.Unlock()
	// Let the pinned runs be released soon, so that the next full cut can replace the list. This full
	// cut can't replace pinned runs, so its run is appended, and the list then contains the whole
	// state twice. A run whose files came from the Cache stays pinned until those files are verified.
	// That verification is normally throttled, and the call below lets it run at full speed.
	if s.Cut.Full() && pinned {
		l.unthrottle()
	}
	switch {
	case s.Cut.Full() && !pinned:
	case s.afterFailed:
		if e != nil {
			err = l.removeLocal([]*entry{e})
		}
		return 0, errors.Join(ErrPrevious, err)
	case l.o.MemoryLimit > 0: // no merge here, because intoMemory merges all runs afterwards
		old = nil
	case e != nil && len(old) > 0 && old[len(old)-1].run.Inline != nil:
		oldest := len(old) == 1
		old = append(old[len(old)-1:], e)
		if e, err = l.merge(ctx, old, oldest, l.o.InlineLimit); err != nil {
			return 0, err
		}
		if err = l.removeLocal(old[1:]); err != nil {
			return 0, err
		}
		old = old[:1]
	default:
		old = nil
	}
	// The ack must list no run with changes from after the barrier (I38). But as soon as the snapshot
	// is durable, the mailbox goroutine may append an eviction run with such changes. So List.place
	// does two things in one step: it notes the last run that the ack may list, and it makes the
	// snapshot durable.
	l.place(old, e, s)
	// The mailbox goroutine can now free the cut's copies of the frozen entries. Records may be
	// waiting for that memory.
	l.o.Wake()
	err = l.removeLocal(old)
	if e == nil {
		return 0, err
	}
	return e.run.Bytes, err
}

// upload uploads the files that the store does not have, and returns the list for the ack. The
// caller holds List.change.
func (l *List) upload(ctx context.Context, id stream.CheckpointID, m *member, st *storing) ([]*metapb.Run, error) {
	defer l.o.Cache.beginUpload()()
	entries := l.listed()
	if err := l.writeOlderInline(entries); err != nil {
		return nil, err
	}
	if err := l.storeAll(ctx, entries, m, st); err != nil {
		return nil, err
	}
	if err := l.unpack(ctx, entries); err != nil {
		return nil, err
	}
	l.keep(id, entries)
	l.mu.Lock()
	defer l.mu.Unlock()
	// A checkpoint with a damaged run must not complete: it would subsume an older one that may be
	// intact.
	if err := l.Damaged(); err != nil {
		return nil, err
	}
	runs := make([]*metapb.Run, len(entries))
	for i, e := range entries {
		e.stored = true
		if e.firstAck == 0 {
			e.firstAck = uint64(id)
		}
		e.acks++
		runs[i] = e.proto()
	}
	l.noteAck(id, runs)
	return runs, nil
}

// keep tells the cache that the ack of checkpoint id lists the given runs, so that the cache keeps
// their files for a restore. The caller holds List.change.
func (l *List) keep(id stream.CheckpointID, entries []*entry) {
	remote := l.isRemote("")
	for _, e := range entries {
		for _, f := range e.run.Files {
			path := ""
			if e.local && remote {
				path = l.localFile(f).Path
			}
			l.o.Cache.listed(id, f.Digest, path)
		}
	}
}

// proto returns the run of e in the form in which an ack lists it. The caller holds List.change and
// List.mu.
func (e *entry) proto() *metapb.Run {
	p := e.run.Proto()
	p.BasePath, p.FirstAck = e.base, e.firstAck
	for n, at := range e.places {
		if at.pack > 0 {
			f := p.Files[n]
			f.Name, f.Offset, f.PackSize = at.object, uint64(at.offset), uint64(at.pack)
		}
	}
	return p
}
