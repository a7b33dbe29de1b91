package checkpoint

import (
	"fmt"
	"math"

	"github.com/weirstream/weir/internal/snapshot/flink/serializer"
)

// decode returns the next value and its bytes. It refuses zero-size values, because a damaged count
// of them would never run into the end of the data.
func (r *recorder) decode(t *serializer.Type) (any, []byte) {
	r.cut()
	v := t.Decode(r.Reader)
	b := r.cut()
	if len(b) == 0 {
		r.Unsupported("a value of no bytes")
	}
	return v, b
}

// heapGroup reads a key group in the layout of the heap backend. That layout has no length
// prefixes, so unwanted states must be decoded, too.
func (s *scan) heapGroup(file *sequence, h *keyedHandle, at, end int64) error {
	if end-at < 4 || file.reader(at, at+4, false).Int32() != int32(s.group) {
		return damaged("it does not begin with its number")
	}
	r := file.record(at+4, end, h.compressed)
	seen := make([]bool, len(h.states))
	for range h.states {
		number := int(r.Uint16())
		if number >= len(seen) || seen[number] {
			r.Damaged("state number %d is repeated, or not one of %d states", number, len(seen))
		}
		if r.Err() != nil {
			break
		}
		seen[number] = true
		l := h.states[number]
		s.state = l.shared
		emit := s.emitter(r, l)
		for n := r.Count(); n > 0 && r.Err() == nil; n-- {
			s.heapEntry(r, l, emit)
		}
	}
	if err := r.End(); !isUnsupported(err) {
		return err
	}
	return fmt.Errorf("%w, and hides all that follows it in a native snapshot of the heap: take a canonical savepoint", r.Err())
}

// emitter returns a function that emits the entry just read from r. The function does nothing if
// the state l is not wanted.
func (s *scan) emitter(r *recorder, l *localState) func() {
	wanted := s.wanted[l.shared]
	return func() {
		if r.Err() == nil && wanted {
			if r.Fail(s.checkGroup()); r.Err() == nil {
				r.Fail(s.emit())
			}
		}
	}
}

func (s *scan) heapEntry(r *recorder, l *localState, emit func()) {
	e := s.begin(l)
	if l.Kind == Timers {
		e.Time = r.Int64() ^ math.MinInt64
		e.Key, e.RawKey = r.decode(s.key)
		e.Namespace, _ = r.decode(l.Namespace)
		emit()
		return
	}
	e.Namespace, _ = r.decode(l.Namespace)
	e.Key, e.RawKey = r.decode(s.key)
	switch l.Kind {
	case List:
		var values []any
		s.raws = s.raws[:0]
		for n := r.Count(); n > 0 && r.Err() == nil; n-- {
			v, raw := r.decode(l.Value)
			values, s.raws = append(values, v), append(s.raws, raw)
		}
		if e.Value, e.RawElements = values, s.raws; len(values) > 0 {
			emit()
		}
	case Map:
		common := *e
		for n := r.Count(); n > 0 && r.Err() == nil; n-- {
			*e = common
			if e.MapKey, _ = r.decode(l.MapKey); !r.Bool() {
				e.Value, e.RawValue = r.decode(l.Value)
			}
			emit()
		}
	default:
		e.Value, e.RawValue = r.decode(l.Value)
		emit()
	}
}
