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
	// The field Runs configures how the preloader downloads and keeps the files of runs. Only its
	// fields Dir, Store, Cache, Range and Cold are used. Dir must belong to this preloader alone. Dir
	// must also be on the same file system as the backend's folder, because the restore hard-links the
	// files. Cache must be the one that the backend uses, or the backend would not find the files.
	Runs ListOptions
	// Declare creates the table into which the preloader loads entries. The table must be empty, must
	// have no cold tier, and must have the subtask's states declared. If Declare is nil, the preloader
	// loads only files and no entries.
	Declare func() (*table.Store, error)
	// Background makes the preloader's downloads give way to all other transfers of the worker. It is
	// set for a standby copy, because its subtask keeps running on another host and does not wait for
	// these downloads.
	Background bool
	// Log receives one line at the restore, which says how much of the preloaded state the restore
	// could use. It also receives warnings about the preloader's files. It may be nil.
	Log *slog.Logger
}

// Preloader prepares the restore of one subtask that may start in this worker. The subtask may
// start here because it is moved, because of a rescale or a blue/green upgrade, or because its host
// is lost. The method Preload fills the preloader from successive checkpoints. A preloader only
// saves time: Backend.Restore restores the same state with or without one. Any goroutine may call
// its methods.
//
// A preloader has local copies of the runs (preloadfiles.go). If the job has a cold tier, the
// preloader also has the indexes of those copies. If PreloaderOptions.Declare is set, the preloader
// also has a table with the entries of the last checkpoint that it was given. For the next
// checkpoint, it updates that table by reading only the runs in which the two checkpoints differ
// (delta.go). With a cold tier, it keeps the table only if the state fits into memory.
type Preloader struct {
	o         PreloaderOptions
	remaining atomic.Int64 // bytes still to be downloaded; see the method Remaining
	unread    atomic.Int64 // bytes still to be read for a cold tier; see the method Unread
	// turn is a semaphore of size one that guards the fields below. It is a channel instead of a
	// mutex, so that a context can end the wait for it.
	turn chan struct{}

	// The field list provides the methods with which the preloader fetches, reads and rewrites runs.
	// No run is ever added to this List. The field is nil once the preloader is closed.
	list  *List
	table *preloaded // the preloaded entries, or nil
	// tooLarge is set once the table has exceeded its budget in a job with a cold tier. From then on
	// the preloader loads only files.
	tooLarge bool
	// unmapped is set if an index could not be mapped into memory during the current call of Preload.
	// That call then reads no further indexes.
	unmapped bool
	taken    bool // a restore has taken the table

	// mu lets a restore read p.copies without holding the semaphore p.turn, so that the restore does
	// not wait for a running download. Code that changes p.copies must hold both p.turn and mu.
	mu     sync.Mutex
	copies map[copyID]*runCopy // the local copies of runs, in the preloader's folder
}

// preloaded holds a table that a preloader has filled, together with the runs whose entries it has
// loaded. The table contains exactly the entries of those runs.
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
func (p *Preloader) lock(ctx context.Context) error {
	select {
	case p.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the preloading of keyed state: %w", context.Cause(ctx))
	}
}

func (p *Preloader) unlock() { <-p.turn }

func (p *Preloader) filesOnly() bool { return p.o.Declare == nil }

// Prepare does only the first step of Preload, which downloads nothing. It hard-links the files
// that are already on this host into the preloader's folder. Afterwards, the method Remaining
// reports the size of the files that are still missing. Prepare also removes the copies of runs
// that are no longer needed.
func (p *Preloader) Prepare(ctx context.Context, from []statebackend.Restored) error {
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.unlock()
	_, _, err := p.prepare(from)
	return err
}

// prepare does the work of Prepare, without taking the lock. It returns the subtask's runs, and the
// files of those runs that must still be downloaded or verified.
func (p *Preloader) prepare(from []statebackend.Restored) (runs []*entry, missing []*fileCopy, err error) {
	if p.list == nil || p.taken {
		return nil, nil, errors.New("the standby is closed")
	}
	if runs, err = restoredRuns(from, p.o.Runs.Range); err != nil {
		return nil, nil, err
	}
	missing = p.findFiles(runs)
	p.countUnread(runs)
	// Remove the local copies that are no longer needed. Keep the copies of the new checkpoint's runs,
	// and those of the runs from which the table was loaded. Both sets are needed to compute the
	// difference between the table and the new checkpoint.
	var loaded []*entry
	if p.table != nil {
		loaded = p.table.runs
	}
	p.removeCopiesExcept(slices.Concat(runs, loaded))
	return runs, missing, nil
}

