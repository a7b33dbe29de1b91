package backend

import (
	"context"
	"fmt"
	"sync"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// storers is the number of files that a list uploads at the same time for one ack. Parallel uploads
// hide the latency of a remote store.
const storers = 4

// storing uploads files for one ack. The first error ends all uploads.
type storing struct {
	l    *List
	ctx  context.Context
	end  context.CancelCauseFunc
	wg   sync.WaitGroup
	turn chan struct{}

	mu sync.Mutex
	// files has an element for each file whose upload has begun, by the file's name. The element
	// becomes true when the upload has succeeded. The map is guarded by mu.
	files map[string]bool
}

func (l *List) newStoring(ctx context.Context) *storing {
	s := &storing{l: l, turn: make(chan struct{}, storers), files: map[string]bool{}}
	s.ctx, s.end = context.WithCancelCause(ctx)
	return s
}

// close ends the remaining uploads.
func (s *storing) close() {
	s.end(nil)
	s.wg.Wait()
}

// begin uploads a file in the background, unless it has been begun before.
func (s *storing) begin(f run.File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, begun := s.files[f.Name]; begun {
		return
	}
	s.files[f.Name] = false
	s.wg.Go(func() {
		s.turn <- struct{}{}
		defer func() { <-s.turn }()
		if err := s.l.storeFile(s.ctx, f); err != nil {
			s.end(fmt.Errorf("file %s: %w", f.Name, err))
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.files[f.Name] = true
	})
}

// each uploads every file of the given runs that the store does not have yet, and waits for the
// uploads. It skips the files in the set except, which go into a pack.
func (s *storing) each(entries []*entry, except map[smallFile]bool) error {
	var begun []smallFile
	for _, e := range entries {
		if e.stored {
			continue
		}
		for n, f := range e.run.Files {
			if e.places[n].object == "" && !except[smallFile{e, n}] {
				s.begin(f)
				begun = append(begun, smallFile{e, n})
			}
		}
	}
	s.wg.Wait()
	for _, b := range begun {
		if f := b.e.run.Files[b.n]; s.files[f.Name] {
			b.e.places[b.n] = place{object: f.Name}
		}
	}
	return context.Cause(s.ctx)
}

// early decides whether the upload of the run of the snapshot sn may begin while that run is still
// being written. If so, it returns a function that begins the upload of one finished file. It
// returns nil if the checkpoint storage is a folder in a file system. It also returns nil if the
// run is likely to be merged before the ack, because the upload would then be useless. The caller
// holds List.change, so that no rebase replaces runs meanwhile.
func (s *storing) early(sn *Snapshot) func(run.File) {
	entries := s.l.copyEntries()
	n := len(entries)
	switch {
	case !objstore.Away(s.l.o.Store), s.l.o.MemoryLimit > 0, n > 0 && sn.full:
		// An early upload gains nothing if the checkpoint storage is a folder in a file system. It is
		// wasted if all runs will be merged into one, as for checkpoints in the JobManager's memory and
		// after Snapshot.MakeFull.
		return nil
	case n > 0 && entries[n-1].run.Inline != nil, runsOf(entries).Overlap() >= maxOverlap, n >= maxAckRuns:
		// If the newest run of the list is inline, addCut merges the new run with it. If the list has
		// already reached the limit on its overlap or on its length, mergeNewest is likely to merge the
		// new run.
		return nil
	}
	return s.begin
}
