package table

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// The store of a preloader mirrors the runs of another job's checkpoints. Its handles are never
// used. Load fills it, Apply changes it from one checkpoint to the next, and the store of the
// subtask finally takes its entries with Adopt.
//
// Its entries do not depend on when they were loaded: nothing expires, and what has no time yet
// gets the time undated. Adopt does what Load would have done at the time of the adopting store.

// undated is the time of a store that preloads.
const undated = math.MaxInt64 / 2

// errDiverged says that a Change does not fit the entry that the table has.
var errDiverged = errors.New("the list does not end with the elements of its earlier operand")

// Change is the difference of one entry between two checkpoints.
type Change struct {
	Key     []byte // as in a run
	Value   []byte // with its envelope
	Deleted bool   // the key has no value any more
	// Operand says that Value has elements to append to a list. They take the place of those of
	// Replaces, an operand that was applied earlier and has since been merged into Value; nil: none.
	Operand  bool
	Replaces []byte
}

// BeginPreloading makes s the store of a preloader. It must be empty and have no cold tier.
func (s *Store) BeginPreloading() { s.preloading, s.now = true, undated }

// Apply makes a change to the store of a preloader. Like Load, it ignores keys of other subtasks
// and of states that were not declared. After an error the store must not be used.
func (s *Store) Apply(c Change) error {
	t, group, err := s.stateOf(c.Key)
	if t == nil {
		return err
	}
	if err := t.apply(group, c.Key[statebackend.PrefixLen:], c); err != nil {
		return fmt.Errorf("update state %q, key %x: %w", t.desc().Name, userdata.Of(c.Key), err)
	}
	return s.err
}

// EndChanges must follow the last Apply of a checkpoint. Maps are changed like those of a running
// operator, so their entries are made clean by a cut, which is not written: the runs have them.
func (s *Store) EndChanges() error {
	s.now = -undated // so that the cut finds nothing expired
	c, err := s.Freeze(false)
	if err != nil {
		return err
	}
	for !s.CopyFrozen(1 << 20) {
	}
	s.Durable(c)
	s.now = undated
	return s.err
}

func (t *tbl[V]) apply(group stream.KeyGroup, rest []byte, c Change) error {
	user, key, mix, time, err := t.takeApart(rest)
	if err != nil {
		return fmt.Errorf("take key apart: %w: %w", statebackend.ErrCorrupt, err)
	}
	hash, err := t.hashOf(group, user)
	switch {
	case err != nil:
		return err
	case c.Operand && t.d.Kind != metapb.StateKind_STATE_KIND_LIST && t.hooks.tails == nil:
		return fmt.Errorf("operand of a %v: %w", t.d.Kind, statebackend.ErrCorrupt)
	case t.hooks.apply != nil:
		return t.hooks.apply(hash, user, key, c)
	}
	own := mixHash(hash, mix)
	g := t.segmentFor(own)
	at, ok := t.find(g, own, wordOf(user), key, time)
	sl := &g.slots[at]
	gone := !ok || sl.meta&flagGone != 0
	switch {
	case c.Deleted && !gone:
		t.free(g, sl)
		t.markGone(sl) // a clean tombstone, which the next rebuild drops
		if m := t.hooks.timers; m != nil {
			m.noteStale(g.bundle)
		}
		return nil
	case c.Deleted:
		return nil
	case gone && c.Replaces != nil:
		return errDiverged
	case !ok:
		return t.load(group, rest, c.Value, false)
	}
	var payload []byte
	if c.Operand && !gone {
		payload, err = t.extended(g, t.hooks.ref(&sl.val), c)
	} else {
		payload, err = t.values.Open(c.Value)
	}
	if err != nil {
		return err
	}
	if err := t.replace(g, at, payload, time); err != nil {
		return err
	}
	if gone {
		if t.markLive(sl); t.hooks.loaded != nil {
			t.hooks.loaded(g, at, user, hash)
		}
	}
	t.setWritten(g, at)
	return nil
}

// replace gives slot at the value of payload, in the place of the old value if it fits.
func (t *tbl[V]) replace(g *segment[V], at int, payload []byte, time int64) error {
	v, b, err := t.hooks.decode(payload)
	if err != nil {
		return fmt.Errorf("decode value: %w: %w", statebackend.ErrCorrupt, err)
	}
	val := &g.slots[at].val
	if t.hooks.ref == nil {
		*val = v
	} else {
		r := t.hooks.ref(val)
		place := *r
		*val = v
		r.pos, r.len, r.cap = place.pos, place.len, place.cap
	}
	if t.hooks.time != nil {
		*t.hooks.time(val) = time
	}
	t.store(g, at, b)
	return nil
}

