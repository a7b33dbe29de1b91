package checkpoint

import (
	"fmt"
	"math"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/internal/snapshot/flink/serializer"
)

// scan decodes the entries of one subtask, and passes them to f.
type scan struct {
	f       func(*Entry) error
	stopped error // the error that f has returned
	wanted  map[*State]bool

	subtask       int
	group, groups int // the current key group, and the maximum parallelism
	key           *serializer.Type
	hash          hashCode // of the keys; nil if Java does not define it
	state         *State   // the state being decoded, for errors

	// last is the state of the previous pair, and lastWanted its entry in wanted.
	last       *localState
	lastWanted bool

	entry Entry
	raws  [][]byte // for Entry.RawElements
	r     javaio.Reader
}

func (s *scan) setKey(t *serializer.Type) {
	if t != s.key {
		s.key, s.hash = t, hashCodeOf(t)
	}
}

// begin resets the current entry for the state l, and returns it for the caller to fill in.
func (s *scan) begin(l *localState) *Entry {
	s.state = l.shared
	s.entry = Entry{State: l.shared, Local: &l.State, Subtask: s.subtask, KeyGroup: s.group}
	return &s.entry
}

func (s *scan) emit() error {
	s.stopped = s.f(&s.entry)
	return s.stopped
}

// prefixLength returns the number of bytes of the key group at the beginning of a key.
func (s *scan) prefixLength() int {
	if s.groups > 128 {
		return 2
	}
	return 1
}

// pair decodes a key and a value in the form that canonical savepoints and RocksDB have.
func (s *scan) pair(l *localState, key, value []byte) error {
	if l != s.last {
		s.last, s.lastWanted = l, s.wanted[l.shared]
	}
	if !s.lastWanted {
		return nil
	}
	e, n := s.begin(l), s.prefixLength()
	if len(key) <= n {
		return damaged("a key of %d bytes", len(key))
	}
	group := int(key[0] &^ stateFollows)
	if n == 2 {
		group = group<<8 | int(key[1])
	}
	if group != s.group {
		return damaged("a key claims to be in key group %d", group)
	}
	if key = key[n:]; l.Hidden != nil {
		e.Key, e.RawKey = dynamic.Raw{Bytes: key, Reason: l.Hidden}, key
		e.Value, e.RawValue = dynamic.Raw{Bytes: value, Reason: l.Hidden}, value
		return s.emit()
	}
	if err := s.compositeKey(l, key); err != nil {
		return fmt.Errorf("a key: %w", err)
	}
	if err := s.checkGroup(); err != nil {
		return err
	}
	if l.Kind == List && len(value) == 0 {
		return nil // an empty list is no state
	}
	if err := s.value(l, value); err != nil {
		return fmt.Errorf("the value of key %s: %w", dynamic.Quote(e.Key), err)
	}
	return s.emit()
}

// compositeKey decodes the key, the namespace, and the time of a timer or the key in a map.
func (s *scan) compositeKey(l *localState, b []byte) error {
	e, r := &s.entry, &s.r
	r.Reset(b)
	if l.Kind == Timers {
		e.Time = r.Int64() ^ math.MinInt64
	}
	lengths := l.Kind != Timers && s.key.Length < 0 && l.Namespace.Length < 0
	at := r.Offset()
	if e.Key = s.key.Decode(r); r.Err() != nil {
		return s.rawKey(l, b[at:])
	}
	e.RawKey = b[at:r.Offset()]
	if lengths {
		readLength(r, r.Offset()-at)
	}
	at = r.Offset()
	if e.Namespace = l.Namespace.Decode(r); isUnsupported(r.Err()) {
		e.Namespace = dynamic.Raw{Bytes: b[at:], Reason: r.Err()}
		if l.Kind == Map {
			e.MapKey = dynamic.Raw{Reason: r.Err()}
		}
		return nil
	}
	if lengths {
		readLength(r, r.Offset()-at)
	}
	if l.Kind != Map || r.Err() != nil {
		return r.End()
	}
	var err error
	e.MapKey, err = s.decodeAll(l.MapKey, b[r.Offset():])
	return err
}

