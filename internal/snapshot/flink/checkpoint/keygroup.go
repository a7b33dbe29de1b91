package checkpoint

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"

	"github.com/twmb/murmur3"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/serializer"
)

// hashCode returns the hashCode that Java defines for the key of an entry.
type hashCode func(e *Entry) uint32

// hashCodeOf returns the hash function for keys of type t. It returns nil if the hash code is
// user-defined, or depends on the types of the key's fields.
func hashCodeOf(t *serializer.Type) hashCode {
	if t == nil {
		return nil
	}
	name, _, _ := strings.Cut(strings.TrimPrefix(t.Class, "org.apache.flink.api.common.typeutils.base."), "$")
	switch name {
	case "StringSerializer":
		return stringHashCode
	case "LongSerializer":
		return func(e *Entry) uint32 {
			return binary.BigEndian.Uint32(e.RawKey) ^ binary.BigEndian.Uint32(e.RawKey[4:])
		}
	case "IntSerializer":
		return func(e *Entry) uint32 { return binary.BigEndian.Uint32(e.RawKey) }
	case "ShortSerializer":
		return func(e *Entry) uint32 { return uint32(int16(binary.BigEndian.Uint16(e.RawKey))) }
	case "CharSerializer":
		return func(e *Entry) uint32 { return uint32(binary.BigEndian.Uint16(e.RawKey)) }
	case "ByteSerializer":
		return func(e *Entry) uint32 { return uint32(int8(e.RawKey[0])) }
	}
	return nil
}

func stringHashCode(e *Entry) (h uint32) {
	s, _ := e.Key.(string)
	for _, c := range s {
		if c > 0xffff {
			high, low := utf16.EncodeRune(c)
			h, c = 31*h+uint32(high), low
		}
		h = 31*h + uint32(c)
	}
	return h
}

// keyGroupOf returns Flink's key group for a hash code.
func keyGroupOf(hashCode uint32, groups int) int {
	var b [4]byte
	binary.LittleEndian.PutUint32(b[:], hashCode)
	h := int32(murmur3.Sum32(b[:]))
	if h < 0 {
		h = max(0, -h) // negating math.MinInt32 overflows
	}
	return int(h) % groups
}

// checkGroup fails if the key of the entry belongs to another key group. That finds nearly all
// altered keys.
func (s *scan) checkGroup() error {
	if _, raw := s.entry.Key.(dynamic.Raw); raw || s.hash == nil {
		return nil
	}
	if group := keyGroupOf(s.hash(&s.entry), s.groups); group != s.group {
		return damaged("key %s belongs to key group %d", dynamic.Quote(s.entry.Key), group)
	}
	return nil
}