// extended returns the payload of the list at r after the operand c.
func (t *tbl[V]) extended(g *segment[V], r *ref, c Change) ([]byte, error) {
	count, elements := r.n, g.valueOf(r)
	if c.Replaces != nil {
		n, last, err := t.openList(c.Replaces)
		if err != nil {
			return nil, err
		}
		if n > count || !bytes.HasSuffix(elements, last) {
			return nil, errDiverged
		}
		count, elements = count-n, elements[:len(elements)-len(last)]
	}
	n, more, err := t.openList(c.Value)
	if err != nil {
		return nil, err
	}
	s := t.s
	s.value = binary.AppendUvarint(s.value[:0], uint64(count)+uint64(n))
	s.value = append(append(s.value, elements...), more...)
	return s.value, nil
}

// openList returns the elements of a list's value. They are valid until the next value is opened.
func (t *tbl[V]) openList(value []byte) (n uint32, elements []byte, err error) {
	payload, err := t.values.Open(value)
	if err != nil {
		return 0, nil, err
	}
	return splitList(payload)
}

// preloadedTime returns the time with which a preloader keeps the value that was opened last.
func (t *tbl[V]) preloadedTime() int64 {
	if t.values.Timed {
		return min(t.values.Written, undated-1)
	}
	return undated
}

// apply is the hook of maps for Store.Apply.
func (m *entries) apply(hash uint64, user, full []byte, c Change) error {
	t, s := m.t, m.t.s
	if s.opt.KeyWidth > 0 {
		s.SetWord(hash, wordOf(user))
	} else {
		s.SetKey(hash, user)
	}
	full = append(m.Key(), full[len(user):]...)
	if c.Deleted {
		m.Delete(full)
		return nil
	}
	payload, err := t.values.Open(c.Value)
	if err != nil {
		return err
	}
	s.now = t.preloadedTime()
	m.Set(full, payload)
	s.now = undated
	return nil
}

// Adopt moves the entries of a preloader's store into s, in place of calls of Load. s must be
// empty, and both must have been given the same schemas by Evolve. An error says that they differ
// in their key groups or states; s is then still empty. from must not be used afterwards.
func (s *Store) Adopt(from *Store) error {
	same := func(a, b state) bool {
		return reflect.TypeOf(a) == reflect.TypeOf(b) && reflect.DeepEqual(a.desc(), b.desc())
	}
	byID := func(a, b state) int { return cmp.Compare(a.desc().ID, b.desc().ID) } // a factory may declare them in any order
	own, theirs := slices.SortedFunc(slices.Values(s.states), byID), slices.SortedFunc(slices.Values(from.states), byID)
	if s.opt.Range != from.opt.Range || s.opt.KeyWidth != from.opt.KeyWidth || s.mixMask != from.mixMask ||
		!slices.EqualFunc(own, theirs, same) {
		return errors.New("the subtask has other key groups or states than its standby")
	}
	s.addMemory(from.memory - s.memory)
	for i, t := range own {
		t.adopt(theirs[i])
	}
	return nil
}

func (t *tbl[V]) adopt(from state) {
	f := from.(*tbl[V])
	t.dirs, t.mem, t.live = f.dirs, f.mem, f.live
	if m := t.hooks.timers; m != nil {
		m.queues = f.hooks.timers.queues
	}
	if t.ttl > 0 {
		for b := range t.dirs {
			t.segments(b, t.date)
		}
	}
}

// date applies the TTL to the adopted entries of g, as a load does.
func (t *tbl[V]) date(g *segment[V]) {
	for at := range g.slots {
		if g.slots[at].meta&(flagUsed|flagGone|flagHead) != flagUsed {
			continue
		}
		t.values.Written, t.values.Timed = g.written[at], g.written[at] != undated
		if !t.values.Timed && t.hooks.date != nil {
			t.hooks.date(g, at)
		}
		t.setWritten(g, at)
	}
}

// date gives the current time to the elements of a list that were written without a TTL, and
// converted by a preloader.
func (l *lists) date(g *segment[tail], at int) {
	for b := g.valueOf(&g.slots[at].val.ref); len(b) > 0; {
		w, err := l.width(b)
		if err != nil {
			l.Damaged(err)
			return
		}
		if codec.DateOf(b) == undated {
			codec.SetDate(b, l.t.s.now)
		}
		b = b[w:]
	}
}
