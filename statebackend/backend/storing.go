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

// A storing is the group of parallel file uploads for one ack. If one upload fails, all the others
// are cancelled.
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

// close cancels the uploads that have not finished, and waits for their goroutines to return.
func (s *storing) close() {
	s.end(nil)
	s.wg.Wait()
}

// begin starts the upload of f in the background. It does nothing if the upload of f has already
// been started.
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

// each is the method that uploads the files of the given runs and waits for those uploads. It
// uploads only files that the store does not have yet. The parameter except lists the files to
// skip, which are uploaded in a pack instead.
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

// early decides whether the finished files of sn's run may be uploaded while the rest of that run
// is still being written. If so, it returns a function that begins the upload of one file.
// Otherwise it returns nil.
//
// There are two cases without an early upload. If the checkpoint storage is a folder in a file
// system, an early upload gains little. If the run is likely to be merged before the ack, the
// upload would be wasted.
//
// The caller holds List.change, so that no rebase replaces runs meanwhile.
func (s *storing) early(sn *Snapshot) func(run.File) {
	entries := s.l.copyEntries()
	n := len(entries)
	switch {
	case !objstore.Away(s.l.o.Store), s.l.o.MemoryLimit > 0, n > 0 && sn.full:
		// A store in a file system can usually hard-link the file, so an early upload would gain little.
		// An early upload is useless if all runs will be merged into one. That happens if the job keeps
		// its checkpoints in the JobManager's memory, or if Snapshot.MakeFull was called.
		return nil
	case n > 0 && entries[n-1].run.Inline != nil, runsOf(entries).Overlap() >= maxOverlap, n >= maxAckRuns:
		// An early upload would be wasted, because the new run will probably be merged before the ack. If
		// the newest run of the list is inline, addCut merges the new run with that run. If the list has
		// already reached the limit on its overlap or on its length, mergeNewest is likely to merge the
		// new run.
		return nil
	}
	return s.begin
}
