package main

import (
	"errors"
	"os"
	"regexp"
	"strconv"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

const (
	// A reader emits one batch in each pause, so that checkpoints fall within chunks and transactions.
	// limitedBatch applies while the load has a limit. freeBatch is well above what the test writes.
	pause        = 20 * time.Millisecond
	limitedBatch = 3
	freeBatch    = 25

	// stepsPerTable divides the load of a table. Each step is one chunk, and the last has all others.
	stepsPerTable = 4

	// brokenAfter is the number of records after which a reader of the broken program fails.
	brokenAfter = 50
)

var errBroken = operator.Fatal(errors.New("this release is broken"))

// throttled slows a source down, and keeps its load from passing a limit. Unlike a slow operator, it
// does not delay checkpoints.
type throttled[T any] struct {
	weir.Source[T]
	options
}

func throttle[T any](s weir.Source[T], o options) weir.Source[T] { return throttled[T]{s, o} }

// UnwrapConnector gives the runtime the optional methods of the source.
func (s throttled[T]) UnwrapConnector() any { return s.Source }

// NewReader implements operator.Source.
func (s throttled[T]) NewReader(c *operator.SourceContext) (operator.Reader[T], error) {
	r, err := s.Source.NewReader(c)
	if err != nil {
		return nil, err
	}
	return &throttledReader[T]{Reader: r, options: s.options}, nil
}

type throttledReader[T any] struct {
	operator.Reader[T]
	options
	next    time.Time // of the next batch
	emitted int
}

// UnwrapConnector gives the runtime the optional methods of the reader.
func (r *throttledReader[T]) UnwrapConnector() any { return r.Reader }

// Poll implements operator.Reader.
func (r *throttledReader[T]) Poll(b *stream.Batch[T]) (operator.Polled, error) {
	if r.broken && r.emitted >= brokenAfter {
		return operator.Polled{}, errBroken
	}
	n := r.allowed()
	if n == 0 {
		return operator.Polled{Status: operator.PollWait, Wake: pause}, nil
	}
	before := len(b.Values)
	part := stream.Batch[T]{Values: b.Values[:before:min(cap(b.Values), before+n)]}
	p, err := r.Reader.Poll(&part)
	if b.Values = b.Values[:len(part.Values)]; len(b.Values) > before {
		r.next, r.emitted = time.Now().Add(pause), r.emitted+len(b.Values)-before
	}
	return p, err
}

// allowed returns how many records the reader may emit now.
func (r *throttledReader[T]) allowed() int {
	if time.Now().Before(r.next) {
		return 0
	}
	limit, err := os.Stat(r.limit)
	if err != nil {
		return freeBatch
	}
	if step(r.Position()) >= limit.Size() {
		return 0
	}
	return limitedBatch
}

// loadPosition matches the position of a reader that loads. The names of the tables have their order.
var loadPosition = regexp.MustCompile(`^table \D*(\d+).*, chunk (\d+) of the load`)

// step returns the step of the load to which a reader's position belongs, or -1 if it loads nothing.
func step(position string) int64 {
	match := loadPosition.FindStringSubmatch(position)
	if match == nil {
		return -1
	}
	table, _ := strconv.ParseInt(match[1], 10, 64) // both are digits
	chunk, _ := strconv.ParseInt(match[2], 10, 64)
	return table*stepsPerTable + min(chunk, stepsPerTable-1)
}

// Prepare implements operator.Preparer. It keeps the broken program from completing a checkpoint,
// however few records it gets.
func (r *throttledReader[T]) Prepare(id stream.CheckpointID) error {
	if r.broken {
		return errBroken
	}
	return r.Reader.(operator.Preparer).Prepare(id)
}
