package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// partitions is the number of splits. Each parallelism of the scenes divides it.
const partitions = 40

type record struct {
	N       int64
	Arrival int64 // ms since 1970; 0 in the load
}

// input is a source that behaves like a topic, to which a producer writes at a fixed rate. Record n
// is in the partition n mod 40.
type input struct {
	keys, rate int64
	epoch      string
}

// key returns a key that occurs only in the record's partition, so the records of a key keep their order.
func (in input) key(r record) uint64 {
	if r.N < 0 {
		return mix(uint64(r.N + in.keys))
	}
	return mix(mix(uint64(r.N))%uint64(in.keys/partitions)*partitions + uint64(r.N%partitions))
}

// NewEnumerator implements operator.Source. The readers know their partitions.
func (input) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) { return nil, nil }

// NewReader implements operator.Source.
func (in input) NewReader(c *operator.SourceContext) (operator.Reader[record], error) {
	r := &reader{input: in}
	if !c.Restored {
		for p := c.Subtask; p < partitions; p += c.Parallelism {
			r.heads = append(r.heads, int64(p)-in.keys)
		}
	}
	return r, nil
}

type reader struct {
	input
	heads []int64 // the next record of each partition of this subtask, ascending
	zero  int64   // the arrival of record 0, once it is known
}

var wait = operator.Polled{Status: operator.PollWait, Wake: 10 * time.Millisecond}

func (r *reader) Poll(b *stream.Batch[record]) (operator.Polled, error) {
	if len(r.heads) == 0 {
		return wait, nil
	}
	if err := r.readEpoch(); err != nil {
		return wait, err
	}
	now := time.Now().UnixMilli()
	for len(b.Values) < cap(b.Values) {
		next := record{N: r.heads[0]}
		if next.N >= 0 {
			next.Arrival = r.zero + next.N*1000/r.rate
			if r.zero == 0 || next.Arrival > now {
				return wait, nil
			}
		}
		b.Values = append(b.Values, next)
		r.heads[0] += partitions
		slices.Sort(r.heads)
	}
	return operator.Polled{Status: operator.PollMore}, nil
}

func (r *reader) readEpoch() error {
	if r.zero != 0 {
		return nil
	}
	text, err := os.ReadFile(r.epoch)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err == nil {
		r.zero, err = strconv.ParseInt(string(text), 10, 64)
	}
	return err
}

func (r *reader) AddSplits(splits [][]byte) error {
	for _, s := range splits {
		head, err := strconv.ParseInt(string(s), 10, 64)
		if err != nil {
			return fmt.Errorf("parse split: %w", err)
		}
		r.heads = append(r.heads, head)
	}
	slices.Sort(r.heads)
	return nil
}

func (r *reader) Snapshot(dst [][]byte) ([][]byte, error) {
	for _, head := range r.heads {
		dst = append(dst, strconv.AppendInt(nil, head, 10))
	}
	return dst, nil
}

func (r *reader) Start(splits [][]byte, _ func()) error { return r.AddSplits(splits) }
func (r *reader) NoMoreSplits() error                   { return nil }
func (r *reader) Position() string                      { return fmt.Sprint("before the records ", r.heads) }
func (r *reader) Close() error                          { return nil }
