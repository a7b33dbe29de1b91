package run

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/statebackend"
)

// Merged is a Source that merges others and yields each key once: the newest entry, or an operand
// joined with the older entries of its key (see operand.go).
type Merged struct {
	sources []Source // oldest first
	drop    bool

	begun    bool
	heads    []Entry // next entry of each source
	heap     []int   // sources that have a head; the smallest head first
	returned bool    // the head at the top of the heap has been returned
	err      error

	// Buffers for a key with operands.
	key, value []byte
	operands   []byte   // values, one after the other, newest first
	ends       []int    // end of each value in operands
	order      [][]byte // the values, oldest first
}

// Merge merges sources, oldest first, and closes them with Merged.Close. With drop, for which the
// oldest source must be the oldest run of the list, tombstones are left out and remaining
// operands become a KindSet.
func Merge(sources []Source, drop bool) *Merged {
	m := &Merged{}
	m.Reset(sources, drop)
	return m
}

// Reset makes m merge other sources, as Merge does, with the buffers that it has. It does not close the old ones.
func (m *Merged) Reset(sources []Source, drop bool) {
	m.sources, m.drop, m.begun, m.returned, m.err = sources, drop, false, false, nil
	m.heads, m.heap = slices.Grow(m.heads[:0], len(sources))[:len(sources)], m.heap[:0]
}

// before reports whether the head of source a comes before that of source b: by key, and the
// newer source first.
func (m *Merged) before(a, b int) bool {
	if c := bytes.Compare(m.heads[a].Key, m.heads[b].Key); c != 0 {
		return c < 0
	}
	return a > b
}

// sift restores the heap below place i.
func (m *Merged) sift(i int) {
	for {
		child := 2*i + 1
		if child >= len(m.heap) {
			return
		}
		if child+1 < len(m.heap) && m.before(m.heap[child+1], m.heap[child]) {
			child++
		}
		if !m.before(m.heap[child], m.heap[i]) {
			return
		}
		m.heap[i], m.heap[child] = m.heap[child], m.heap[i]
		i = child
	}
}

// advance reads the next head of the source at place i of the heap.
func (m *Merged) advance(i int) {
	s := m.heap[i]
	e, ok := m.sources[s].Next()
	if !ok {
		if err := m.sources[s].Err(); err != nil && m.err == nil {
			m.err = err
		}
		last := len(m.heap) - 1
		m.heap[i] = m.heap[last]
		m.heap = m.heap[:last]
		if i < last {
			// sift is enough, although the last element may come from another subtree: i is 0, or a
			// child of 0 whose key equals that of 0, and no key is smaller than that.
			m.sift(i)
		}
		return
	}
	m.heads[s] = e
	m.sift(i)
}

// begin reads the first head of every source.
func (m *Merged) begin() {
	m.begun = true
	for s := range m.sources {
		e, ok := m.sources[s].Next()
		if !ok {
			if m.err = m.sources[s].Err(); m.err != nil {
				return
			}
			continue
		}
		m.heads[s] = e
		m.heap = append(m.heap, s)
	}
	for i := len(m.heap)/2 - 1; i >= 0; i-- {
		m.sift(i)
	}
}

// Next implements Source.
func (m *Merged) Next() (e Entry, ok bool) {
	if !m.begun {
		m.begin()
	}
	if m.returned {
		m.returned = false
		m.advance(0)
	}
	for m.err == nil && len(m.heap) > 0 {
		e := m.heads[m.heap[0]]
		if e.Kind == KindMerge {
			return m.join()
		}
		m.skipOlder(e.Key)
		if m.err != nil {
			break
		}
		if m.drop && e.Kind == KindDelete {
			m.advance(0)
			continue
		}
		m.returned = true
		return e, true
	}
	return Entry{}, false
}

// join joins the operand at the top of the heap with the older entries of its key.
func (m *Merged) join() (Entry, bool) {
	m.key = append(m.key[:0], m.heads[m.heap[0]].Key...)
	m.operands, m.ends = m.operands[:0], m.ends[:0]
	kind := KindMerge
	for kind == KindMerge && m.at(m.key) {
		e := m.heads[m.heap[0]]
		if e.Kind == KindDelete {
			kind = KindSet
			break
		}
		m.operands = append(m.operands, e.Value...)
		m.ends = append(m.ends, len(m.operands))
		kind = e.Kind
		m.advance(0)
	}
	for m.at(m.key) {
		m.advance(0)
	}
	m.order = m.order[:0]
	for i := len(m.ends) - 1; i >= 0; i-- {
		from := 0
		if i > 0 {
			from = m.ends[i-1]
		}
		m.order = append(m.order, m.operands[from:m.ends[i]])
	}
	if m.err == nil {
		if m.value, m.err = statebackend.JoinLists(m.value[:0], m.order...); m.err != nil {
			m.err = fmt.Errorf("key %x: %w", m.key, m.err)
		}
	}
	if m.drop {
		kind = KindSet
	}
	return Entry{Key: m.key, Value: m.value, Kind: kind}, m.err == nil
}

// at reports whether the head at the top of the heap has this key.
func (m *Merged) at(key []byte) bool {
	return m.err == nil && len(m.heap) > 0 && bytes.Equal(m.heads[m.heap[0]].Key, key)
}

// skipOlder skips the entries of older sources that have the key at the top of the heap.
func (m *Merged) skipOlder(key []byte) {
	for m.err == nil {
		switch {
		case len(m.heap) > 1 && bytes.Equal(m.heads[m.heap[1]].Key, key):
			m.advance(1)
		case len(m.heap) > 2 && bytes.Equal(m.heads[m.heap[2]].Key, key):
			m.advance(2)
		default:
			return
		}
	}
}

// Err implements Source.
func (m *Merged) Err() error { return m.err }

// Close implements Source: it closes the merged sources.
func (m *Merged) Close() error {
	m.heap = nil
	m.begun = true
	var errs []error
	for _, s := range m.sources {
		errs = append(errs, s.Close())
	}
	return errors.Join(errs...)
}
