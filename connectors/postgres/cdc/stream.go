package cdc

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/weirstream/weir/stream"
)

const (
	// reportEvery is the time between reports to the server, and between checks of its catalogue. It is
	// far below wal_sender_timeout, which is a minute by default.
	reportEvery = time.Second
	// pageBytes ends a page of the log, so that long rows do not fill the memory.
	pageBytes = 1 << 20
)

// stream reads r until it fails, and closes it.
func (f *follower) stream(ctx context.Context, r *replication, t *translator) error {
	ctx, fail := context.WithCancelCause(ctx)
	context.AfterFunc(ctx, r.close)
	f.received.Store(0)
	f.same.Store(false)
	var helpers sync.WaitGroup
	helpers.Go(func() { fail(f.report(ctx, r)) })
	helpers.Go(func() { fail(f.watch(ctx)) })
	fail(f.decode(r, t))
	helpers.Wait()
	r.close()
	f.state.origin = f.observed.Load().origin
	return context.Cause(ctx)
}

func (f *follower) decode(r *replication, t *translator) error {
	var ahead *observation // the oldest whose end of the log the cursor has not reached
	for {
		if err := f.receive(r, t); err != nil {
			return err
		}
		if t.cursor.replays {
			continue
		}
		if !f.same.Load() {
			f.same.Store(true)
			f.wake()
		}
		o := f.observed.Load()
		f.attached = cmp.Or(f.attached, o.attached)
		mustLoad := f.attached.passedBy(t.cursor.at) && t.cursor.at.next.commit == 0
		if !mustLoad && !f.endsPage(t, r.drained()) {
			continue
		}
		if t.committed != 0 {
			f.readUntil(time.UnixMicro(epoch + int64(t.committed)).Add(o.skew))
		}
		if ahead = cmp.Or(ahead, o); t.cursor.at.end >= ahead.flushed {
			f.readUntil(ahead.at)
			ahead = nil
		}
		if err := f.flush(t, o); err != nil {
			return err
		}
		if mustLoad {
			return errNewPartitions
		}
	}
}

// endsPage reports whether the page of t is to be sent now. It prefers the end of a transaction, and
// never passes that of one which an earlier page has begun.
func (f *follower) endsPage(t *translator, drained bool) bool {
	p := t.page
	if t.cursor.at.next.commit != 0 { // the transaction has committed, so its rest is on the way
		return len(p.records) >= stream.MaxBatch || p.bytes >= pageBytes
	}
	return drained || f.state.at.next.commit != 0 || len(p.records) >= stream.MaxBatch*3/4 || p.bytes >= pageBytes*3/4
}

// receive passes the next frame of r to t.
func (f *follower) receive(r *replication, t *translator) error {
	frame, err := r.receive()
	if err != nil {
		return err
	}
	if frame.message != nil {
		return t.translate(frame.message)
	}
	if err := t.sent(frame.sent); err != nil {
		return err
	}
	if f.received.Store(uint64(frame.sent)); frame.asks {
		f.wake()
	}
	return nil
}

// readUntil notes that all commits before a time are translated.
func (f *follower) readUntil(at time.Time) {
	if at.After(f.until) {
		f.until = at
	}
}

// flush sends the page of t.
func (f *follower) flush(t *translator, o *observation) error {
	p, at, err := t.take()
	if err != nil {
		return err
	}
	f.state.at = at
	f.state.origin = o.origin
	if t.loadedAt == 0 {
		f.state.pieces = nil
		f.placing.close()
	}
	if len(f.unread) > 0 && o.fingerprint != "" {
		f.warnOfVanished(o)
	}
	f.warnOfMerged(o)
	p.atCommit = at.next.commit == 0 && !f.mayLackRows(o)
	f.pass(p)
	return nil
}

// report keeps the stream alive, also under back pressure, and confirms. It reports 0 as flushed
// immediately after each confirmation: a position that lags would block the server's shutdown, and
// the application's commits if synchronous_standby_names matches the source.
func (f *follower) report(ctx context.Context, r *replication) error {
	tick := time.NewTicker(reportEvery)
	defer tick.Stop()
	for told, ask := lsn(0), false; ; {
		if end := lsn(f.confirmed.Load()); end > told && f.same.Load() {
			if err := r.report(end, end, false); err != nil {
				return err
			}
			told = end
		}
		if err := r.report(lsn(f.received.Load()), 0, ask); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-f.due:
			ask = false
		case <-tick.C:
			ask = true // a busy server sends no keepalive by itself
		}
	}
}
