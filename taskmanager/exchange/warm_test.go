package exchange

import (
	"slices"
	"testing"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// warmed is a keyed receiver that records the calls of Warm, and raises Attention at one value.
type warmed struct {
	rt     *operator.Runtime
	warm   []uint64
	times  []int64
	got    []uint64
	stopAt uint64
}

func (w *warmed) Warm(hashes []uint64, times []int64, _ []uint64) {
	w.warm, w.times = append(w.warm, hashes...), append(w.times, times...)
}

func (w *warmed) ReceiveSome(b *stream.Batch[uint64], from, to int) int {
	for i := from; i < to; i++ {
		w.got = append(w.got, b.Hashes[i])
		if b.Values[i] == w.stopAt {
			w.rt.Attention.Store(true)
			return i + 1
		}
	}
	return to
}

// TestConsumerWarmsAhead: Warm is called for every record before it is received, also after a stop in the middle of a
// batch, and with event times.
func TestConsumerWarmsAhead(t *testing.T) {
	for _, timed := range []bool{false, true} {
		rt := &operator.Runtime{}
		w := &warmed{rt: rt, stopAt: 40}
		consumer, err := NewConsumer(&Edge[uint64]{Hash: func(v uint64) uint64 { return v }}, rt, w)
		if err != nil {
			t.Fatal(err)
		}
		b := &stream.Batch[uint64]{}
		for i := range uint64(100) {
			b.Values, b.Hashes = append(b.Values, i), append(b.Hashes, i+1000)
			if timed {
				b.Times = append(b.Times, int64(i))
			}
		}
		if next := consumer.Run(b, 0); next != 41 {
			t.Fatalf("timed=%v: stopped before record %d, want 41", timed, next)
		}
		if n := len(w.warm); n != 2*operator.MaxWarm {
			t.Errorf("timed=%v: %d records warmed when 41 were taken, want %d", timed, n, 2*operator.MaxWarm)
		}
		rt.Attention.Store(false)
		w.warm, w.times = nil, nil
		if next := consumer.Run(b, 41); next != 100 {
			t.Fatalf("timed=%v: stopped before record %d, want 100", timed, next)
		}
		if !slices.Equal(w.warm, b.Hashes[41:]) || !slices.Equal(w.got, b.Hashes) {
			t.Errorf("timed=%v: warmed %v, got %v", timed, w.warm, w.got)
		}
		if timed && !slices.Equal(w.times, b.Times[41:]) {
			t.Errorf("warmed for times %v, want %v", w.times, b.Times[41:])
		}
	}
}

// prefetched is a keyed receiver that checks the order of the steps of each record. Its hashes are 0, 1, ….
type prefetched struct {
	t                  *testing.T
	slots, values, got uint64 // next hash of each step
}

func (p *prefetched) Prefetch(later, soon []uint64) {
	for _, h := range later {
		p.next(&p.slots, h, h+1)
	}
	for _, h := range soon {
		p.next(&p.values, h, p.slots)
	}
}

func (p *prefetched) ReceiveSome(b *stream.Batch[uint64], from, to int) int {
	for _, hash := range b.Hashes[from:to] {
		p.next(&p.got, hash, p.values)
	}
	return to
}

func (p *prefetched) next(step *uint64, hash, stepBefore uint64) {
	if hash != *step || hash >= stepBefore {
		p.t.Fatalf("hash %d is out of order: %+v", hash, *p)
	}
	*step++
}

// TestConsumerPrefetches: each record's slot is prefetched once, then its value, then it is received, wherever the
// batch begins and ends.
func TestConsumerPrefetches(t *testing.T) {
	b := &stream.Batch[uint64]{}
	for n := range uint64(70) {
		for from := range n {
			p := &prefetched{t, from, from, from}
			consumer, err := NewConsumer(&Edge[uint64]{Hash: func(v uint64) uint64 { return v }}, &operator.Runtime{}, p)
			if err != nil {
				t.Fatal(err)
			}
			if next := consumer.Run(b, int(from)); next != int(n) || p.got != n {
				t.Fatalf("records %d to %d: stopped at %d, received up to %d", from, n, next, p.got)
			}
		}
		b.Values, b.Hashes = append(b.Values, n), append(b.Hashes, n)
	}
}
