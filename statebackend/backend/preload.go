package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/statebackend/table"
)

// PreloaderOptions configures a Preloader.
type PreloaderOptions struct {
	// Runs has the Dir, Store, Cache, Range and Cold of the preloader. Dir belongs to it alone, and
	// must be on the file system of the backend's. Only a backend with the same Cache finds the
	// preloaded files.
	Runs ListOptions
	// Declare returns an empty store without a cold tier, with the states of the subtask; nil: the
	// preloader keeps only files.
	Declare func() (*table.Store, error)
	// Background makes the preloader's downloads give way to all other transfers of the worker. It
	// is set for a standby copy, for which nothing waits.
	Background bool
	// Log receives a line on how the state was restored at the switch; nil: no log.
	Log *slog.Logger
}

// Preloader is a cache for the restore of one subtask that is going to start in this worker: after
// a move, a rescale, a blue/green upgrade or the loss of its host. Preload fills it from successive
// checkpoints, and Backend.Restore takes from it whatever gives the same state as a restore without
// it. Any goroutine may call its methods.
//
// It has local copies of the runs (preloadfiles.go), and for a cold tier their indexes. With
// PreloaderOptions.Declare it also has a table with the entries of the last checkpoint, which is
// brought to the next one by the runs in which they differ (delta.go). If there is a cold tier, it
// has a table only if that fits into memory.
type Preloader struct {
	o         PreloaderOptions
	remaining atomic.Int64  // see Remaining
	unread    atomic.Int64  // see Unread
	turn      chan struct{} // capacity 1: held while the fields below are used

	list     *List      // opens runs; it has no entries. nil: the preloader is closed
	table    *preloaded // nil: none
	tooLarge bool       // the table has exceeded its budget, and there is a cold tier
	unmapped bool       // an index could not be mapped during this call of Preload
	taken    bool       // a restore has taken the table

	// mu is locked, in addition to turn, to change copies. A restore reads them without the turn.
	mu     sync.Mutex
	copies map[copyID]*runCopy // in Runs.Dir
}

// preloaded is a table with exactly the entries of some runs.
type preloaded struct {
	store   *table.Store
	runs    []*entry
	schemas []*metapb.Schema
}

