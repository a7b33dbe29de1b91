package poison

import (
	"errors"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
)

// A trace tells where a record of a careful replay comes from. It is either a zero byte and a
// metapb.SourceRecord, or the text of a reason why no single source record has caused the record.
// Traces are strings because many records share one, and are never persisted.

const (
	// MaxContent is the number of bytes of a record's content, or of its value, that are reported.
	MaxContent = 1 << 10
	// MaxTrace is the size in bytes of the longest trace. It has room for a path of 4 KiB.
	MaxTrace = 6 << 10
)

// OfRecord marks an error of a sink's Write as one of the record that was passed. Other errors of a
// sink that buffers may be those of earlier records, so no record can be skipped for them. Even if
// the error is fatal, the job restarts until a careful replay has named the record.
func OfRecord(err error) error { return recordError{err} }

// IsOfRecord reports whether OfRecord has marked err.
func IsOfRecord(err error) bool { return errors.As(err, new(recordError)) }

type recordError struct{ error }

func (e recordError) Unwrap() error { return e.error }

// TraceOf returns the trace of the records that r leads to.
func TraceOf(r *metapb.SourceRecord) string {
	var scratch [256]byte
	b, err := proto.MarshalOptions{}.MarshalAppend(scratch[:1], r)
	if err != nil || len(b) > MaxTrace {
		return "the record's position is too long, or is not text"
	}
	return string(b)
}

// Traced reports whether trace leads to a source record.
func Traced(trace string) bool { return trace != "" && trace[0] == 0 }

// SourceOf returns the record that trace leads to, or nil.
func SourceOf(trace string) *metapb.SourceRecord { return Work{Trace: trace}.Record(0, 0).Source }

// Work is what a subtask is processing.
type Work struct {
	UID   string // of the operator whose code runs
	Key   string
	Value string
	Trace string // "" if no code of the program runs
}

// Record returns the report of a failure during w.
func (w Work) Record(kind metapb.FailedRecord_Kind, subtask int) *metapb.FailedRecord {
	r := &metapb.FailedRecord{Kind: kind, Uid: Text(w.UID), Subtask: uint32(subtask), Key: Text(w.Key), Value: Text(w.Value)}
	switch source := new(metapb.SourceRecord); {
	case !Traced(w.Trace):
		r.Untraced = Text(w.Trace)
	case proto.Unmarshal([]byte(w.Trace[1:]), source) != nil:
		r.Untraced = "the note of its source record is damaged"
	default:
		r.Source = source
	}
	return r
}

// Text returns s as valid UTF-8, without which a message can't be sent.
func Text(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
