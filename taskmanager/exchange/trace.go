package exchange

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
)

// In a careful replay each record has a trace (see package poison). The code that runs for each
// record knows nothing of them: records get their trace when it changes, or at the hand-over.

// Trace implements Output.
func (s *sender) Trace(trace string) (full bool) {
	if trace == s.trace {
		return false
	}
	for i := range s.lanes {
		l := &s.lanes[i]
		s.stamp(l)
		full = full || l.bytes >= frameBytes
	}
	s.trace = trace
	return full
}

// TryEncoding encodes the record v alone, if o encodes records. So a codec that refuses v panics while v is
// being traced, and not later, with its batch.
func TryEncoding(o Output, v any) {
	if s, ok := o.(interface{ tryEncoding(v any) }); ok {
		s.tryEncoding(v)
	}
}

func (s *sender) tryEncoding(v any) {
	if !s.recodes && !slices.ContainsFunc(s.lanes, func(l lane) bool { return l.remote != nil }) {
		return
	}
	batch := s.edge.newBatch(1)
	values := valuesOf(batch)
	values.SetLen(1)
	if v != nil { // nil is the zero value of an interface with a codec.Custom
		values.Index(0).Set(reflect.ValueOf(v))
	}
	s.encoded = s.edge.typed.encodeValues(s.encoded[:0], batch, 0, 1)
}

// stamp gives the present trace to the lane's records that have none.
func (s *sender) stamp(l *lane) {
	b := l.view
	if s.trace == "" || len(b.Traces) == len(b.Values) {
		return
	}
	l.bytes += len(s.trace)
	for len(b.Traces) < len(b.Values) {
		b.Traces = append(b.Traces, s.trace)
	}
}

// appendTraces appends the traces of a frame's records, the last one first, because they are read
// from the end of the frame.
func appendTraces(dst []byte, traces []string) []byte {
	for i := len(traces) - 1; i >= 0; i-- {
		if i > 0 && traces[i] == traces[i-1] {
			dst = binary.LittleEndian.AppendUint16(dst, 0)
			continue
		}
		dst = binary.LittleEndian.AppendUint16(append(dst, traces[i]...), uint16(len(traces[i])))
	}
	return dst
}

// cutTraces returns the n traces at the end of in, and the bytes before them.
func cutTraces(in []byte, n int) (traces []string, rest []byte, err error) {
	trace := ""
	for range n {
		var b []byte
		var ok bool
		if in, b, ok = cutSuffix(in); !ok {
			return nil, nil, fmt.Errorf("%w: a trace that is longer than its frame", errFrame)
		}
		if len(b) > 0 {
			trace = string(b)
		}
		traces = append(traces, trace)
	}
	return traces, in, nil
}

// cutSuffix splits off the end of in: some bytes, and their number as a u16.
func cutSuffix(in []byte) (rest, suffix []byte, ok bool) {
	if end := len(in) - 2; end >= 0 {
		if at := end - int(binary.LittleEndian.Uint16(in[end:])); at >= 0 {
			return in[:at], in[at:end], true
		}
	}
	return nil, nil, false
}

// Pick implements Consumer.
func (c *batchConsumer) Pick(batch any, i int) (one, value any, trace string) {
	b := viewOf(batch)
	picked := viewOf(c.one)
	*picked = batchView{}
	if b.Hashes != nil {
		picked.Hashes = b.Hashes[i : i+1]
	}
	if b.Times != nil {
		picked.Times = b.Times[i : i+1]
	}
	if len(b.Traces) == len(b.Values) {
		trace = b.Traces[i]
	}
	values := valuesOf(batch)
	valuesOf(c.one).Set(values.Slice(i, i+1))
	return c.one, values.Index(i).Interface(), trace
}
