package backend

import (
	"context"
	"fmt"
	"slices"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// Cuts keeps track of a table's cuts while they are being written to the run list. It tells the
// table whether each cut has become durable or has failed. Only the mailbox goroutine may use it.
type Cuts struct {
	store *table.Store
	list  *List
	// The field flying has the snapshots in flight, oldest first. A snapshot stays here until Resolve
	// tells the table that the snapshot's cut has become durable or has failed.
	flying []*Snapshot
	// wantFull makes the next cut a full cut, provided that all entries are in memory. Backend.Repair
	// sets it if the request for a repair does not name the damaged runs.
	wantFull bool
}

// newCuts connects a table that has no cuts yet with its run list.
func newCuts(store *table.Store, list *List) *Cuts {
	list.states, list.cold.budget = store.Descriptors, store.Budget
	list.cold.walk.merged.Chunked = store.IsTooLong
	return &Cuts{store: store, list: list}
}

// Freeze begins a snapshot. The parameter last is true for the last checkpoint of a job that is
// being stopped; see Backend.FreezeLast.
func (c *Cuts) Freeze(id stream.CheckpointID, last bool) (*Snapshot, error) {
	lost := c.list.lostRuns()
	// If a run is lost or damaged, a full cut is requested, because a full cut replaces all runs.
	repair := c.wantFull || len(lost) > 0 || c.list.Damaged() != nil
	s, err := c.freeze(id, repair || !last && c.list.WantsFull(c.store.Entries()), last)
	if err == nil {
		s.lost, c.wantFull = lost, false
	}
	return s, err
}

// freeze freezes the table. If full is set, the cut has every entry, provided that all entries are
// in memory.
func (c *Cuts) freeze(id stream.CheckpointID, full, last bool) (*Snapshot, error) {
	if err := c.store.Err(); err != nil {
		return nil, err
	}
	cut, err := c.store.Freeze(full)
	if err != nil {
		return nil, fmt.Errorf("freeze keyed state for %v: %w", id, err)
	}
	c.list.now.Store(c.store.Time())
	c.list.spilled.Store(c.store.Spilled())
	var prev *Snapshot
	if n := len(c.flying); n > 0 {
		prev = c.flying[n-1]
	}
	s := c.list.Snapshot(id, cut, prev, c.store.Schemas())
	s.last = last
	c.flying = append(c.flying, s)
	return s, nil
}

// Resolve tells the table which cuts have become durable or have failed, oldest first. It also
// switches the cold tier to the current run list.
//
// The cold tier must have the runs of exactly those cuts that the table knows to be durable, or
// reads of a list state would double or miss elements (see Cold). Resolve therefore holds List.mu
// while it checks the cuts and switches the cold tier. Otherwise List.place could make a cut
// durable in between, and only the cold tier would learn of it.
func (c *Cuts) Resolve() {
	cold := &c.list.cold
	if !cold.outdated() && (len(c.flying) == 0 || c.flying[0].Phase() == Writing) {
		return
	}
	c.list.mu.Lock()
	n := 0
	for n < len(c.flying) && c.flying[n].Phase() != Writing {
		n++
	}
	if cold.outdated() {
		cold.follow()
	}
	c.list.mu.Unlock()
	// Try again to memory-map the indexes that had to stay on the heap. Mapping an index needs a
	// temporary file. The set of local files may have changed, so the disk may now have room for such
	// files.
	cold.mapAgain()
	for _, s := range c.flying[:n] {
		if s.Phase() == Durable {
			c.store.Durable(s.Cut)
			s.Cut.Release() // free the frozen entries now, because merges and uploads may take long
		} else {
			c.store.Failed(s.Cut)
		}
	}
	c.flying = slices.Delete(c.flying, 0, n)
}

// Evict writes the dirty entries of some consecutive bundles as an eviction run. The parameter
// first is the number of the first of these bundles, and the result says how many bundles were
// covered. The written entries are then clean, and may leave memory.
//
// Evict must not be called while Cuts.Busy is true, because the cut of a snapshot may then not be
// in the list yet. If the run of that cut entered the list after the eviction run, the cut's older
// values would hide the newer values of the eviction run (I38).
func (c *Cuts) Evict(ctx context.Context, first int) (bundles int, err error) {
	cut, bundles := c.store.CutBundles(first, evictEntries)
	if err := c.list.add(ctx, cut); err != nil {
		c.store.Failed(cut)
		return 0, fmt.Errorf("evict bundles from %d: %w", first, err)
	}
	c.Resolve()
	c.store.Durable(cut)
	return bundles, nil
}

// evictEntries is the target number of dirty entries in an eviction run. Evict combines several
// bundles into one run, because a run for each small bundle would create many tiny files. It adds
// whole bundles until the run reaches either this target or the table's limit on the bytes of such
// a run. The last bundle may take the run beyond the target. Writing evictEntries entries takes
// about 5 ms.
const evictEntries = 16 << 10

// Busy reports whether any cut is unresolved. A cut is unresolved from its freeze until Resolve
// tells the table that the cut is durable or has failed.
func (c *Cuts) Busy() bool { return len(c.flying) > 0 }

// Evolve passes the schemas of a restored snapshot to the table and to the run list. If the
// program's codecs cannot read values that were written with one of these schemas, the error names
// the state.
func (c *Cuts) Evolve(from []statebackend.Restored) error {
	if err := c.store.Evolve(schemasOf(from)); err != nil {
		return err
	}
	c.list.schemas = nil
	for _, s := range c.store.Evolved() {
		c.list.schemas = append(c.list.schemas, run.Schema{State: statebackend.StateID(s.StateId), Bytes: s.Schema})
	}
	return nil
}

// schemasOf returns the schemas of all the given parts of a restored snapshot, in one slice.
func schemasOf(from []statebackend.Restored) (listed []*metapb.Schema) {
	for _, r := range from {
		listed = append(listed, r.Schemas...)
	}
	return listed
}
