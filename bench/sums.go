package main

import (
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/stream"
)

// sums is the sink of most workloads. It counts results and adds up their checksums, modulo
// 2^64. Both are named results of the job and part of its state, so they are right after
// failures too.
type sums[T any] struct {
	word func(T) uint64
	rate float64 // results per second that all subtasks accept together; 0: no limit
}

// NewWriter implements weir.Sink.
func (s sums[T]) NewWriter(setup *weir.Setup) (weir.Writer[T], error) {
	w := &sumWriter[T]{word: s.word, results: setup.Sum("results"), checksum: setup.Sum("checksum"), setup: setup}
	if s.rate > 0 {
		w.each = time.Duration(float64(time.Second) * float64(setup.Parallelism()) / s.rate)
	}
	return w, nil
}

type sumWriter[T any] struct {
	word              func(T) uint64
	results, checksum *weir.Sum
	setup             *weir.Setup
	begun             bool      // this attempt has written a result
	barrier           time.Time // of the last checkpoint

	each time.Duration // time that a slow sink needs for a result
	free time.Time     // time at which it can accept the next one
}

// slow waits for as long as a slow sink needs for a result. It blocks the loop, as writing
// to a slow system would.
func (w *sumWriter[T]) slow() {
	now := time.Now()
	if w.free.Before(now) {
		w.free = now
	}
	if w.free = w.free.Add(w.each); w.free.Sub(now) > time.Millisecond { // shorter sleeps are not exact
		time.Sleep(w.free.Sub(now))
	}
}

// Write implements weir.Writer. It logs the first result of an attempt, which upgrade.py reads.
func (w *sumWriter[T]) Write(v T) error {
	if !w.begun {
		w.begun = true
		w.setup.Log().Info("first result")
	}
	if w.each > 0 {
		w.slow()
	}
	w.results.Add(1)
	w.checksum.Add(w.word(v))
	return nil
}

// Snapshot implements operator.Snapshotter. No result follows the barrier of a stop, so
// upgrade.py measures from there.
func (w *sumWriter[T]) Snapshot(stream.CheckpointID) error {
	w.barrier = time.Now()
	return nil
}

// Close implements operator.Closer. upgrade.py measures the time from the logged barrier to the
// first results of the new subtasks.
func (w *sumWriter[T]) Close() error {
	if w.begun {
		w.setup.Log().Info("last result", "barrier", w.barrier)
	}
	return nil
}
