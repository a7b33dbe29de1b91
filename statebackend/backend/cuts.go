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

// Cuts are the cuts of a store that are being written to its run list. They belong to the mailbox
// goroutine.
type Cuts struct {
	store  *table.Store
	list   *List
	flying []*Snapshot // not resolved yet, oldest first
	// wantFull makes the next cut have every entry; see Backend.Repair.
	wantFull bool
}

// newCuts returns the Cuts of store, which has none yet.
func newCuts(store *table.Store, list *List) *Cuts {
	list.states, list.cold.budget = store.Descriptors, store.Budget
	list.cold.walk.merged.Chunked = store.IsTooLong
	return &Cuts{store: store, list: list}
}

// Freeze begins a snapshot. last is for Backend.FreezeLast.
func (c *Cuts) Freeze(id stream.CheckpointID, last bool) (*Snapshot, error) {
	lost := c.list.lostRuns()
	repair := c.wantFull || len(lost) > 0 || c.list.Damaged() != nil // a cut with every entry replaces damaged runs
	s, err := c.freeze(id, repair || !last && c.list.WantsFull(c.store.Entries()), last)
	if err == nil {
		s.lost, c.wantFull = lost, false
	}
	return s, err
}

// freeze is Freeze. With full, the cut has every entry, unless the cold tier has more.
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

// Resolve tells the store which cuts have become durable or failed, oldest first, and makes the cold tier
// read the list with the runs of exactly these cuts.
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
	cold.mapAgain() // a run was written or removed, so the disk may have room
	for _, s := range c.flying[:n] {
		if s.Phase() == Durable {
			c.store.Durable(s.Cut)
			s.Cut.Release() // Finish may still merge and upload for long
		} else {
			c.store.Failed(s.Cut)
		}
	}
	c.flying = slices.Delete(c.flying, 0, n)
}

// Evict writes the dirty entries of bundle first and of some that follow as an eviction run, so that they are
// clean. It returns the number of bundles. It must not be called while Busy (I38).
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

// evictEntries is the number of dirty entries in an eviction run, unless a bundle has more: ~5 ms of
// work, and not a file for each of many small bundles.
const evictEntries = 16 << 10

// Busy reports whether a cut has not been resolved yet.
func (c *Cuts) Busy() bool { return len(c.flying) > 0 }

// Evolve passes the schemas of a restored snapshot to the store and to the list. If the program's
// codecs cannot read one, the error names the state.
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

// schemasOf returns the schemas that the old subtasks list.
func schemasOf(from []statebackend.Restored) (listed []*metapb.Schema) {
	for _, r := range from {
		listed = append(listed, r.Schemas...)
	}
	return listed
}
