package backend

import (
	"cmp"
	"context"
)

// defaultLoadLimit is the default of Options.LoadLimit. Runs of this size have about 0.1 to 0.5
// million entries, which load in at most 0.3 s (345 to 540 ns each). Larger runs are left to the
// cold tier instead. Attaching their files takes milliseconds whatever their size, unless the runs
// were written without a cold tier and must be rewritten.
const defaultLoadLimit = 8 << 20

// bytesInMemory estimates how much larger an entry is in the table than in a run. An entry of 16
// bytes in a run, where prefixes are compressed, takes about 48 bytes in the table.
const bytesInMemory = 3

// loadsUpFront decides how Restore treats restored runs whose total size is the parameter bytes. It
// returns true if Restore should load their entries into memory, and false if Restore should leave
// the entries to the cold tier.
func (b *Backend) loadsUpFront(bytes int64) bool {
	// The subtasks of a worker share a pool of memory. Only this subtask's guaranteed share of the
	// pool counts here, because all subtasks load at the same time.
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
// (I38), so memory would otherwise keep growing. Full is always false without a cold tier, and
// while frozen entries are still being copied.
//
// The memory that counts is that of the table and of the copies of its frozen entries. A cut that
// copies all entries of a full table takes twice the table's limit (table.Store.Limit), and must
// not make records wait by itself. So records wait only above twice the limit plus a quarter of the
// budget.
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

// load loads about loadSlice of the entries that only the cold tier has, provided that the table
// has room for them.
func (b *Backend) load() (more bool, err error) {
	if !b.hasRoom() {
		return false, nil
	}
	return b.store.LoadSpilled(loadSlice)
}

// evict frees the memory of the next bundles.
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
