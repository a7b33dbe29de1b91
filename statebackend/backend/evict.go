package backend

import (
	"cmp"
	"context"
)

// defaultLoadLimit bytes of runs have about 0.1 to 0.5 million entries and load in at most 0.3 s
// (345 to 540 ns an entry). Attaching more takes milliseconds, whatever its size.
const defaultLoadLimit = 8 << 20

// bytesInMemory is the memory of an entry in the table divided by its bytes in a run: 16 bytes there
// (prefixes are compressed) are about 48 here.
const bytesInMemory = 3

// loadsUpFront reports whether Restore loads that many bytes of runs into memory.
func (b *Backend) loadsUpFront(bytes int64) bool {
	budget := b.store.Share() // all subtasks load at the same time
	return b.cold == nil || bytes <= cmp.Or(b.loadLimit, defaultLoadLimit) && (budget == 0 || bytes*bytesInMemory <= budget)
}

// overBudget reports whether entries must be evicted.
func (b *Backend) overBudget() bool {
	limit := b.store.Limit()
	return b.cold != nil && limit > 0 && b.store.Memory()+max(0, b.store.Copies()-limit) > limit
}

// Full reports whether records must wait until the oldest cut's run is on local disk. While cuts are
// being written, dirty entries cannot be evicted. Full is true when the table and the copies of the
// cuts together take more than twice the table's limit and a quarter of its budget. With less, records
// would wait for the whole of each cut that copies a full table.
func (b *Backend) Full() bool {
	budget := b.store.Budget()
	return b.cold != nil && budget > 0 && b.store.Busy() && !b.store.Copying() && b.store.Memory()+b.store.Copies() > b.store.Limit()*2+budget/4
}

// loadSlice entries of 100 bytes take ~90 µs: ~250 ns to read one from the cold tier and ~300 ns to
// put it into the table.
const loadSlice = 160

// hasRoom reports whether memory is far enough below its limit to load entries that no record has
// asked for, so that eviction, which starts at the limit, does not have to undo it. After an
// eviction, memory must first shrink by half: an eviction frees up to a bundle, which would
// otherwise be loaded and evicted again.
func (b *Backend) hasRoom() bool {
	memory, limit := b.store.Memory(), b.store.Limit()
	if memory < b.evictedTo/2 {
		b.evictedTo = 0
	}
	return b.evictedTo == 0 && (limit == 0 || memory < limit/5*4)
}

// load loads a slice of the entries that only the cold tier has.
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
