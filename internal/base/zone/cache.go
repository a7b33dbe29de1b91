package zone

import (
	"maps"
	"sync/atomic"
)

// cache is a map that is replaced for each new entry, so that readers need no lock. If two goroutines
// add an entry at the same time, one of the entries is lost and computed again.
type cache[K comparable, V any] struct{ entries atomic.Pointer[map[K]V] }

// maxCached is the number of entries at which a cache is emptied. It is above the number of pairs of a
// zone of the database and one of its offsets.
const maxCached = 4096

func (c *cache[K, V]) get(k K) (v V, ok bool) {
	if m := c.entries.Load(); m != nil {
		v, ok = (*m)[k]
	}
	return v, ok
}

func (c *cache[K, V]) put(k K, v V) {
	m := map[K]V{}
	if old := c.entries.Load(); old != nil && len(*old) < maxCached {
		m = maps.Clone(*old)
	}
	m[k] = v
	c.entries.Store(&m)
}
