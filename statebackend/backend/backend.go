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
	// Cold enables the cold tier, so that entries can be evicted from memory. If Cold is false, all
	// state must fit into Table.Budget.
	Cold bool
	// LoadLimit applies only with a cold tier. If the restored runs together have more than LoadLimit
	// bytes, Restore leaves their entries to the cold tier instead of loading them into memory. The
	// default is 8 MiB.
	LoadLimit int64
	// Preloader, if not nil, provides files or entries that were loaded in advance to speed up
	// Backend.Restore. Restore closes the Preloader.
	Preloader *Preloader
}

// Backend is the keyed state of one subtask.
type Backend struct {
	store     *table.Store
	list      *List
	cuts      *Cuts
	cold      *Cold // nil if all state must fit into memory
	loadLimit int64
	preloader *Preloader // see Options.Preloader; nil after Restore

	// hand is the hand of the clock algorithm: the next bundle to evict.
	hand int
	// freedNothing lets Advance detect that eviction can't free any memory at present. It counts how
	// many bundles in a row have been evicted without freeing memory. After two such rounds over all
	// bundles, Advance no longer reports eviction as work that remains to be done. One round is not
	// enough, because the clock algorithm spares each recently used entry once. After two rounds the
	// remaining entries are mostly dirty, and those can't be evicted until the current cut is durable.
	freedNothing int
	// evictedTo is the table's memory in bytes after the last eviction. While evictedTo is not 0,
	// Advance does not refill the table from the cold tier, so that evicted bundles are not loaded
	// again immediately. hasRoom resets evictedTo to 0 once the table's memory has fallen below half
	// of this value.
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

// Store returns the table with the state. The subtask declares its states in it before Restore.
func (b *Backend) Store() *table.Store { return b.store }

// Restore restores the state of this subtask's key groups from a snapshot. Its argument lists the
// runs of the subtasks that owned those key groups in the snapshot. Restore puts these runs into
// the run list by reference. If the runs are small, or if there is no cold tier, Restore also loads
// their entries into memory. Otherwise the cold tier reads the entries when they are needed.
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
	case !b.loadsUpFront(b.list.Bytes()):
		// The runs are too large to load, so the cold tier is opened. That is done even if the preloader
		// has supplied all entries, because opening the tier takes over the preloaded files.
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
		// During the load, the table evicts only timers, and only if they do not fit into memory. If it
		// has evicted any, open the cold tier so that those timers can be read later.
		if b.store.ColdTraffic().Evictions > 0 {
			if err := b.cold.Open(ctx); err != nil {
				return err
			}
		}
	}
	b.list.VerifyInBackground()
	return nil
}

// releasePreloader closes the preloader. It does so in the background, because removing files would
// delay the start of the subtask.
func (b *Backend) releasePreloader() {
	s := b.preloader
	b.preloader, b.list.preloader = nil, nil
	b.list.background.Go(func() {
		if err := s.Close(); err != nil {
			s.o.Log.Warn("preloaded files stay until the worker ends", "cause", err)
		}
	})
}

// Freeze begins a snapshot of the state as it is now. Changes after the call are not a part of the
// snapshot, so the subtask may continue with the records after the barrier.
func (b *Backend) Freeze(id stream.CheckpointID) (statebackend.Snapshot, error) {
	return b.cuts.Freeze(id, false)
}

// FreezeLast is like Freeze, for the last checkpoint of a job that is being stopped. The job's
// output pauses until that checkpoint completes. So the snapshot normally writes only the changes,
// and leaves merging to the job that is later restored from the checkpoint.
//
// Snapshot.Finish still merges runs if Snapshot.MakeFull was called, if the run list has grown too
// long (List.tooLongToStop), or if the job keeps its checkpoints in the JobManager's memory. Lost
// or damaged runs are repaired as in any other snapshot.
func (b *Backend) FreezeLast(id stream.CheckpointID) (statebackend.Snapshot, error) {
	return b.cuts.Freeze(id, true)
}

// sweepSlice is the number of entries that one call of Advance checks for expiry, which takes about
// 20 µs.
const sweepSlice = 8192

// Advance does a small amount of background work, and reports whether more is ready to be done. The
// subtask calls it between batches of records, because only the subtask's goroutine may use the
// table.
//
// Advance first copies frozen entries. The parameter budget is the maximum number of entries to
// copy. Advance then tells the table which cuts have become durable or have failed. Once all frozen
// entries are copied, it evicts bundles if the table's memory is over its limit. If memory is not
// over the limit, it loads entries from the cold tier instead. Advance also removes expired
// entries.
func (b *Backend) Advance(budget int) (busy bool) {
	copied := b.store.CopyFrozen(budget)
	b.cuts.Resolve()
	var err error
	// Once the cold tier is open, a damaged run fails the attempt. Before that, all entries are in
	// memory, so the next cut repairs the damage by replacing all runs.
	if b.Spilled() {
		err = b.list.Damaged()
	}
	// Two kinds of work scan the cold tier: the loading of entries, and the search for expired
	// entries. Both wait until the restored files have been downloaded. A scan during the download
	// would read the same files from the checkpoint storage a second time, and records would wait for
	// each read.
	//
	// Timers are loaded even during a download, because LoadTimers then reads only due timers, and
	// never waits for the checkpoint storage.
	loading, scans := false, b.Spilled() && !b.list.downloading.Load()
	if scans {
		b.cold.prefetched.clear()
	}
	if err == nil && copied && b.Spilled() {
		loading, err = b.store.LoadTimers(loadSlice) // timers are loaded even if memory is over its budget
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

// Failed tells the backend that the snapshot s will not be acked. If the snapshot's run has not
// been added to the run list, the keys of the snapshot's cut become dirty again, so that the next
// cut includes their changes.
func (b *Backend) Failed(s statebackend.Snapshot) {
	s.(*Snapshot).Fail()
	b.Advance(0)
}

// Spilled reports whether some entries may be only on disk, which is the case once the cold tier
// has been opened. The first eviction opens the tier. Restore also opens it if the runs are too
// large to load, or if some timers do not fit into memory. Spilled stays true even if all entries
// are loaded into memory later.
func (b *Backend) Spilled() bool { return b.cold != nil && b.cold.IsOpen() }

// StopUploads ends the backend's uploads, and returns once the backend can no longer create objects
// in the checkpoint storage. The subtask must wait for StopUploads before it reports that it has
// ended. Otherwise an object could appear after the coordinator's last search for orphans (I13).
// Unlike Close, StopUploads does not wait for merges or for the removal of local files.
//
// StopUploads must not be called while Snapshot.Finish is running. Afterwards, Close is the only
// method that may be called.
func (b *Backend) StopUploads() { b.list.stopUploads() }

// Close closes the table and the run list. The list's files stay in their folder, which the caller
// removes later, because removing gigabytes would delay a failover too much. No Finish may be
// running.
func (b *Backend) Close() error {
	b.store.Close()
	return b.list.Close()
}
