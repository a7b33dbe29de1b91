package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/statebackend/table"
)

// StandbyOptions configures a Standby.
type StandbyOptions struct {
	// Runs has the Dir, Store, Cache, Range and Cold of the standby. Dir belongs to it alone, and must be on
	// the file system of the backend's.
	Runs ListOptions
	// Declare returns an empty store without a cold tier, with the states of the subtask.
	Declare func() (*table.Store, error)
	// Log receives a line on how the state was restored at the switch; nil: no log.
	Log *slog.Logger
}

// Standby is a cache for the restore of one subtask in a blue/green upgrade. Preload fills it from
// successive checkpoints of the old job, and Backend.Restore takes from it whatever gives the same
// state as a restore without it. Any goroutine may call its methods.
//
// It holds two things. Its table has the entries of the last checkpoint, and is brought to the next
// one by the runs in which they differ (delta.go). If there is a cold tier, it has a table only if
// that fits into memory, and it has local copies of all runs with their indexes, which the cold
// tier takes over.
type Standby struct {
	o    StandbyOptions
	turn chan struct{} // capacity 1: held while the fields below are used

	list     *List             // opens runs; it has no entries. nil: the standby is closed
	copies   map[copyID]*entry // in Runs.Dir
	table    *preloaded        // nil: none
	tooLarge bool              // the table has exceeded its budget, and there is a cold tier
}

// preloaded is a table with exactly the entries of some runs.
type preloaded struct {
	store   *table.Store
	runs    []*entry
	schemas []*metapb.Schema
}

