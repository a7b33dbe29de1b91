package table

import (
	"bytes"
	"encoding/binary"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/statebackend"
)

// appendWord appends a key that is a word, as width bytes.
func appendWord(dst []byte, word uint64, width int) []byte {
	return binary.BigEndian.AppendUint64(dst, word<<(64-8*width))[:len(dst)+width]
}

// The hash of the current key comes with the record, and the key from a second call of the key
// selector, so the two may not belong together. Hashing each key again would be slow. Instead, a search
// finds a slot only if both its key and its hash are equal, which proves the hash, and each search that
// finds none calls checkHash. Every insertion follows such a search, so no slot gets a wrong hash, and
// no function takes a wrong hash for a key without state.

// checkHash fails the store unless the current hash is that of the current key.
func (s *Store) checkHash() {
	if s.checked != s.gen {
		s.compareHash()
	}
}

func (s *Store) compareHash() {
	s.checked = s.gen
	if own := s.hashKey(s.word, s.enc); own != s.hash {
		s.failKey(statebackend.WrongHash(s.hash, own))
	}
}

// hashKey returns the hash of word if keys are words, and otherwise that of enc.
func (s *Store) hashKey(word uint64, enc []byte) uint64 {
	if s.opt.KeyWidth > 0 {
		return codec.HashWord(word, s.opt.KeyWidth)
	}
	return codec.HashBytes(enc)
}

// AllowLongKey reports whether a record may have the current key, which is longer than
// statebackend.MaxKeyBytes. It may if the key has state, as it can in a restored snapshot. Otherwise
// the store fails.
func (s *Store) AllowLongKey() bool {
	s.checkHash()
	for _, t := range s.states {
		if s.err != nil || t.hasKey() {
			return s.err == nil
		}
	}
	s.failKey(statebackend.KeyTooLong("the key", len(s.enc)))
	return false
}

// hasKey reports whether the state has an entry of the current key, which consists of bytes. It is
// slow: the entries of a key may be anywhere in its bundle, and its timers anywhere in its key group.
func (t *tbl[V]) hasKey() (found bool) {
	s := t.s
	t.segments(s.bundleOf(s.hash), func(g *segment[V]) {
		for i := 0; i < len(g.slots) && !found; i++ {
			sl := &g.slots[i]
			found = sl.meta&(flagUsed|flagGone) == flagUsed && bytes.HasPrefix(g.keyOf(sl), s.enc) && (sl.meta&flagHead == 0 || t.isSmall(sl))
		}
	})
	if found || !s.Spilled() {
		return found
	}
	prefix := statebackend.AppendPrefix(nil, groupOf(s.hash), t.d.ID)
	if !t.hooks.timeFirst {
		prefix = append(prefix, s.enc...)
	}
	if err := s.opt.Cold.Scan(prefix, prefix, func(key, _ []byte) bool {
		k, err := statebackend.ParseKey(key, t.hooks.timeFirst)
		found = err == nil && bytes.HasPrefix(k.User, s.enc)
		return !found
	}); err != nil {
		t.failRead(err)
	}
	return found
}
