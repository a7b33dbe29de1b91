package main

import (
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// source emits records with random keys at random times, as a topic does, at the rate of the
// current control. It has no position: after a restore it continues with new records.
type source struct {
	keys      uint64
	mostlyNew bool // nine in ten records have a new key
}

func (source) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) { return nil, nil }

func (s source) NewReader(c *operator.SourceContext) (operator.Reader[record], error) {
	r := &reader{source: s, subtask: c.Subtask, parallelism: uint64(c.Parallelism), n: rand.Uint64()}
	r.unfilled, r.failures = uint64(c.Subtask), current.Load().Failures
	if c.Restored {
		r.unfilled = math.MaxUint64
	}
	return r, nil
}

type reader struct {
	source
	subtask     int
	parallelism uint64
	n           uint64 // of the last record
	unfilled    uint64 // this subtask's next key for control.Fill
	failures    int    // control.Failures at the start of the attempt
	rate        float64
	due         time.Time // of the next record
}

// maxBacklog limits how many records a reader makes up for after backpressure.
const maxBacklog = 10 * time.Second

func (r *reader) Poll(b *stream.Batch[record]) (operator.Polled, error) {
	now, c := time.Now(), current.Load()
	if r.subtask == 0 && c.Failures > r.failures {
		return operator.Polled{}, errors.New("the source fails on request")
	}
	if c.Rate > 0 && (c.Rate != r.rate || now.Sub(r.due) > maxBacklog) {
		r.due = now.Add(r.gap(c.Rate))
	}
	r.rate = c.Rate
	defer func() { counters.read.Add(uint64(len(b.Values))) }()
	for len(b.Values) < cap(b.Values) {
		key := mix(r.n+1) % r.keys
		if r.mostlyNew && r.n%10 != 0 {
			key = r.n
		}
		switch {
		case r.unfilled < c.Fill:
			key = r.unfilled
			r.unfilled += r.parallelism
		case c.Rate == 0:
			return operator.Polled{Status: operator.PollWait, Wake: reportInterval}, nil
		case c.Rate > 0 && r.due.After(now):
			return operator.Polled{Status: operator.PollWait, Wake: min(max(r.due.Sub(now), time.Millisecond), time.Second)}, nil
		case c.Rate > 0:
			r.due = r.due.Add(r.gap(c.Rate))
		}
		r.n++
		b.Values = append(b.Values, record{key, r.n, now.UnixMilli()})
	}
	return operator.Polled{Status: operator.PollMore}, nil
}

// gap returns a random time between two records of this subtask.
func (r *reader) gap(rate float64) time.Duration {
	return time.Duration(rand.ExpFloat64() * float64(time.Second) * float64(r.parallelism) / rate)
}

func (r *reader) Start([][]byte, func()) error            { return nil }
func (r *reader) AddSplits([][]byte) error                { return nil }
func (r *reader) NoMoreSplits() error                     { return nil }
func (r *reader) Snapshot(dst [][]byte) ([][]byte, error) { return append(dst, []byte{1}), nil }
func (r *reader) Position() string                        { return "" }
func (r *reader) Close() error                            { return nil }