// Preload loads state in advance, so that Backend.Restore has less to do. It loads the same state
// that Backend.Restore would restore from the given runs. The parameter budget is the memory for
// the table in bytes, or 0 for no limit.
//
// After an error, Preload may be called again. The preloader keeps the files that have arrived, but
// it may have lost its table.
func (p *Preloader) Preload(ctx context.Context, from []statebackend.Restored, budget int64) error {
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.unlock()
	runs, missing, err := p.prepare(from)
	if err != nil {
		return err
	}
	if err := eachFile(missing, func(f *fileCopy) error { return p.bring(ctx, f) }); err != nil {
		return err
	}
	cold := p.o.Runs.Cold
	if p.filesOnly() || cold && (p.tooLarge || budget > 0 && runsOf(runs).Bytes()*bytesInMemory > budget) {
		p.table = nil
	} else if err = p.load(ctx, runs, schemasOf(from), budget); cold && errors.Is(err, statebackend.ErrBudget) {
		p.tooLarge, err = true, nil
	}
	p.removeCopiesExcept(runs)
	if p.unmapped = false; err == nil && cold {
		err = p.prepareCold(ctx, runs)
	}
	return err
}

// load brings the preloaded table to the state that the given runs contain. If there is a table
// already, load tries to apply only the difference between the runs that the table was loaded from
// and the given runs. Otherwise, or if that fails, it reads all runs into a new table.
func (p *Preloader) load(ctx context.Context, runs []*entry, schemas []*metapb.Schema, budget int64) error {
	if p.table != nil {
		p.table.store.SetBudget(budget)
		if p.catchUp(ctx, runs, schemas, 0) == nil {
			return nil
		}
	}
	store, err := p.o.Declare()
	if err != nil {
		return err
	}
	store.BeginPreloading()
	store.SetBudget(budget)
	if err := store.Evolve(schemas); err != nil {
		return err
	}
	if err := p.list.each(ctx, p.nearest(runs), true, func(e run.Entry) error { return store.Load(e.Key, e.Value) }); err != nil {
		return fmt.Errorf("preload keyed state: %w", err)
	}
	p.table = &preloaded{store, runs, schemas}
	return nil
}

// catchUp brings the preloaded table to the state that the given runs contain. It applies the
// difference between the runs that the table was loaded from and the given runs. It fails if that
// would read more than limit bytes. A limit of 0 means no limit. An error, or a panic in the
// program's codecs, may leave the table half updated, so the preloader then discards the table.
func (p *Preloader) catchUp(ctx context.Context, runs []*entry, schemas []*metapb.Schema, limit int64) error {
	t := p.table
	if p.table = nil; t == nil {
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
		removed, added := p.list.merged(ctx, p.nearest(d.removed), d.groups, false), p.list.merged(ctx, p.nearest(d.added), d.groups, false)
		if err := errors.Join(applyDelta(ctx, t.store, removed, added), removed.Close(), added.Close()); err != nil {
			return err
		}
	}
	if err := t.store.EndChanges(); err != nil {
		return err
	}
	t.runs, p.table = runs, t
	return nil
}

func containsAll(all, some []*metapb.Schema) bool {
	return !slices.ContainsFunc(some, func(a *metapb.Schema) bool {
		return !slices.ContainsFunc(all, func(b *metapb.Schema) bool { return proto.Equal(a, b) })
	})
}

// handOver updates the preloaded table so that it matches the restored runs of b, and then moves
// the preloaded entries into the table of b. If that is not possible, it returns false and leaves
// the table of b empty. It waits for a running Preload, unless the preloader loads only files.
func (p *Preloader) handOver(ctx context.Context, b *Backend, schemas []*metapb.Schema) (loaded bool, _ error) {
	if p.filesOnly() {
		p.o.Log.Info("keyed state is restored with the preloaded files", "remaining_bytes", p.Remaining())
		return false, nil
	}
	if err := p.lock(ctx); err != nil {
		return false, err
	}
	defer p.unlock()
	var limit int64
	// With a cold tier, the preloaded table is updated only if the changed runs have at most limit
	// bytes. If they have more, attaching the files to the cold tier is faster.
	if b.cold != nil {
		limit = cmp.Or(b.loadLimit, defaultLoadLimit)
	}
	err := p.catchUp(ctx, b.list.copyEntries(), schemas, limit)
	if err == nil {
		err = b.store.Adopt(p.table.store)
	}
	p.table, p.taken = nil, true
	switch {
	case err == nil:
		p.o.Log.Info("keyed state is restored from the preloaded entries", "entries", b.store.Entries())
	case b.cold != nil:
		p.o.Log.Info("keyed state is restored from the preloaded runs", "runs", len(p.copies), "cause", err)
	default:
		p.o.Log.Warn("the preloaded keyed state can't be used; it is restored from the checkpoint", "cause", err)
	}
	return err == nil, nil
}

// Close waits for a running Preload, frees the memory and removes the folder. It may be called more
// than once.
func (p *Preloader) Close() error {
	p.turn <- struct{}{}
	defer p.unlock()
	if p.list == nil {
		return nil
	}
	p.removeCopiesExcept(nil)
	err := errors.Join(p.list.Close(), os.RemoveAll(p.o.Runs.Dir))
	p.list, p.table = nil, nil
	return err
}
