package backend

import (
	"cmp"
	"context"
)

// defaultLoadLimit is the default of Options.LoadLimit. Restored runs with this total size have
// about 0.1 to 0.5 million entries. Loading these entries takes at most 0.3 s (345 to 540 ns per
// entry). If the total is larger, Restore only attaches the files to the cold tier. Attaching takes
// milliseconds whatever the size, unless the runs were written without a cold tier and must be
// rewritten.
const defaultLoadLimit = 8 << 20

// bytesInMemory is the estimated ratio of an entry's size in the table to its size in a run. An
// entry that takes 16 bytes in a run, where prefixes are compressed, takes about 48 bytes in the
// table.
const bytesInMemory = 3

// loadsUpFront reports whether Restore should load the entries of the restored runs into memory,
// instead of leaving them to the cold tier. The parameter bytes is the total size of those runs.
func (b *Backend) loadsUpFront(bytes int64) bool {
	// Compare the size of the state with this subtask's guaranteed share of the worker's memory pool.
	// The subtask can't rely on more than that share, because all subtasks of the worker load their
	// state at the same time.
	budget := b.store.Share()
	return b.cold == nil || bytes <= cmp.Or(b.loadLimit, defaultLoadLimit) && (budget == 0 || bytes*bytesInMemory <= budget)
}

// overBudget reports whether entries must be evicted, because the table's memory exceeds its limit
// (table.Store.Limit). The copies of frozen entries have a separate allowance of the same size as
// that limit. If the copies exceed their allowance, the excess counts as memory of the table.
func (b *Backend) overBudget() bool {
	limit := b.store.Limit()
	return b.cold != nil && limit > 0 && b.store.Memory()+max(0, b.store.Copies()-limit) > limit
}

// Full reports whether memory is so full that records must wait until the oldest pending cut has
// been written to the local disk. While a cut is being written, dirty entries can't be evicted
// (I38), so memory would otherwise keep growing. Full is always false without a cold tier. It is
// also false while frozen entries are still being copied.
//
// Full counts the memory of the table plus the copies of its frozen entries. If the table is at its
// limit (table.Store.Limit) and a cut copies all entries, that sum is twice the limit. Such a cut
// alone must not make records wait. The threshold is therefore twice the limit, plus a margin of a
// quarter of the memory budget.
func (b *Backend) Full() bool {
	budget := b.store.Budget()
	return b.cold != nil && budget > 0 && b.store.Busy() && !b.store.Copying() && b.store.Memory()+b.store.Copies() > b.store.Limit()*2+budget/4
}

// loadSlice is the number of entries that one call of Advance loads. For entries of 100 bytes that
// takes about 90 µs: 250 ns to read each from the cold tier, and 300 ns to put it into the table.
const loadSlice = 160

// hasRoom reports whether Advance may refill the table from the cold tier in the background. That
// requires memory to be well below the limit at which eviction starts. If there has been an
// eviction, memory must also have shrunk to less than half of what the eviction left. Without these
// margins, the bundle that was just evicted would be loaded and evicted again and again.
func (b *Backend) hasRoom() bool {
	memory, limit := b.store.Memory(), b.store.Limit()
	if memory < b.evictedTo/2 {
		b.evictedTo = 0
	}
	return b.evictedTo == 0 && (limit == 0 || memory < limit/5*4)
}

// load refills the table with some of the entries that only the cold tier has. One call loads about
// loadSlice entries. It loads none if the table has no room for them (hasRoom).
func (b *Backend) load() (more bool, err error) {
	if !b.hasRoom() {
		return false, nil
	}
	return b.store.LoadSpilled(loadSlice)
}

// evict frees memory by evicting one or more bundles. It begins with the bundle at b.hand, the hand
// of the clock algorithm, and advances the hand.
func (b *Backend) evict() error {
	ctx := context.Background()
	if !b.cold.IsOpen() {
		if err := b.cold.Open(ctx); err != nil {
			return err
		}
	}
	first, n := b.hand, 1
	if !b.cuts.Busy() {
		var err error
		if n, err = b.cuts.Evict(ctx, first); err != nil {
			return err
		}
	}
	b.hand = (first + n) % b.store.Bundles()
	for i := range n {
		if b.store.DropClean((first+i)%b.store.Bundles()) > 0 {
			b.freedNothing = 0
		} else {
			b.freedNothing++
		}
	}
	b.evictedTo = max(1, b.store.Memory())
	return nil
}
