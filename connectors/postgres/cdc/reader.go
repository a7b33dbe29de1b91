package cdc

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// reader emits the pages of its chunks, one chunk after the other, or those of the log.
type reader[K comparable, V any] struct {
	env
	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup
	notify func()
	pages  chan *page[K, V]
	page   *page[K, V] // that is being emitted, or nil
	next   int         // index in page

	chunks []split // what is left of them before page; the first is being loaded
	pieces []piece // that were emitted
	loader *loader[K, V]
	loads  sync.WaitGroup // the goroutine that uses loader

	log         split // as far as it was emitted; the follower has newer facts
	follower    *follower[K, V]
	unconfirmed unconfirmed

	gauge    *operator.Gauge // only in subtask 0, because the values of subtasks are added up
	retained atomic.Int64
}

// Start implements operator.Reader.
func (r *reader[K, V]) Start(splits [][]byte, notify func()) error {
	r.notify = notify
	r.ctx, r.cancel = context.WithCancel(r.c.Context)
	r.loader = &loader[K, V]{session: session{env: r.env, worked: true}, rows: firstRows}
	if r.c.Subtask == 0 {
		r.gauge = r.c.Gauge(retainedGauge)
		r.done.Go(func() { r.measureRetained(r.ctx, &r.retained) })
	}
	return r.AddSplits(splits)
}

// AddSplits implements operator.Reader.
func (r *reader[K, V]) AddSplits(splits [][]byte) error {
	idle := len(r.chunks) == 0
	for _, b := range splits {
		s, err := r.restore(b)
		if err != nil {
			return err
		}
		switch {
		case s.kind == piecesSplit:
			r.pieces = append(r.pieces, s.pieces...)
		case s.kind == chunkSplit && r.follower == nil:
			r.chunks = append(r.chunks, s)
		case s.kind == logSplit && r.follower == nil && len(r.chunks) == 0:
			r.log, r.follower = s, newFollower[K, V](r.env, s)
			r.done.Go(func() { r.fail(r.follower.follow(r.ctx, r.send)) })
		default:
			return r.failure(r.reload("a reader's state has a split of kind %d that does not fit its others", s.kind))
		}
	}
	if idle {
		r.beginChunk()
	}
	return nil
}

func (r *reader[K, V]) beginChunk() {
	if len(r.chunks) > 0 {
		s := r.chunks[0]
		r.loads.Wait() // short: it has sent its last page
		r.loads.Go(func() { r.fail(r.loader.load(r.ctx, s, r.send)) })
	}
}

// send passes a page to the subtask, unless the attempt has ended.
func (r *reader[K, V]) send(p *page[K, V]) {
	select {
	case r.pages <- p:
		r.notify()
	case <-r.ctx.Done():
	}
}

func (r *reader[K, V]) fail(err error) {
	if err != nil && r.ctx.Err() == nil {
		r.send(&page[K, V]{err: r.failure(err)})
	}
}

// NoMoreSplits implements operator.Reader.
func (r *reader[K, V]) NoMoreSplits() error { return nil }

// SmallBatches is an optional method of operator.Reader.
func (*reader[K, V]) SmallBatches() bool { return true }

// Poll implements operator.Reader.
func (r *reader[K, V]) Poll(b *stream.Batch[stream.Change[K, V]]) (operator.Polled, error) {
	if len(r.chunks) == 0 && r.follower == nil {
		return operator.Polled{Status: operator.PollIdle}, nil
	}
	if r.page == nil {
		select {
		case r.page = <-r.pages:
			r.next = 0
		default:
			return operator.Polled{Status: operator.PollWait}, nil
		}
	}
	p := r.page
	if p.err != nil {
		return operator.Polled{}, p.err
	}
	n := min(len(p.changes)-r.next, cap(b.Values)-len(b.Values))
	b.Values = append(b.Values, p.changes[r.next:r.next+n]...)
	switch r.next += n; {
	case r.next == len(p.changes):
		r.page = nil
		r.emitted(p)
	case r.follower != nil && n > 0:
		r.log.at = p.positions[r.next-1]
	}
	return operator.Polled{Status: operator.PollMore}, nil
}

// emitted moves the state behind a whole page.
func (r *reader[K, V]) emitted(p *page[K, V]) {
	switch {
	case r.follower != nil:
		if r.log.at = p.end; p.loaded {
			r.log.pieces = nil
		}
	case p.piece.last:
		r.pieces, r.chunks = append(r.pieces, p.piece), r.chunks[1:]
		r.beginChunk()
	default:
		r.pieces, r.chunks[0].chunk = append(r.pieces, p.piece), r.chunks[0].chunk.after(p.piece)
	}
}

// Snapshot implements operator.Reader. A piece that is partly emitted ends at its last emitted key,
// because the rest will be read with another snapshot after a restore.
func (r *reader[K, V]) Snapshot(dst [][]byte) ([][]byte, error) {
	if r.follower != nil {
		r.log.origin = *r.follower.origin.Load()
		return append(dst, r.log.encode()), nil
	}
	done := split{kind: piecesSplit, pieces: r.pieces}
	for i, s := range r.chunks {
		if i == 0 && r.page != nil && r.next > 0 {
			part := r.page.upTo(r.next)
			done.pieces, s.chunk = append(slices.Clip(r.pieces), part), s.chunk.after(part)
		}
		dst = append(dst, s.encode())
	}
	if len(done.pieces) > 0 {
		dst = append(dst, done.encode())
	}
	return dst, nil
}

// PhaseResult returns the pieces that the reader has loaded; see operator.Enumerator.
func (r *reader[K, V]) PhaseResult() []byte {
	return (&split{kind: piecesSplit, pieces: r.pieces}).encode()
}

// NextPhase forgets the pieces, which the enumerator now has; see operator.Enumerator.
func (r *reader[K, V]) NextPhase() {
	r.pieces = nil
	r.loads.Wait() // short: it has sent its last page
	r.loader.close()
}

// Loaded reports whether the emitted changes amount to a state that the table has had; see operator.Source.
func (r *reader[K, V]) Loaded() bool { return r.log.pieces == nil }

// Prepare implements operator.Preparer.
func (r *reader[K, V]) Prepare(id stream.CheckpointID) error {
	if r.gauge != nil {
		r.gauge.Set(float64(r.retained.Load()))
	}
	if r.follower != nil && r.Loaded() { // until then, each stream must bring the marks of all pieces
		r.unconfirmed = append(r.unconfirmed, checkpointed{id, r.log.at.end})
	}
	return nil
}

// Commit implements operator.Committer. What counts is not the completed checkpoint but the oldest
// retained one, which a restore may fall back to.
func (r *reader[K, V]) Commit(stream.CheckpointID) error {
	if end := r.unconfirmed.release(r.c.OldestRetained); end != 0 {
		r.follower.confirm(end)
	}
	return nil
}

// Position implements operator.Reader.
func (r *reader[K, V]) Position() string {
	switch {
	case r.follower != nil:
		return fmt.Sprintf("table %s, log position %v", r.table, r.log.at.end)
	case len(r.chunks) > 0:
		return fmt.Sprintf("table %s, chunk %d of the load", r.table, r.chunks[0].chunk.number)
	}
	return "table " + r.table
}

// Close implements operator.Reader.
func (r *reader[K, V]) Close() error {
	if r.cancel != nil {
		r.cancel()
		r.done.Wait()
		r.loads.Wait()
		r.loader.close()
	}
	return nil
}
