package table

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/statebackend"
)

// ahead has the keys of the next records that only the cold tier has. Reading them together, in
// order, is faster than one at a time.
//
// A state is read ahead as long as it has credit, because in a state that few records use most
// entries would be read in vain. A read that a record has to wait for gives credit. Of each slice
// of records one entry is remembered as a sample: whether a record used it changes the credit.
//
// While the cold tier is remote, nothing is read ahead into the table. The tier is told the keys instead, and requests
// their blocks in the background. So no record waits for the reads of later ones, and maps and panes take part.
type ahead struct {
	items []aheadItem
	buf   []byte   // the keys of the items, and their full keys
	keys  [][]byte // full keys, sorted

	remoteReads uint64 // RestoredCold.RemoteReads when a key was last announced
	announced   int    // number of keys since that has changed
}

type aheadItem struct {
	t          state
	hash, word uint64
	enc, end   int // the key is buf[enc:end], if keys are bytes
	full       int // end of the full key, which begins at end
}

const (
	// creditDemand is the credit for a read that a record has waited for: a slice of records.
	creditDemand = 32
	maxCredit    = 64
	// maxUnread is the number of keys that are announced to a remote tier after the last read of its store, and for
	// a state after the last read of that state. It is far more than are on their way, because a read that is not
	// announced takes as long as a hundred that are.
	maxUnread = 4096
)

// sample is the key of an entry that FetchAhead has read.
type sample struct {
	hash, word uint64
	enc        []byte
	valid      bool
}

// Spilled reports whether some entries are only in the cold tier.
func (s *Store) Spilled() bool { return s.evicts && !s.complete() }

// Remote reports whether records may have to wait for a remote store.
func (s *Store) Remote() bool { return s.restored != nil && s.restored.Remote() && s.Spilled() }

// Ahead notes that a record with this key comes soon. word is set if keys are words, otherwise enc.
func (s *Store) Ahead(hash, word uint64, enc []byte) {
	if !s.Owns(hash) || !s.spilled[s.bundleOf(hash)] {
		return
	}
	if s.restored != nil && s.restored.Remote() {
		s.prefetchCold(hash, word, enc)
		return
	}
	a := &s.ahead
	for _, t := range s.states {
		// A slot with a wrong hash would hide that hash from checkHash when the record comes.
		if !t.wantsAhead(hash, word, enc) || s.hashKey(word, enc) != hash {
			continue
		}
		from := len(a.buf)
		a.buf = append(a.buf, enc...)
		end := len(a.buf)
		a.buf = statebackend.AppendPrefix(a.buf, groupOf(hash), t.desc().ID)
		if s.opt.KeyWidth > 0 {
			a.buf = appendWord(a.buf, word, s.opt.KeyWidth)
		} else {
			a.buf = append(a.buf, enc...)
		}
		a.items = append(a.items, aheadItem{t, hash, word, from, end, len(a.buf)})
	}
}

// prefetchCold is Ahead for a remote tier.
func (s *Store) prefetchCold(hash, word uint64, enc []byte) {
	a := &s.ahead
	if n := s.restored.RemoteReads(); n != a.remoteReads {
		a.remoteReads, a.announced = n, 0
	}
	if a.announced++; a.announced > maxUnread {
		return
	}
	for _, t := range s.states {
		t.prefetchCold(hash, word, enc)
	}
}

func (t *tbl[V]) prefetchCold(hash, word uint64, enc []byte) {
	s := t.s
	if t.hooks.timers != nil || t.announced >= maxUnread || !s.spilled[s.bundleOf(hash)] {
		return
	}
	single := t.hooks.split == nil && t.hooks.time == nil // otherwise the entry's namespace or time is not known
	if single {
		g := t.segmentFor(hash)
		if at, known := t.find(g, hash, word, enc, 0); known && !t.partial(g, at) || !t.mayBeCold(g, hash) {
			return
		}
	}
	t.announced++
	s.key = append(statebackend.AppendPrefix(s.key[:0], groupOf(hash), t.d.ID), enc...)
	if s.key = appendWord(s.key, word, s.opt.KeyWidth); single {
		s.restored.Prefetch(s.key)
	} else {
		s.restored.PrefetchRange(s.key, s.key)
	}
}

