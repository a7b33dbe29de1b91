package table

import (
	"cmp"
	"math"
	"slices"

	"github.com/weirstream/weir/codec"
)

// The callback of a timer mostly reads the state of its key. While that is in a remote store, the keys of the next due
// timers are announced like those of records (Store.Ahead), so that their reads overlap. A heap does not tell which
// of its items come next, so these are moved to timers.soon.

// timersAhead is the number of due timers whose keys are announced before they fire, of the heaps and of the spill each.
const timersAhead = 128

// soonTimer is an item that was taken from a heap. As there, the table decides whether its timer exists.
type soonTimer struct {
	at  int64
	key []byte
}

// dueRestoring is Due while timers are being loaded or the store is remote.
func (m *timers) dueRestoring(now int64) (d Timer, ok bool) {
	s := m.t.s
	if now = m.await(now); m.cold != nil && m.cold.earliest == math.MinInt64 {
		return Timer{}, false
	}
	remote := s.Remote()
	for s.err == nil {
		m.takeDue(now, remote)
		var at int64
		switch r := m.spill.queue.first(); {
		case r != nil && r.at <= now && (len(m.soon) == 0 || r.at <= m.soon[0].at):
			if at = r.at; remote {
				m.announceSpilled(now)
			}
			ok = m.popSpilled()
		case len(m.soon) > 0 && m.soon[0].at <= now:
			at = m.soon[0].at
			m.setKey(m.soon[0].key)
			m.soon = m.soon[1:]
			g, i, _, found := m.find(at)
			if ok = found && g.slots[i].meta&flagGone == 0; ok {
				m.remove(g, i)
			}
		default:
			m.restoring = remote || m.cold != nil || len(m.soon) > 0
			return Timer{}, false
		}
		if ok {
			m.restoring = remote || m.cold != nil || len(m.soon) > 0
			return Timer{Hash: s.hash, Word: s.word, Enc: s.enc, At: at}, true
		}
	}
	return Timer{}, false
}

// takeDue moves due items from the heaps to soon, so that its first is the earliest of all. If the store is remote, it
// fills soon, and announces the keys.
func (m *timers) takeDue(now int64, remote bool) {
	s := m.t.s
	for {
		b, at, ok := m.queues.First()
		if !ok || at > now || len(m.soon) > 0 && at >= m.soon[0].at && (!remote || len(m.soon) >= timersAhead) {
			return
		}
		m.pop(b)
		it := soonTimer{at, s.appendKey(nil)}
		i, _ := slices.BinarySearchFunc(m.soon, at, func(x soonTimer, at int64) int { return cmp.Or(cmp.Compare(x.at, at), -1) })
		if m.soon = slices.Insert(m.soon, i, it); remote {
			m.announce(it.key)
		}
	}
}

// announceSpilled is called for each record that leaves the spill. It announces the keys of the next due ones.
func (m *timers) announceSpilled(now int64) {
	if m.spillAhead--; m.spillAhead > 0 {
		return
	}
	m.spillAhead = 0
	for next := mergeOfClones(m.spill.runs); m.spillAhead < timersAhead && next.first() != nil && next.first().at <= now; m.spillAhead++ {
		r, err := next.pop()
		if err != nil {
			return // the spill reports it
		}
		if !r.deleted {
			m.announce(r.key)
		}
	}
}

// announce is Store.Ahead for an encoded key.
func (m *timers) announce(key []byte) {
	if s, hash := m.t.s, codec.HashBytes(key); m.t.words {
		s.prefetchCold(hash, wordOf(key), nil)
	} else {
		s.prefetchCold(hash, 0, key)
	}
}

// setKey makes an encoded key the current one.
func (m *timers) setKey(key []byte) {
	if m.t.words {
		m.t.s.SetWord(codec.HashBytes(key), wordOf(key))
	} else {
		m.t.s.SetKey(codec.HashBytes(key), key)
	}
}
