package cdc

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/connectors/internal/rawrecord"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// readUntilGauge has the time, in ms since 1970, up to which the server's commits are emitted.
// It equals stats.ReadUntil, which connectors can't import.
const readUntilGauge = "weir.read-until"

// reader emits the pages of its chunks, one chunk after the other, or those of the log.
type reader struct {
	env

	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup
	notify func()
	pages  chan *page
	page   *page // that is being emitted, or nil
	next   int   // index in page

	splits []split // the chunks or the log, before page; the first is being read
	pieces []piece // of the finished chunks
	loader *loader
	loads  sync.WaitGroup // the goroutine that uses loader

	follower        *follower
	verified        bool // the follower has sent a page, so the position is on the server's timeline
	lacksPartitions bool // see page
	atCommit        bool // see page
	loadsLate       bool // the last poll has had rows that the follower has loaded
	unconfirmed     unconfirmed

	lastOffered      entry  // the last change that the skip filter was asked about
	lastOfferedSplit string // its entry.split

	readUntil *operator.Gauge
	gauge     *operator.Gauge // only in subtask 0, because the values of subtasks are added up
	retained  atomic.Int64
}

// Start implements operator.Reader.
func (r *reader) Start(splits [][]byte, notify func()) error {
	r.notify = notify
	r.ctx, r.cancel = context.WithCancel(r.c.Context)
	r.loader = &loader{scan: scan{session: &session{env: r.env, worked: true}}}
	if r.c.Subtask == 0 {
		r.gauge = r.c.Gauge(retainedGauge)
		r.done.Go(func() { r.measureRetained(r.ctx, &r.retained) })
	}
	r.readUntil = r.c.Gauge(readUntilGauge)
	return r.AddSplits(splits)
}

// AddSplits implements operator.Reader.
func (r *reader) AddSplits(splits [][]byte) error {
	idle := len(r.splits) == 0
	for _, b := range splits {
		s, err := r.restore(b)
		if err != nil {
			return err
		}
		switch {
		case s.kind == piecesSplit:
			r.pieces = append(r.pieces, s.pieces...)
		case s.kind == chunkSplit && len(s.chunks) == 0: // its table is no longer read, or is loaded later
		case s.kind == chunkSplit && r.follower == nil:
			r.splits = append(r.splits, s)
		case s.kind == logSplit && len(r.splits) == 0:
			r.splits = []split{s}
			r.follower = newFollower(r.env, s, r.send)
			r.readUntil.Set(float64(time.Now().UnixMilli())) // so the lag grows even without a server
			r.done.Go(func() { r.fail(r.follower.follow(r.ctx)) })
		default:
			return r.failure(r.reload("a reader's state has a split of kind %d that does not fit its others", s.kind))
		}
	}
	if idle && r.follower == nil {
		r.beginChunk()
	}
	return nil
}

func (r *reader) beginChunk() {
	r.loads.Wait() // short: it has sent its last page
	if len(r.splits) == 0 {
		if r.c.Subtask >= maxLoaders { // it had a restored chunk, and gets no other
			r.loader.close()
		}
		return
	}
	s := r.splits[0]
	r.loads.Go(func() {
		_, err := r.loader.load(r.ctx, s, r.send)
		r.fail(err)
	})
}

// send passes a page to the subtask, unless the attempt has ended.
func (r *reader) send(p *page) {
	select {
	case r.pages <- p:
		r.notify()
	case <-r.ctx.Done():
	}
}

func (r *reader) fail(err error) {
	if err != nil && r.ctx.Err() == nil {
		r.send(&page{err: r.failure(err)})
	}
}

// NoMoreSplits implements operator.Reader.
func (r *reader) NoMoreSplits() error { return nil }

// SmallBatches is an optional method of operator.Reader.
func (*reader) SmallBatches() bool { return true }

// currentPage returns the page that is being emitted, or else nil and the status of the poll.
func (r *reader) currentPage() (*page, operator.PollStatus) {
	if len(r.splits) == 0 {
		return nil, operator.PollIdle
	}
	if r.page == nil {
		select {
		case r.page = <-r.pages:
			r.next = 0
		default:
			return nil, operator.PollWait
		}
	}
	return r.page, operator.PollMore
}