// NewPreloader returns an empty preloader.
func NewPreloader(o PreloaderOptions) (*Preloader, error) {
	list, err := newList(o.Runs)
	if err != nil {
		return nil, fmt.Errorf("standby of keyed state: %w", err)
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return &Preloader{o: o, turn: make(chan struct{}, 1), list: list, copies: map[copyID]*runCopy{}}, nil
}

// lock waits until nobody else uses the preloader.
func (s *Preloader) lock(ctx context.Context) error {
	select {
	case s.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the preloading of keyed state: %w", context.Cause(ctx))
	}
}

func (s *Preloader) unlock() { <-s.turn }

func (s *Preloader) filesOnly() bool { return s.o.Declare == nil }

// Prepare is the first step of Preload, and reads no file: it takes the files of the runs that are
// on this host, after which Remaining is known. A preloader without a table drops all others.
func (s *Preloader) Prepare(ctx context.Context, from []statebackend.Restored) error {
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	_, _, err := s.prepare(from)
	return err
}

// prepare returns the runs of the subtask, and their files that must be downloaded or verified.
func (s *Preloader) prepare(from []statebackend.Restored) (runs []*entry, missing []*fileCopy, err error) {
	if s.list == nil || s.taken {
		return nil, nil, errors.New("the standby is closed")
	}
	if runs, err = restoredRuns(from, s.o.Runs.Range); err != nil {
		return nil, nil, err
	}
	missing = s.findFiles(runs)
	s.countUnread(runs)
	var loaded []*entry // the difference to the next checkpoint is read from them
	if s.table != nil {
		loaded = s.table.runs
	}
	s.removeCopiesExcept(slices.Concat(runs, loaded))
	return runs, missing, nil
}

// Preload makes the preloader load the state that Backend.Restore would restore from the same runs.
// budget is the memory for the table in bytes; 0: no limit. After an error it may have no table, but
// it has the files that have arrived, and may be called again.
func (s *Preloader) Preload(ctx context.Context, from []statebackend.Restored, budget int64) error {
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	runs, missing, err := s.prepare(from)
	if err != nil {
		return err
	}
	if err := eachFile(missing, func(f *fileCopy) error { return s.bring(ctx, f) }); err != nil {
		return err
	}
	cold := s.o.Runs.Cold
	if s.filesOnly() || cold && (s.tooLarge || budget > 0 && runsOf(runs).Bytes()*bytesInMemory > budget) {
		s.table = nil
	} else if err = s.load(ctx, runs, schemasOf(from), budget); cold && errors.Is(err, statebackend.ErrBudget) {
		s.tooLarge, err = true, nil
	}
	s.removeCopiesExcept(runs)
	if s.unmapped = false; err == nil && cold {
		err = s.prepareCold(ctx, runs)
	}
	return err
}

// load gives the table the entries of runs: by their difference to those that it has, or else by
// reading them all.
func (s *Preloader) load(ctx context.Context, runs []*entry, schemas []*metapb.Schema, budget int64) error {
	if s.table != nil {
		s.table.store.SetBudget(budget)
		if s.catchUp(ctx, runs, schemas, 0) == nil {
			return nil
		}
	}
	store, err := s.o.Declare()
	if err != nil {
		return err
	}
	store.BeginPreloading()
	store.SetBudget(budget)
	if err := store.Evolve(schemas); err != nil {
		return err
	}
	if err := s.list.each(ctx, s.nearest(runs), true, func(e run.Entry) error { return store.Load(e.Key, e.Value) }); err != nil {
		return fmt.Errorf("preload keyed state: %w", err)
	}
	s.table = &preloaded{store, runs, schemas}
	return nil
}

// catchUp brings the table to the entries of runs, if that takes at most limit bytes of runs; 0: no
// limit. After an error, or a panic of the program's codecs, there is no table any more.
func (s *Preloader) catchUp(ctx context.Context, runs []*entry, schemas []*metapb.Schema, limit int64) error {
	t := s.table
	if s.table = nil; t == nil {
		return errors.New("no entries are in memory")
	}
	if !containsAll(t.schemas, schemas) || !containsAll(schemas, t.schemas) {
		return errors.New("the checkpoint lists other schemas")
	}
	deltas, err := deltasBetween(t.runs, runs, slices.ContainsFunc(schemas, func(s *metapb.Schema) bool { return s.TtlMs > 0 }))
	if err != nil {
		return err
	}
	var size int64
	for _, d := range deltas {
		size += runsOf(d.removed).Bytes() + runsOf(d.added).Bytes()
	}
	if limit > 0 && size > limit {
		return fmt.Errorf("%d bytes of runs have changed", size)
	}
	for _, d := range deltas {
		removed, added := s.list.merged(ctx, s.nearest(d.removed), d.groups, false), s.list.merged(ctx, s.nearest(d.added), d.groups, false)
		if err := errors.Join(applyDelta(ctx, t.store, removed, added), removed.Close(), added.Close()); err != nil {
			return err
		}
	}
	if err := t.store.EndChanges(); err != nil {
		return err
	}
	t.runs, s.table = runs, t
	return nil
}

func containsAll(all, some []*metapb.Schema) bool {
	return !slices.ContainsFunc(some, func(a *metapb.Schema) bool {
		return !slices.ContainsFunc(all, func(b *metapb.Schema) bool { return proto.Equal(a, b) })
	})
}

// handOver gives the table of b, whose run list has been restored, the entries of all its runs. It
// reports false, and leaves that table empty, if it can't prove that it has them. It waits for a running
// Preload only if that may load a table.
func (s *Preloader) handOver(ctx context.Context, b *Backend, schemas []*metapb.Schema) (loaded bool, _ error) {
	if s.filesOnly() {
		s.o.Log.Info("keyed state is restored with the preloaded files", "remaining_bytes", s.Remaining())
		return false, nil
	}
	if err := s.lock(ctx); err != nil {
		return false, err
	}
	defer s.unlock()
	var limit int64
	if b.cold != nil { // attaching the files is faster than loading more
		limit = cmp.Or(b.loadLimit, defaultLoadLimit)
	}
	err := s.catchUp(ctx, b.list.copyEntries(), schemas, limit)
	if err == nil {
		err = b.store.Adopt(s.table.store)
	}
	s.table, s.taken = nil, true
	switch {
	case err == nil:
		s.o.Log.Info("keyed state is restored from the preloaded entries", "entries", b.store.Entries())
	case b.cold != nil:
		s.o.Log.Info("keyed state is restored from the preloaded runs", "runs", len(s.copies), "cause", err)
	default:
		s.o.Log.Warn("the preloaded keyed state can't be used; it is restored from the checkpoint", "cause", err)
	}
	return err == nil, nil
}

// Close frees the memory and removes the folder, after a call of Preload that is running. It may be
// called again.
func (s *Preloader) Close() error {
	s.turn <- struct{}{}
	defer s.unlock()
	if s.list == nil {
		return nil
	}
	s.removeCopiesExcept(nil)
	err := errors.Join(s.list.Close(), os.RemoveAll(s.o.Runs.Dir))
	s.list, s.table = nil, nil
	return err
}
