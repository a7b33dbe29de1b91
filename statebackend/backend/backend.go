package backend

import (
	"context"
	"fmt"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// Options configures a Backend.
type Options struct {
	// Table configures the table. Table.Cold and Table.CreateTemp are set by New.
	Table table.Options
	// Runs configures the run list. Runs.Range and Runs.Cold are set by New.
	Runs ListOptions
	// Cold allows entries to leave memory for the cold tier. Otherwise all state must fit into Table.Budget.
	Cold bool
	// LoadLimit is the size of runs, in bytes, up to which Restore loads them into memory although
	// there is a cold tier; 0: 8 MiB.
	LoadLimit int64
	// Preloader has preloaded state for Restore, which closes it; nil: none.
	Preloader *Preloader
}

// Backend is the keyed state of one subtask.
type Backend struct {
	store     *table.Store
	list      *List
	cuts      *Cuts
	cold      *Cold // nil: none
	loadLimit int64
	preloader *Preloader // until Restore; nil: none

	hand int // next bundle to evict
	// freedNothing is the number of bundles in a row whose eviction freed nothing. After two rounds of
	// all bundles (the first only resets the marks of used entries) everything is in a cut that is
	// being written.
	freedNothing int
	// evictedTo is the memory after the last eviction; 0: none since loading began.
	evictedTo int64
	expiry    expiry
}

// New returns an empty backend.
func New(o Options) (*Backend, error) {
	o.Runs.Range, o.Runs.Cold = o.Table.Range, o.Cold
	list, err := newList(o.Runs)
	if err != nil {
		return nil, fmt.Errorf("state backend: %w", err)
	}
	b := &Backend{list: list, loadLimit: o.LoadLimit, preloader: o.Preloader}
	if o.Cold {
		b.cold = list.Cold()
		o.Table.Cold, o.Table.CreateTemp = b.cold, list.createTemp
	}
	b.store = table.New(o.Table)
	b.cuts = newCuts(b.store, list)
	return b, nil
}

// Store holds the state; handles are declared in it before Restore.
func (b *Backend) Store() *table.Store { return b.store }

// Restore takes over the entries of this subtask's key groups from the runs of the old subtasks. It
// lists the runs by reference, and loads their entries into memory or, if they are too large,
// leaves them to the cold tier.
func (b *Backend) Restore(ctx context.Context, from []statebackend.Restored) error {
	if err := b.cuts.Evolve(from); err != nil {
		return err
	}
	if err := b.list.Restore(from); err != nil {
		return err
	}
	loaded := false
	if s := b.preloader; s != nil {
		b.list.preloader = s
		defer b.releasePreloader()
		var err error
		if loaded, err = s.handOver(ctx, b, schemasOf(from)); err != nil {
			return err
		}
	}
	switch {
	case !b.loadsUpFront(b.list.Bytes()): // also if all entries are loaded: the preloader's files are taken over now
		b.list.markUnverified()
		if err := b.cold.Open(ctx); err != nil {
			return err
		}
		if !loaded {
			b.store.MarkSpilled()
		}
	case !loaded:
		if err := b.list.copyRestored(ctx); err != nil {
			return fmt.Errorf("load keyed state: %w", err)
		}
		if err := b.list.Read(ctx, b.store.Load); err != nil {
			return fmt.Errorf("load keyed state: %w", err)
		}
		if b.store.ColdTraffic().Evictions > 0 { // not all timers fit, so the backend counts as Spilled
			if err := b.cold.Open(ctx); err != nil {
				return err
			}
		}
	}
	b.list.VerifyInBackground()
	return nil
}

// releasePreloader closes the preloader in the background: removing files takes time.
func (b *Backend) releasePreloader() {
	s := b.preloader
	b.preloader, b.list.preloader = nil, nil
	b.list.background.Go(func() {
		if err := s.Close(); err != nil {
			s.o.Log.Warn("preloaded files stay until the worker ends", "cause", err)
		}
	})
}

// Freeze begins a snapshot of the state as it is now.
func (b *Backend) Freeze(id stream.CheckpointID) (statebackend.Snapshot, error) {
	return b.cuts.Freeze(id, false)
}

// FreezeLast is Freeze for the checkpoint of a stop, during which the job's output pauses. It writes
// only the changes, and leaves merges to the job that continues.
func (b *Backend) FreezeLast(id stream.CheckpointID) (statebackend.Snapshot, error) {
	return b.cuts.Freeze(id, true)
}

// sweepSlice entries are checked for expiry in ~20 µs.
const sweepSlice = 8192

// Advance does a slice of background work: it copies up to budget frozen entries, notes which cuts
// have become durable or failed, evicts bundles if memory is over its budget, or else loads entries
// from the cold tier, and clears expired entries. busy reports whether there is more to do immediately.
func (b *Backend) Advance(budget int) (busy bool) {
	copied := b.store.CopyFrozen(budget)
	b.cuts.Resolve()
	var err error
	if b.Spilled() { // otherwise all entries are in memory, and the next cut repairs the list
		err = b.list.Damaged()
	}
	// A scan of files that are being downloaded would fetch them twice, and records would wait for each read.
	// LoadTimers reads only the timers that are due meanwhile, and waits for none.
	loading, scans := false, b.Spilled() && !b.list.downloading.Load()
	if scans {
		b.cold.prefetched.clear()
	}
	if err == nil && copied && b.Spilled() {
		loading, err = b.store.LoadTimers(loadSlice) // even if memory is over its budget
	}
	switch {
	case err != nil || !copied:
	case b.overBudget():
		err = b.evict()
	case scans && !loading:
		loading, err = b.load()
	}
	if err == nil && copied && !loading && scans {
		err = b.expireCold()
	}
	if err != nil {
		b.store.Fail(err)
		return false
	}
	compacting := copied && b.store.CompactTimers()
	return !copied || loading || compacting || b.store.Sweep(sweepSlice) || b.overBudget() && b.freedNothing < 2*b.store.Bundles()
}

// Failed gives up a snapshot that will not be acked. Unless its run is durable already, the keys of
// its cut are dirty again.
func (b *Backend) Failed(s statebackend.Snapshot) {
	s.(*Snapshot).Fail()
	b.Advance(0)
}

// Spilled reports whether the cold tier is open.
func (b *Backend) Spilled() bool { return b.cold != nil && b.cold.IsOpen() }

// StopUploads returns once the backend can create no more objects in the store. Unlike Close, it does
// not wait for merges or for the removal of local files. No Finish may be running, and only Close
// may follow.
func (b *Backend) StopUploads() { b.list.stopUploads() }

// Close closes the run list. Its files stay in their folder, which the caller removes later: removing
// gigabytes takes longer than a failover may. No Finish may be running.
func (b *Backend) Close() error {
	b.store.Close()
	return b.list.Close()
}