// undecodable returns the error for a change of the page that could not be decoded.
func (r *reader) undecodable(e *entry) error {
	err := r.failure(r.about(e.relation.table.name, e.err))
	return rawrecord.Undecodable(e.position(e.split()), r.page.content(e), err)
}

// skips reports whether the job skips a change of the page.
func (r *reader) skips(e *entry) bool {
	if e.relation != r.lastOffered.relation || e.at.next != r.lastOffered.at.next {
		r.lastOffered = *e
		r.lastOfferedSplit = e.split()
	}
	at := e.position(r.lastOfferedSplit)
	return r.c.Screen.Wants(at.Split, at.Offset, at.Offset) && r.c.Screen.Skip(at, r.page.content(e))
}

// emitted moves the state behind a whole page.
func (r *reader) emitted(p *page) {
	r.splits[0] = p.after
	switch {
	case r.follower != nil:
		r.verified = true
		r.lacksPartitions = p.lacksPartitions
		r.atCommit = p.atCommit
		if !p.until.IsZero() {
			r.readUntil.Set(float64(p.until.UnixMilli()))
		}
	case len(p.after.chunks) == 0:
		r.pieces = append(r.pieces, p.after.pieces...)
		r.splits = r.splits[1:]
		r.beginChunk()
	}
}

// Snapshot implements operator.Reader.
func (r *reader) Snapshot(dst [][]byte) ([][]byte, error) {
	for i, s := range r.splits {
		if i == 0 && r.page != nil && r.next > 0 {
			s = r.page.stateAfter(r.next, s)
		}
		dst = append(dst, s.encode())
	}
	if len(r.pieces) > 0 && r.follower == nil {
		dst = append(dst, r.PhaseResult())
	}
	return dst, nil
}

// PhaseResult returns the pieces that the reader has loaded; see operator.PhasedReader.
func (r *reader) PhaseResult() []byte {
	return (&split{kind: piecesSplit, pieces: r.pieces}).encode()
}

// NextPhase forgets the pieces, which the enumerator now has; see operator.PhasedReader.
func (r *reader) NextPhase() {
	r.pieces = nil
	r.loads.Wait() // short: it has sent its last page
	r.loader.close()
}

// Loaded reports whether the emitted changes amount to a state that the tables have had; see operator.TableLoader.
func (r *reader) Loaded() bool {
	return r.follower == nil || r.verified && !r.lacksPartitions && r.splits[0].loaded()
}

// AtSourceCommit reports whether the emitted changes end with a transaction; see operator.ChangeReader. The
// follower ends its pages at commits, so those within a page do not count.
func (r *reader) AtSourceCommit() bool {
	return r.follower == nil || r.page == nil && r.atCommit && r.Loaded()
}

// Repeatable reports whether a restore would find the records of the last poll again; see operator.TableLoader.
// The enumerator answers for the first load.
func (r *reader) Repeatable() bool { return !r.loadsLate }

// Prepare implements operator.Preparer.
func (r *reader) Prepare(id stream.CheckpointID) error {
	if r.gauge != nil {
		r.gauge.Set(float64(r.retained.Load()))
	}
	if r.verified && r.splits[0].loaded() { // until then, each stream must bring the marks of all pieces
		r.unconfirmed = append(r.unconfirmed, checkpointed{id, r.splits[0].at.end})
	}
	return nil
}

// Commit implements operator.Committer. What counts is not the completed checkpoint but the oldest
// retained one, which a restore may fall back to.
func (r *reader) Commit(stream.CheckpointID) error {
	if end := r.unconfirmed.release(r.c.OldestRetained); end != 0 {
		r.follower.confirm(end)
	}
	return nil
}

// Position implements operator.Reader.
func (r *reader) Position() string {
	if len(r.splits) == 0 {
		return r.subject()
	}
	s := &r.splits[0]
	if len(s.chunks) == 0 {
		return fmt.Sprintf("%s, log position %v", r.subject(), s.at.end)
	}
	c := s.chunks[0]
	return fmt.Sprintf("table %s, chunk %d of the load", s.origin.only(c.relation).tables[0].name, c.number)
}

// Close implements operator.Reader.
func (r *reader) Close() error {
	if r.cancel != nil {
		r.cancel()
		r.done.Wait()
		r.loads.Wait()
		r.loader.close()
	}
	return nil
}
