package table

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"unsafe"

	"github.com/weirstream/weir/internal/base/host"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// Sink receives the entries of a cut in ascending order of keys, each key once.
type Sink interface {
	Set(key, value []byte) error
	// Merge receives an operand: elements to be appended to the list in older runs.
	Merge(key, value []byte) error
	Delete(key []byte) error
}

// cutState is a cutPart of any type.
type cutState interface {
	ID() statebackend.StateID
	Len() int
	Live() int
	Operands() int
	Bytes() int64
	// sort sorts the entries of bundle b, which has these key groups; nil: there are none.
	// The result uses the memory of spots.
	sort(b int, groups stream.KeyGroupRange, spots *[]spot) groupWriter
}

// groupWriter writes the sorted entries of one state and bundle, group by group.
type groupWriter interface {
	// group returns the group of the next entry; ok is false at the end.
	group() (g stream.KeyGroup, ok bool)
	// emit writes the entries of group g, if they are next.
	emit(g stream.KeyGroup, e *cutEncoder) error
}

// cutEncoder has the buffers of Encode.
type cutEncoder struct {
	sink       Sink
	key, value []byte
}

// Encode writes the entries to sink, sorted by group, state id and key. Copying must have ended.
func (c *Cut) Encode(sink Sink) error {
	if !c.done {
		panic("weir: BUG: cut encoded before it was copied")
	}
	e := &cutEncoder{sink: sink}
	var live []groupWriter
	spots := make([][]spot, len(c.parts)) // used again for each bundle, so that they stay in the cache
	for b := range c.bundles {
		live = live[:0]
		for i, s := range c.parts {
			if em := s.sort(b, c.groups(b), &spots[i]); em != nil {
				live = append(live, em)
			}
		}
		for {
			next, any := stream.KeyGroup(0), false
			for _, em := range live {
				if g, ok := em.group(); ok && (!any || g < next) {
					next, any = g, true
				}
			}
			if !any {
				break
			}
			for _, em := range live {
				if err := em.emit(next, e); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// spot is the place of an entry: its chunk and its index there. With its group and the first sort key
// beside it, sorting rarely reads the entries.
type spot struct {
	first uint64 // see cutPart.first
	chunk uint32
	index uint16
	group stream.KeyGroup
}

type sorted[V any] struct {
	p      *cutPart[V]
	chunks []partChunk[V]
	order  []spot
	next   int

	fetched int // entries before it have been prefetched
}

// sort implements cutState. It sorts by group, then by key.
func (p *cutPart[V]) sort(b int, groups stream.KeyGroupRange, spots *[]spot) groupWriter {
	chunks := p.bundles[b]
	if len(chunks) == 0 {
		return nil
	}
	n := 0
	for i := range chunks {
		n += len(chunks[i].entries)
	}
	*spots = slices.Grow((*spots)[:0], 2*n)
	order, room := (*spots)[:0:n], (*spots)[n:2*n]
	counts := make([]uint32, groups.Size()+1) // in the end, counts[i] entries are in the groups before group i
	for i := range chunks {
		for j := range chunks[i].entries {
			e := &chunks[i].entries[j]
			g := stream.GroupOf(e.Hash)
			order = append(order, spot{p.first(&chunks[i], e), uint32(i), uint16(j), g})
			counts[g-groups.First+1]++
		}
	}
	for i := 1; i < len(counts); i++ {
		counts[i] += counts[i-1]
	}
	words := p.layout.Width > 0 && p.layout.Time == nil && n >= manyWords
	if words {
		order, room = sortWords(order, room)
	}
	next := slices.Clone(counts)
	for _, a := range order {
		g := a.group - groups.First
		room[next[g]] = a
		next[g]++
	}
	s := &sorted[V]{p: p, chunks: chunks, order: room}
	for i := range groups.Size() {
		if g := room[counts[i]:counts[i+1]]; len(g) > 1 && !words {
			s.sortGroup(g)
		}
	}
	return s
}

// manyWords is the number of words from which sortWords is faster than slices.SortFunc for each group.
const manyWords = 256

// sortWords sorts words by first, byte by byte from the last one, and leaves out the bytes that are the
// same in all. room has the same length. It returns the sorted slice, which is one of the two, and the other.
func sortWords(words, room []spot) (sorted, rest []spot) {
	differ := uint64(0)
	for i := range words {
		differ |= words[i].first ^ words[0].first
	}
	for shift := 0; shift < 64; shift += 8 {
		if differ>>shift&0xff == 0 {
			continue
		}
		var next [256]uint32
		for i := range words {
			next[uint8(words[i].first>>shift)]++
		}
		sum := uint32(0)
		for i, n := range next {
			next[i], sum = sum, sum+n
		}
		for _, a := range words {
			d := uint8(a.first >> shift)
			room[next[d]] = a
			next[d]++
		}
		words, room = room, words
	}
	return words, room
}

// first returns the value by which entries are compared before their keys are read.
func (p *cutPart[V]) first(c *partChunk[V], e *copiedSlot[V]) uint64 {
	switch {
	case p.layout.TimeFirst:
		return statebackend.TimeWord(*p.layout.Time(&e.Val))
	case p.layout.Width > 0:
		return e.Key
	}
	var head [8]byte
	copy(head[:], p.keyOf(c, e))
	return binary.BigEndian.Uint64(head[:])
}

func (s *sorted[V]) entry(a spot) *copiedSlot[V] { return &s.chunks[a.chunk].entries[a.index] }

func (s *sorted[V]) sortGroup(g []spot) {
	l := &s.p.layout
	if l.Width > 0 && l.Time == nil {
		slices.SortFunc(g, func(a, b spot) int { return cmp.Compare(a.first, b.first) })
		return
	}
	slices.SortFunc(g, func(a, b spot) int {
		if a.first != b.first {
			return cmp.Compare(a.first, b.first)
		}
		x, y := s.entry(a), s.entry(b)
		if l.Width == 0 {
			if c := bytes.Compare(s.p.keyOf(&s.chunks[a.chunk], x), s.p.keyOf(&s.chunks[b.chunk], y)); c != 0 {
				return c
			}
		}
		if l.Time == nil {
			return 0
		}
		if l.TimeFirst { // the times are equal
			return cmp.Compare(x.Key, y.Key)
		}
		return cmp.Compare(*l.Time(&x.Val), *l.Time(&y.Val))
	})
}

// prefetch prefetches the next entries, whose order is not that in memory.
func (s *sorted[V]) prefetch() {
	var lines [64]uintptr
	n := min(len(lines), len(s.order)-s.fetched)
	for i, a := range s.order[s.fetched:][:n] {
		lines[i] = uintptr(unsafe.Pointer(s.entry(a)))
	}
	host.Prefetch(&lines, n)
	s.fetched += n
}

func (s *sorted[V]) group() (stream.KeyGroup, bool) {
	if s.next == len(s.order) {
		return 0, false
	}
	return s.order[s.next].group, true
}

func (s *sorted[V]) emit(group stream.KeyGroup, e *cutEncoder) error {
	l := &s.p.layout
	e.key = statebackend.AppendPrefix(e.key[:0], group, l.ID)
	e.value = statebackend.AppendEnvelope(e.value[:0], l.Envelope)
	head, envelope := len(e.key), len(e.value)
	for ; s.next < len(s.order); s.next++ {
		if s.next+32 > s.fetched && s.fetched < len(s.order) {
			s.prefetch()
		}
		a := s.order[s.next]
		if a.group != group {
			return nil
		}
		en := s.entry(a)
		c := &s.chunks[a.chunk]
		e.key = s.p.appendKey(e.key[:head], c, en)
		if en.Hash&flagGone != 0 {
			if err := e.sink.Delete(e.key); err != nil {
				return err
			}
			continue
		}
		if c.written != nil {
			dated := l.Envelope
			dated.Time = c.written[a.index]
			e.value = statebackend.AppendEnvelope(e.value[:0], dated)
		}
		e.value = l.Encode(e.value[:envelope], c.bytes, &en.Val)
		var err error
		if l.Operand != nil && l.Operand(&en.Val) {
			err = e.sink.Merge(e.key, e.value)
		} else {
			err = e.sink.Set(e.key, e.value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// appendKey appends the part of an entry's full key after the state id.
func (p *cutPart[V]) appendKey(dst []byte, c *partChunk[V], e *copiedSlot[V]) []byte {
	l := &p.layout
	if l.TimeFirst {
		dst = statebackend.AppendTime(dst, *l.Time(&e.Val))
	}
	if l.Width > 0 {
		dst = appendWord(dst, e.Key, l.Width)
	} else {
		dst = append(dst, p.keyOf(c, e)...)
	}
	if l.Time != nil && !l.TimeFirst {
		dst = statebackend.AppendTime(dst, *l.Time(&e.Val))
	}
	return dst
}