// NewStandby returns an empty standby.
func NewStandby(o StandbyOptions) (*Standby, error) {
	list, err := newList(o.Runs)
	if err != nil {
		return nil, fmt.Errorf("standby of keyed state: %w", err)
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return &Standby{o: o, turn: make(chan struct{}, 1), list: list, copies: map[copyID]*entry{}}, nil
}

// lock waits until nobody else uses the standby.
func (s *Standby) lock(ctx context.Context) error {
	select {
	case s.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the preloading of keyed state: %w", context.Cause(ctx))
	}
}

func (s *Standby) unlock() { <-s.turn }

// Preload makes the standby hold the state that Backend.Restore would restore from the same runs.
// budget is the memory for the table in bytes; 0: no limit. After an error it may hold less than
// before, and may be called again.
func (s *Standby) Preload(ctx context.Context, from []statebackend.Restored, budget int64) error {
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	if s.list == nil {
		return errors.New("the standby is closed")
	}
	runs, err := restoredRuns(from, s.o.Runs.Range)
	if err != nil {
		return err
	}
	if err := s.copyRuns(ctx, runs); err != nil {
		return err
	}
	if cold := s.o.Runs.Cold; cold && (s.tooLarge || budget > 0 && runsOf(runs).Bytes()*bytesInMemory > budget) {
		s.table = nil
	} else if err = s.load(ctx, runs, schemasOf(from), budget); cold && errors.Is(err, statebackend.ErrBudget) {
		s.tooLarge, err = true, nil
	}
	s.removeCopiesExcept(runs)
	if err == nil && s.o.Runs.Cold {
		err = s.readIndexes(runs)
	}
	return err
}

// load gives the table the entries of runs: by their difference to those that it has, or else by
// reading them all.
func (s *Standby) load(ctx context.Context, runs []*entry, schemas []*metapb.Schema, budget int64) error {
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
func (s *Standby) catchUp(ctx context.Context, runs []*entry, schemas []*metapb.Schema, limit int64) error {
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
// reports false, and leaves that table empty, if it can't prove that it has them. The caller holds
// the lock.
func (s *Standby) handOver(ctx context.Context, b *Backend, schemas []*metapb.Schema) bool {
	var limit int64
	if b.cold != nil { // attaching the files is faster than loading more
		limit = cmp.Or(b.loadLimit, defaultLoadLimit)
	}
	err := s.catchUp(ctx, b.list.copyEntries(), schemas, limit)
	if err == nil {
		err = b.store.Adopt(s.table.store)
	}
	s.table = nil
	switch {
	case err == nil:
		s.o.Log.Info("keyed state is restored from the preloaded entries", "entries", b.store.Entries())
	case b.cold != nil:
		s.o.Log.Info("keyed state is restored from the preloaded runs", "runs", len(s.copies), "cause", err)
	default:
		s.o.Log.Warn("the preloaded keyed state can't be used; it is restored from the checkpoint", "cause", err)
	}
	return err == nil
}

// copyID identifies the local copy of a run. Only the files of its visible key groups are copied.
type copyID struct {
	runID
	first, last uint16
}

func copyIDOf(r run.Run) copyID {
	return copyID{idOf(r), uint16(r.Visible.First), uint16(r.Visible.Last)}
}

// copyOf returns the local copy of a run; nil if there is none, or if s is nil.
func (s *Standby) copyOf(e *entry) *entry {
	if s == nil {
		return nil
	}
	return s.copies[copyIDOf(e.run)]
}

// nearest returns runs, with each that has a local copy replaced by it.
func (s *Standby) nearest(runs []*entry) []*entry {
	runs = slices.Clone(runs)
	for i, e := range runs {
		runs[i] = cmp.Or(s.copyOf(e), e)
	}
	return runs
}

// copyRuns makes the local copies that are missing. Without a cold tier only small runs are copied:
// the next checkpoint may replace them, and they may be deleted before the switch reads them.
func (s *Standby) copyRuns(ctx context.Context, runs []*entry) error {
	l := s.list
	var asTheyAre []*entry
	for _, e := range runs {
		switch {
		case e.run.Inline != nil || s.copyOf(e) != nil || !s.o.Runs.Cold && e.run.Bytes > mergeNewestBytes:
		case needsRewrite(e.run) && l.o.Cold:
			r, err := l.rewrite(ctx, e, l.name())
			if err != nil {
				return fmt.Errorf("preload %w", runError(e, err))
			}
			s.addCopy(e, r)
		default:
			asTheyAre = append(asTheyAre, e)
		}
	}
	copies, err := l.copyRuns(ctx, asTheyAre, func(int) string { return l.name() })
	if err != nil {
		for _, r := range copies {
			err = errors.Join(err, l.removeFiles(&entry{run: r}))
		}
		return fmt.Errorf("preload runs: %w", err)
	}
	for i, e := range asTheyAre {
		s.addCopy(e, copies[i])
	}
	return nil
}

func (s *Standby) addCopy(e *entry, r run.Run) {
	s.copies[copyIDOf(e.run)] = &entry{run: r, local: true, cold: s.list.localFiles(r)}
}

// readIndexes reads and maps the indexes and filters of the copies. The first records after the
// switch would wait for them.
func (s *Standby) readIndexes(runs []*entry) error {
	for _, e := range s.nearest(runs) {
		for _, f := range e.cold {
			if _, err := s.list.cold.index(f); err != nil {
				return fmt.Errorf("preload the index of %w", runError(e, err))
			}
		}
	}
	return nil
}

// removeCopiesExcept removes the copies of all other runs than these.
func (s *Standby) removeCopiesExcept(runs []*entry) {
	for id, c := range s.copies {
		if slices.ContainsFunc(runs, func(e *entry) bool { return copyIDOf(e.run) == id }) {
			continue
		}
		delete(s.copies, id)
		for _, f := range c.cold {
			f.remove()
		}
	}
}

// takeCopy moves the files of the copy of e that the list's standby has to the list's folder. They stay
// open, and keep their indexes.
func (l *List) takeCopy(e *entry, id string) ([]*coldFile, error) {
	c := l.standby.copyOf(e)
	for _, f := range c.cold {
		path := filepath.Join(l.o.Dir, run.FileName(id, f.n))
		if err := os.Rename(f.path, path); err != nil {
			return nil, err
		}
		f.path = path
		if x := f.index.Load(); x != nil {
			l.cold.indexBytes.Add(x.HeapBytes())
		}
	}
	l.cold.unmapped.Store(l.standby.list.cold.unmapped.Load())
	files := c.cold
	c.cold = nil
	l.setCopy(e, movedTo(c.run, files))
	return files, nil
}

// Close frees the memory and removes the folder, after a call of Preload that is running. It may be
// called again.
func (s *Standby) Close() error {
	s.turn <- struct{}{}
	defer s.unlock()
	if s.list == nil {
		return nil
	}
	s.removeCopiesExcept(nil)
	err := errors.Join(s.list.Close(), os.RemoveAll(s.o.Runs.Dir))
	s.list, s.table, s.copies = nil, nil, nil
	return err
}
