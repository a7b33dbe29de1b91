package table

import (
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/statebackend"
)

// coldFilter knows which keys of a bundle the cold tier may have, so that others need no read.
//
// Keys cannot be removed from a Bloom filter. So when half of them have been deleted, a new filter is
// built by a walk of the cold tier, one slice for each eviction from the bundle. It misses no key:
// an entry that is not in the table at the end was either evicted meanwhile, which adds it to both
// filters, or was in the cold tier during the whole walk.
type coldFilter struct {
	keyFilter
	deleted int // tombstones that have left the table since the last walk began

	next *keyFilter // being built; nil: none
	from []byte     // full key at which the next slice begins
}

const (
	// filterShare limits the filters to this part of the budget, or to minFilterBytes, which hold
	// the first layers of all bundles. A bundle whose filter does not fit has none, as after a
	// restore: the filters of the runs then save most reads.
	filterShare    = 4
	minFilterBytes = 256 << 10
	// minFilterSlice is the number of entries that a slice of a walk reads in addition to four for
	// each evicted one, which makes the walk faster than the filter grows.
	minFilterSlice = 1024
)

// filterHash returns the hash by which a filter knows a slot: the bits of its hash that meta keeps,
// mixed with the state id.
func filterHash(meta uint64, id statebackend.StateID) uint64 {
	x := meta&hashMask ^ uint64(id)*0xD6E8FEB86659FD93
	x = (x ^ x>>32) * 0xD6E8FEB86659FD93
	x = (x ^ x>>32) * 0xD6E8FEB86659FD93
	return x ^ x>>32
}

// mapFilterHash is the filter's hash for all entries of a user's key in a map state: it uses only
// the bits that they have in common.
func mapFilterHash(hash uint64, id statebackend.StateID) uint64 {
	return filterHash(hash&^probeMask, ^id)
}

// mayBeCold reports whether the cold tier may have an entry with that slot hash, which g does not
// have.
func (t *tbl[V]) mayBeCold(g *segment[V], hash uint64) bool {
	s := t.s
	if !s.spilled[g.bundle] {
		return false
	}
	f := s.coldKeys[g.bundle]
	return f == nil || f.Has(filterHash(hash, t.d.ID))
}

// mapMayBeCold reports whether the cold tier may have entries of the map of the key with that hash.
func (t *tbl[V]) mapMayBeCold(g *segment[V], hash uint64) bool {
	s := t.s
	if !s.spilled[g.bundle] {
		return false
	}
	f := s.coldKeys[g.bundle]
	return f == nil || f.Has(mapFilterHash(hash, t.d.ID))
}

// noteCold adds an entry that is being evicted to the bundle's filter.
func (t *tbl[V]) noteCold(b int, meta uint64) {
	f := t.s.coldKeys[b]
	if f == nil {
		return
	}
	if t.addTo(&f.keyFilter, meta); f.next != nil {
		t.addTo(f.next, meta)
	}
}

// addTo adds the entry with that slot hash to f.
func (t *tbl[V]) addTo(f *keyFilter, hash uint64) {
	n := f.Add(filterHash(hash, t.d.ID))
	if t.hooks.split != nil {
		n += f.Add(mapFilterHash(hash, t.d.ID))
	}
	t.s.filtersGrew(n)
}

// addKeyTo is addTo for an entry of the cold tier; rest is its key after the state id.
func (t *tbl[V]) addKeyTo(f *keyFilter, rest []byte) error {
	if t.hooks.timeFirst {
		return nil // timers are not looked up in the cold tier
	}
	user, _, mix, _, err := t.takeApart(rest)
	if err != nil {
		return fmt.Errorf("state %q: take key %x apart: %w: %w", t.d.Name, userdata.Of(rest), statebackend.ErrCorrupt, err)
	}
	t.addTo(f, mixHash(xxh3.Hash(user), mix))
	return nil
}

// noteDeleted counts a tombstone of bundle b that leaves the table, and that a run has.
func (t *tbl[V]) noteDeleted(b int) {
	if f := t.s.coldKeys[b]; f != nil && !t.hooks.timeFirst {
		f.deleted++
	}
}

func (s *Store) filtersGrew(n int64) {
	s.addMemory(n)
	s.filterBytes += n
}

// limitFilter keeps the filter of bundle b in proportion to its keys and to the budget, after that many
// entries were evicted.
func (s *Store) limitFilter(b, evicted int) {
	f := s.coldKeys[b]
	if f == nil {
		return
	}
	if f.next == nil && len(f.layers) > 1 && f.deleted > f.Len()/2 {
		f.next, f.deleted, f.from = &keyFilter{}, 0, statebackend.GroupStart(s.groupsOf(b).First)
	}
	if f.next != nil {
		if err := s.renewFilter(b, minFilterSlice+4*evicted); err != nil {
			s.fail(fmt.Errorf("read the keys of key groups %v from the cold tier: %w", s.groupsOf(b), err))
		}
	}
	if budget := s.Budget(); budget > 0 && s.filterBytes > max(minFilterBytes, budget/filterShare) {
		s.dropFilter(b)
	}
}

// renewFilter adds up to limit keys to the next filter of bundle b, which replaces the present one
// after the last key.
func (s *Store) renewFilter(b, limit int) (err error) {
	f, more := s.coldKeys[b], false
	walk := s.opt.Cold.Walk(f.from, statebackend.GroupEnd(s.groupsOf(b).Last), func(key, value []byte) bool {
		if more = limit <= 0; more {
			f.from = append(f.from[:0], key...)
			return false
		}
		limit -= 1 + len(value)>>10 // reading 1 KiB takes about as long as an entry
		var t state
		if t, _, err = s.stateOf(key); t != nil {
			err = t.addKeyTo(f.next, key[statebackend.PrefixLen:])
		}
		return err == nil
	})
	if err == nil {
		err = walk
	}
	if err == nil && !more {
		s.filtersGrew(-f.Bytes())
		f.keyFilter, f.next = *f.next, nil
	}
	return err
}

// dropFilter removes a bundle's filter.
func (s *Store) dropFilter(b int) {
	f := s.coldKeys[b]
	if f == nil {
		return
	}
	if s.filtersGrew(-f.Bytes()); f.next != nil {
		s.filtersGrew(-f.next.Bytes())
	}
	s.coldKeys[b] = nil
}
