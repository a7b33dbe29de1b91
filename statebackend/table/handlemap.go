package table

import (
	"iter"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/statebackend"
)

// Map is one map for each key. It always has the entries of the current record's key, and only its
// operator's callbacks may use it.
type Map[K, V any] struct {
	name string
	maps Maps
	kc   codec.Key[K]
	vc   codec.Codec[V]
	buf  []byte
}

// NewMap declares a map state in s.
func NewMap[K, V any](s *Store, d statebackend.Descriptor, kc codec.Key[K], vc codec.Codec[V]) (*Map[K, V], error) {
	maps, err := NewMaps(s, d, ConvertValue(vc))
	return &Map[K, V]{name: d.Name, maps: maps, kc: kc, vc: vc}, err
}

// UnboundMap returns a handle for a job that is being built: using it panics with its name.
func UnboundMap[K, V any](d statebackend.Descriptor) *Map[K, V] { return &Map[K, V]{name: d.Name} }

func (m *Map[K, V]) bound() Maps {
	if m.maps == nil {
		Unbound(m.name)
	}
	return m.maps
}

// Get returns the value of k in the current key's map.
func (m *Map[K, V]) Get(k K) (x V, ok bool) {
	t := m.bound()
	b, ok := t.Get(codec.AppendKey(m.kc, t.Key(), k))
	if !ok {
		return x, false
	}
	return decode(m.vc, b, t)
}

// Set makes x the value of k in the current key's map.
func (m *Map[K, V]) Set(k K, x V) {
	t := m.bound()
	m.buf = m.vc.Append(m.buf[:0], x)
	t.Set(codec.AppendKey(m.kc, t.Key(), k), m.buf)
}

// Update sets the value of k in the current key's map to the result of f.
func (m *Map[K, V]) Update(k K, f func(x V, ok bool) V) {
	x, ok := m.Get(k)
	m.Set(k, f(x, ok))
}

// Delete removes k from the current key's map.
func (m *Map[K, V]) Delete(k K) {
	t := m.bound()
	t.Delete(codec.AppendKey(m.kc, t.Key(), k))
}

// Clear removes all entries of the current key's map.
func (m *Map[K, V]) Clear() { m.bound().Clear() }

// Count returns the number of entries in memory of the current key's map, including expired ones.
// It costs nothing.
func (m *Map[K, V]) Count() int { return m.bound().Count() }

// Len returns the number of entries of the current key's map.
func (m *Map[K, V]) Len() int { return m.bound().Len() }

// All yields the entries in the order of their encoded keys, as they are when the
// loop begins.
func (m *Map[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		t := m.bound()
		for _, e := range t.Entries() {
			k, err := codec.Whole(m.kc, e.Key)
			if err != nil {
				t.Damaged(err)
				return
			}
			v, ok := decode(m.vc, e.Value, t)
			if !ok || !yield(k, v) {
				return
			}
		}
	}
}

// NextEntry returns the entry of the current key's map at which c is, and moves c to the next one in
// the order of All. It is no method, because Map is a public type.
func NextEntry[K, V any](m *Map[K, V], c *MapCursor) (k K, v V, ok bool) {
	t := m.bound()
	e, ok := t.Next(c)
	if !ok {
		return k, v, false
	}
	k, _, err := m.kc.Decode(e.Key)
	if err != nil {
		t.Damaged(err)
		return k, v, false
	}
	v, ok = decode(m.vc, e.Value, t)
	return k, v, ok
}
