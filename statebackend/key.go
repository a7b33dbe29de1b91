package statebackend

import (
	"encoding/binary"
	"fmt"

	"github.com/weirstream/weir/stream"
)

// The layout of a key in a run. NB: persisted.
//
//	bytes 0-1  key group, big endian
//	bytes 2-5  StateID, big endian; 2³²-1 is never allocated
//	8 bytes    only for a timer: its time in ms, as AppendTime encodes it
//	…          the user's key, self-delimiting and order-preserving; then a map's namespace
//
// The backend calls the small functions of this file for each record, so they must stay inlinable.
const (
	// PrefixLen is the length of the key group and the state id, in bytes.
	PrefixLen = 6
	// TimeLen is the length of an encoded time, in bytes.
	TimeLen = 8
)

// MaxKeyBytes is the length of the longest encoded key of a record, and of the longest key within a
// map. It is far above that of URLs, paths and composite keys, and low enough for what repeats a key:
// each of its timers, windows and map entries, and the indexes of runs, which stay in memory.
const MaxKeyBytes = 1 << 20

// KeyTooLong returns the ErrKeyTooLong for a key of n bytes. what names the key.
func KeyTooLong(what string, n int) error {
	return fmt.Errorf("%s %w: it has %d bytes, the limit is %d (%d MiB); use an id or a digest as the key, such as sha256.Sum256([]byte(text)), and keep the text in a value",
		what, ErrKeyTooLong, n, MaxKeyBytes, MaxKeyBytes>>20)
}

// WrongHash returns the ErrKey for a record that came with the hash sent, and whose key has the hash own.
func WrongHash(sent, own uint64) error {
	return fmt.Errorf("%w: the record was sent here by another key (of key group %d, now %d); "+
		"compute the key only from the record's exported fields, without a clock, a random number, the order of a map or the host's time zone",
		ErrKey, stream.GroupOf(sent), stream.GroupOf(own))
}

// Key is a parsed key of a run.
type Key struct {
	Group stream.KeyGroup
	State StateID
	Timer bool   // Time is set
	Time  int64  // ms
	User  []byte // the user's key, followed by a map's namespace
}

// ParseKey parses a key of a run. timer says whether its state holds timers, which the key itself
// does not show. Key.User aliases key.
func ParseKey(key []byte, timer bool) (Key, error) {
	if len(key) < PrefixLen || timer && len(key) < PrefixLen+TimeLen {
		return Key{}, fmt.Errorf("key of %d bytes is too short: %w", len(key), ErrCorrupt)
	}
	k := Key{Group: GroupOf(key), State: StateOf(key), Timer: timer, User: key[PrefixLen:]}
	if timer {
		k.Time, k.User = DecodeTime(k.User), k.User[TimeLen:]
	}
	return k, nil
}

// AppendKey appends the encoding of k to dst.
func AppendKey(dst []byte, k Key) []byte {
	if dst = AppendPrefix(dst, k.Group, k.State); k.Timer {
		dst = AppendTime(dst, k.Time)
	}
	return append(dst, k.User...)
}

// AppendPrefix appends the first PrefixLen bytes of a key.
func AppendPrefix(dst []byte, group stream.KeyGroup, id StateID) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(group))
	return binary.BigEndian.AppendUint32(dst, uint32(id))
}

// GroupOf returns the key group of a key.
func GroupOf(key []byte) stream.KeyGroup { return stream.KeyGroup(binary.BigEndian.Uint16(key)) }

// StateOf returns the state id of a key, which must have at least PrefixLen bytes.
func StateOf(key []byte) StateID { return StateID(binary.BigEndian.Uint32(key[2:])) }

// TimeWord returns a time with its sign bit flipped, so that the words sort like the times.
func TimeWord(at int64) uint64 { return uint64(at) ^ 1<<63 }

// AppendTime appends TimeWord(at) in big endian order.
func AppendTime(dst []byte, at int64) []byte { return binary.BigEndian.AppendUint64(dst, TimeWord(at)) }

// DecodeTime decodes the time that AppendTime has written at the front of b.
func DecodeTime(b []byte) int64 { return int64(binary.BigEndian.Uint64(b) ^ 1<<63) }

var endOfLastGroup = []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}

// GroupStart returns the smallest key of group g.
func GroupStart(g stream.KeyGroup) []byte {
	return binary.BigEndian.AppendUint16(nil, uint16(g))
}

// GroupEnd returns a key that is greater than every key of group g and not greater than any key
// of the next group. It must not be changed.
func GroupEnd(g stream.KeyGroup) []byte {
	if g == stream.AllKeyGroups.Last {
		return endOfLastGroup
	}
	return GroupStart(g + 1)
}