// rawKey handles a failure to decode the key at the beginning of b. The end of the key is known
// only if the key is followed by just a fixed-length namespace. Otherwise RawKey is nil.
func (s *scan) rawKey(l *localState, b []byte) (err error) {
	e, reason := &s.entry, s.r.Err()
	if !isUnsupported(reason) {
		return reason
	}
	end := len(b)
	switch {
	case l.Kind == Map:
		e.MapKey = dynamic.Raw{Reason: reason}
	case l.Namespace.Kind == serializer.Void:
		end--
	case l.Namespace.Kind == serializer.Window:
		end -= 16
	}
	if end == len(b) || end < 0 {
		e.Key, e.Namespace = dynamic.Raw{Bytes: b, Reason: reason}, dynamic.Raw{Reason: reason}
		return nil
	}
	e.Key, e.RawKey = dynamic.Raw{Bytes: b[:end], Reason: reason}, b[:end]
	e.Namespace, err = s.decodeAll(l.Namespace, b[end:])
	return err
}

// readLength reads the length that follows a part of a key, and fails unless it is n.
func readLength(r *javaio.Reader, n int64) {
	for more := true; more; more = n != 0 {
		if r.Uint8() != byte(n) {
			r.Damaged("a part of a key is followed by another length than its own")
		}
		n >>= 8
	}
}

func (s *scan) value(l *localState, b []byte) (err error) {
	e := &s.entry
	switch l.Kind {
	case Timers:
		if len(b) != 0 {
			return damaged("a timer has a value of %d bytes", len(b))
		}
		return nil
	case List:
		return s.list(l.Value, b)
	case Map:
		if len(b) == 0 || b[0] > 1 {
			return damaged("the mark for null is missing")
		}
		// After the null marker, the RocksDB backend also serializes the null itself if the
		// serializer supports that.
		if b[0] == 1 {
			if len(b) > 1 {
				v, err := s.decodeAll(l.Value, b[1:])
				if _, raw := v.(dynamic.Raw); err != nil || v != nil && !raw {
					return damaged("a value follows the mark for null")
				}
			}
			return nil
		}
		b = b[1:]
	}
	e.RawValue = b
	e.Value, err = s.decodeAll(l.Value, b)
	return err
}

// decodeAll decodes a value that must occupy all of b.
func (s *scan) decodeAll(t *serializer.Type, b []byte) (any, error) {
	s.r.Reset(b)
	v := t.Decode(&s.r)
	if err := s.r.End(); !isUnsupported(err) {
		return v, err
	}
	return dynamic.Raw{Bytes: b, Reason: s.r.Err()}, nil
}

// list decodes the value of a keyed list.
func (s *scan) list(t *serializer.Type, b []byte) error {
	e, r := &s.entry, &s.r
	r.Reset(b)
	var values []any
	if values, s.raws = ReadList(r, t, b, s.raws[:0]); isUnsupported(r.Err()) {
		e.Value = dynamic.Raw{Bytes: b, Reason: r.Err()}
		return nil
	}
	e.Value, e.RawElements = values, s.raws
	return r.Err()
}

// ReadList decodes elements with commas between them from r, which must be a Reader of b. It appends
// the bytes of each to raws.
func ReadList(r *javaio.Reader, t *serializer.Type, b []byte, raws [][]byte) (values []any, _ [][]byte) {
	for r.Err() == nil {
		at := r.Offset()
		values = append(values, t.Decode(r))
		raws = append(raws, b[at:r.Offset()])
		if !r.More() {
			break
		}
		if r.Uint8() != ',' {
			r.Damaged("an element of a list is not followed by a comma")
		}
	}
	return values, raws
}