// FetchAhead loads the entries of the keys noted by Ahead.
func (s *Store) FetchAhead() {
	a := &s.ahead
	if len(a.items) == 0 {
		return
	}
	full := func(i aheadItem) []byte { return a.buf[i.end:i.full] }
	slices.SortFunc(a.items, func(x, y aheadItem) int { return bytes.Compare(full(x), full(y)) })
	a.items = slices.CompactFunc(a.items, func(x, y aheadItem) bool { return bytes.Equal(full(x), full(y)) })
	for _, i := range a.items {
		a.keys = append(a.keys, full(i))
	}
	s.cold.Reads += uint64(len(a.keys))
	err := s.opt.Cold.GetMany(a.keys, func(n int, value []byte, ok bool) error {
		i := a.items[n]
		if err := i.t.storeAhead(i.hash, i.word, a.buf[i.enc:i.end], value, ok); err != nil {
			return fmt.Errorf("state %q, key %x: %w", i.t.desc().Name, userdata.Of(full(i)), err)
		}
		return nil
	})
	if err != nil {
		s.fail(fmt.Errorf("read ahead from the cold tier: %w", err))
	}
	clear(a.items)
	clear(a.keys)
	a.items, a.keys, a.buf = a.items[:0], a.keys[:0], a.buf[:0]
}

// wantsAhead reports whether the entry of a key is to be read ahead.
func (t *tbl[V]) wantsAhead(hash, word uint64, enc []byte) bool {
	if t.hooks.split != nil || t.hooks.time != nil {
		return false // the entry's namespace or time is not known
	}
	if t.updateCredit(); t.credit <= 0 {
		return false
	}
	g := t.segmentFor(hash)
	if at, known := t.find(g, hash, word, enc, 0); known && !t.partial(g, at) || !t.mayBeCold(g, hash) {
		return false
	}
	t.credit--
	return true
}

// updateCredit raises the credit if a record has used the sample, and otherwise lowers it.
func (t *tbl[V]) updateCredit() {
	p := &t.sample
	if !p.valid {
		return
	}
	p.valid = false
	g := t.segmentFor(p.hash)
	if at, known := t.find(g, p.hash, p.word, p.enc, 0); known && g.slots[at].meta&flagRef != 0 && !t.unread(g, at) {
		t.credit = maxCredit
	} else {
		t.credit /= 2
	}
}

// unread reports whether the value of slot at was fetched but never read: the record only appended
// to it.
func (t *tbl[V]) unread(g *segment[V], at int) bool {
	return t.hooks.tails != nil && t.hooks.tails.of(&g.slots[at].val).unread
}

// storeAhead puts an entry that was read ahead into the table. For a key without an entry it makes
// a clean tombstone, so that the record does not read the cold tier again.
func (t *tbl[V]) storeAhead(hash, word uint64, enc, value []byte, ok bool) error {
	g := t.segmentFor(hash)
	at, known := t.find(g, hash, word, enc, 0)
	if known && !t.partial(g, at) || ok && len(value) == 0 { // or too long to be read ahead
		return nil
	}
	var payload, b []byte
	var v V
	var err error
	if ok {
		if payload, err = t.values.Open(value); err != nil {
			return err
		}
	}
	if known {
		return t.complete(g, at, payload, ok)
	}
	if ok {
		if v, b, err = t.hooks.decode(payload); err != nil {
			return err
		}
	}
	t.gen = 0
	sl := t.createAt(hash, word, enc, 0)
	sl.val = v
	sl.meta |= flagStored
	if ok {
		t.store(t.seg, t.at, b)
		t.setWritten(t.seg, t.at)
	} else {
		t.markGone(sl)
	}
	if p := &t.sample; !p.valid {
		*p = sample{hash, word, append(p.enc[:0], enc...), true}
	}
	return nil
}
