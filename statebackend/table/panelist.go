package table

import (
	"unsafe"

	"github.com/weirstream/weir/statebackend"
)

// paneLists implements PaneLists. Long lists are partial and have operands, as those of Lists do. But
// in a run they are values of a map, which can't be in pieces. So a list that has an older schema is
// written whole once before it gets operands.
type paneLists struct {
	t  *tbl[timedTail]
	at pane
}

// timedTail is the content of a slot with a time and a list.
type timedTail struct {
	at int64
	v  tail
}

// timeIn finds the time at the beginning of the slot: the array has 0 elements.
var _ [unsafe.Offsetof(timedTail{}.at)]struct{} = [0]struct{}{}

// longPane is the number of bytes from which the list of a pane gets operands. A shorter one is
// written whole.
const longPane = 64 << 10

// NewPaneLists declares panes of lists in s. In a run they are slices.
func NewPaneLists(s *Store, d statebackend.Descriptor, from func(writer []byte) (Converter, error)) (PaneLists, error) {
	p := &paneLists{}
	p.t = newTbl(s, d, s.opt.KeyWidth > 0, hooks[timedTail]{
		ref:    func(x *timedTail) *ref { return &x.v.ref },
		encode: func(dst, slab []byte, x *timedTail) []byte { return encodeTail(dst, slab, &x.v) },
		decode: func(payload []byte) (x timedTail, elements []byte, err error) {
			if x.v, elements, err = decodeTail(payload); !p.t.values.Current {
				x.v.saved, x.v.savedN = 0, 0
			}
			return x, elements, err
		},
		from:  from,
		time:  timeIn[timedTail],
		tails: &tails[timedTail]{of: func(x *timedTail) *tail { return &x.v }, minSaved: longPane, long: longPane},
	})
	return p, s.add(p.t)
}

// key returns the key of the located list after the state id.
func (p *paneLists) key() []byte {
	s := p.t.s
	s.ns = statebackend.AppendTime(s.appendKey(s.ns[:0]), p.at.ns)
	return s.ns
}

func (p *paneLists) Get(ns int64) (enc []byte, n int, ok bool) {
	t := p.t
	if !t.locatePane(&p.at, ns, true) {
		return nil, 0, false
	}
	v := &t.seg.slots[t.at].val.v
	if v.partial {
		if t.fetchRest(p.key()); t.s.err != nil {
			return nil, 0, false
		}
	}
	v.needed = true
	return t.seg.valueOf(&v.ref), int(v.n), true
}

func (p *paneLists) Set(ns int64, enc []byte, n int) {
	p.t.locatePane(&p.at, ns, false)
	p.t.setTail(&p.t.touchPane(&p.at).val.v, enc, n)
}

func (p *paneLists) Clear(ns int64) {
	t := p.t
	t.clearAt(&p.at, ns)
	t.clearedTail(&t.seg.slots[t.at].val.v)
}

func (p *paneLists) Append(ns int64, enc []byte, n int) (first bool) {
	t := p.t
	ok, partial := t.locatePane(&p.at, ns, false), false
	if t.seg.slots[t.at].meta == 0 && t.mayBeCold(t.seg, p.at.hash) {
		ok, partial = p.fetchUnlessLong()
	}
	v := &t.touchPane(&p.at).val.v
	v.partial = v.partial || partial
	t.appendTail(v, enc, n)
	return !ok
}

// fetchUnlessLong reports whether the cold tier has the located list, which the table does not have.
// It loads the list, unless that is long and may get operands.
func (p *paneLists) fetchUnlessLong() (ok, long bool) {
	t, s := p.t, p.t.s
	c, chunked := s.opt.Cold.(ChunkedCold)
	if !chunked {
		return t.locatePane(&p.at, p.at.ns, true), false
	}
	value, whole, ok, err := c.GetNewest(s.value[:0], t.coldKey(groupOf(s.hash), p.key()))
	if s.keepBuffer(value); ok && (!whole || len(value) >= longPane) {
		if head, _, err := statebackend.DecodeEnvelope(value); err == nil && t.values.isCurrent(head) {
			return true, true
		}
		return t.locatePane(&p.at, p.at.ns, true), false
	}
	if ok {
		value, err = t.values.Open(value)
	}
	if err != nil {
		t.failRead(err)
		return false, false
	}
	return ok && t.bringPane(&p.at, value), false
}

func (p *paneLists) Warm(hashes []uint64, at []int64) { p.t.prefetch(hashes, hashes, at) }

func (p *paneLists) Damaged(err error) { p.t.s.damaged(&p.t.d, err) }
