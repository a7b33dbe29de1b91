package run

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/statebackend"
)

// Merged is a Source that merges others and yields each key once: the newest entry, or an operand
// joined with the older entries of its key (see operand.go).
type Merged struct {
	// Chunked reports whether Next is to return the value of key, which has size bytes, in chunks. It
	// is called only for long values; nil: never. A list with several schemas is returned whole.
	Chunked func(key []byte, size int64) bool

	sources []Source // oldest first
	drop    bool

	begun    bool
	heads    []Entry // next entry of each source
	heap     []int   // sources that have a head; the smallest head first
	returned bool    // the head at the top of the heap has been returned
	err      error

	// For a key with operands or chunks.
	key, value []byte
	kind       Kind
	taken      []int    // sources that have the key; they are not in the heap meanwhile
	parts      []int    // those of them whose values are still to be returned, oldest first
	rest       int64    // bytes of these values
	order      [][]byte // the values of parts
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
	m.taken, m.rest = m.taken[:0], 0
	if cap(m.value) > 2*MaxWhole {
		m.value = nil
	}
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
	e, ok := nextChunk(m.sources[s])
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
		e, ok := nextChunk(m.sources[s])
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
	switch {
	case m.returned:
		m.returned = false
		m.advance(0)
	case m.err != nil:
	case m.rest > 0:
		m.value = m.appendParts(m.value[:0], chunkSize)
		return m.joined()
	case len(m.taken) > 0:
		m.putBack()
	}
	for m.err == nil && len(m.heap) > 0 {
		e := m.heads[m.heap[0]]
		if e.Kind == KindMerge || e.Rest > 0 {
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

// join joins the operand or the chunk at the top of the heap with the other entries of its key.
func (m *Merged) join() (Entry, bool) {
	m.take()
	m.value = m.value[:0]
	long := false
	if m.partsSize() > MaxWhole {
		m.value, long = m.joinHeads(m.value)
	}
	if !long {
		m.joinWhole()
		return m.joined()
	}
	m.rest = m.partsSize()
	if m.Chunked != nil && m.Chunked(m.key, int64(len(m.value))+m.rest) {
		m.value = m.appendParts(m.value, chunkSize)
	} else {
		m.value = m.appendParts(roomFor(m.value, m.rest), math.MaxInt)
	}
	return m.joined()
}

// joined returns the value or the chunk that has been joined.
func (m *Merged) joined() (Entry, bool) {
	return Entry{Key: m.key, Value: m.value, Kind: m.kind, Rest: m.rest}, m.err == nil
}

// take moves the sources that have the smallest key from the heap to taken, and finds the parts and
// the kind of its value.
func (m *Merged) take() {
	m.key, m.kind = append(m.key[:0], m.heads[m.heap[0]].Key...), KindMerge
	n := 0
	for m.at(m.key) {
		s, last := m.heap[0], len(m.heap)-1
		m.taken = append(m.taken, s)
		m.heap[0], m.heap = m.heap[last], m.heap[:last]
		m.sift(0)
		if m.kind != KindMerge {
			continue // hidden
		}
		if m.kind = m.heads[s].Kind; m.kind != KindDelete {
			n++
		}
	}
	if m.drop || m.kind == KindDelete {
		m.kind = KindSet
	}
	m.parts = m.taken[:n]
	slices.Reverse(m.parts)
}

// putBack moves the taken sources back to the heap, at their next keys.
func (m *Merged) putBack() {
	for _, s := range m.taken {
		e, ok := nextChunk(m.sources[s])
		for ok && bytes.Equal(e.Key, m.key) { // a chunk of a hidden value
			e, ok = nextChunk(m.sources[s])
		}
		if !ok {
			m.err = cmp.Or(m.err, m.sources[s].Err())
			continue
		}
		m.heads[s], m.heap = e, append(m.heap, s)
		for i := len(m.heap) - 1; i > 0 && m.before(m.heap[i], m.heap[(i-1)/2]); i = (i - 1) / 2 {
			m.heap[i], m.heap[(i-1)/2] = m.heap[(i-1)/2], m.heap[i]
		}
	}
	m.taken = m.taken[:0]
}

func (m *Merged) partsSize() (n int64) {
	for _, s := range m.parts {
		n += int64(len(m.heads[s].Value)) + m.heads[s].Rest
	}
	return n
}

// joinWhole joins the parts in memory.
func (m *Merged) joinWhole() {
	for _, s := range m.parts {
		e := m.heads[s]
		if e.Rest > 0 && m.err == nil {
			e, m.err = joinChunks(m.sources[s], e)
		}
		m.order = append(m.order, e.Value)
	}
	if m.err == nil {
		if m.value, m.err = statebackend.JoinLists(m.value, m.order...); m.err != nil {
			m.err = fmt.Errorf("key %x: %w", userdata.Of(m.key), m.err)
		}
	}
	clear(m.order)
	m.order = m.order[:0]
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
	m.heap, m.taken, m.rest = nil, nil, 0
	m.begun = true
	var errs []error
	for _, s := range m.sources {
		errs = append(errs, s.Close())
	}
	return errors.Join(errs...)
}
