package cdc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weirstream/weir/internal/backoff"
	"github.com/weirstream/weir/internal/userdata"
	"github.com/weirstream/weir/stream"
)

const (
	// reportEvery is the time between reports to the server, and between checks of its catalogue. It is
	// far below wal_sender_timeout, which is a minute by default.
	reportEvery = time.Second
	// pageBytes ends a page of the log, so that long rows do not fill the memory.
	pageBytes = 1 << 20
)

// follower reads the log, and connects again if the server is lost.
type follower[K comparable, V any] struct {
	control session // for verifying; it belongs to watch while there is a stream
	placing session // for comparing keys
	at      position
	pieces  []piece // as of at

	// These fields are shared with the subtask.
	origin    atomic.Pointer[origin] // as last verified
	confirmed atomic.Uint64          // the lsn before which no checkpoint needs the log
	due       chan struct{}          // signals that a report is due

	// These fields are about the present stream.
	received atomic.Uint64 // the lsn of the last keepalive
	// same is set when the cursor has found the log to be the same. A confirmation before that could
	// discard the evidence, and a restart would accept another log.
	same atomic.Bool
}

func newFollower[K comparable, V any](e env, s split) *follower[K, V] {
	f := &follower[K, V]{control: session{env: e}, placing: session{env: e}, at: s.at, pieces: s.pieces, due: make(chan struct{}, 1)}
	f.origin.Store(&s.origin)
	return f
}

// confirm lets the server forget the log before end. It may be called from any goroutine.
func (f *follower[K, V]) confirm(end lsn) {
	f.confirmed.Store(uint64(end))
	f.wake()
}

func (f *follower[K, V]) wake() {
	select {
	case f.due <- struct{}{}:
	default:
	}
}

// follow sends pages until ctx is done or there is a lasting error.
func (f *follower[K, V]) follow(ctx context.Context, send func(*page[K, V])) error {
	s := &f.control
	defer s.close()
	defer f.placing.close()
	if err := s.retry(ctx, func() error { return s.warnOfStandby(ctx) }); err != nil {
		return err
	}
	for {
		var r *replication
		var t *translator[K, V]
		if err := s.retry(ctx, func() (err error) {
			r, t, err = f.open(ctx)
			return err
		}); err != nil {
			return err
		}
		err := f.stream(ctx, r, t, send)
		s.close()
		f.placing.close()
		// Other passing errors, such as a full disk, would come again at the same position.
		code := state(err)
		switch lost := s.passing(err) && (code == "" || strings.HasPrefix(code, "57")); {
		case errors.Is(err, errDiverged):
			return s.reload("%w", err)
		case code == undefinedObject:
			return s.reload("the publication was dropped, or is younger than the slot: %w", err)
		case !lost || ctx.Err() != nil:
			return s.classified(err)
		}
		s.c.Log.Info("the replication stream has ended; it is opened again", "error", err)
		if err := backoff.Sleep(ctx, 10*firstPause); err != nil {
			return err
		}
	}
}

// open starts a stream at f.at.
func (f *follower[K, V]) open(ctx context.Context) (*replication, *translator[K, V], error) {
	s := &f.control
	table, err := s.verify(ctx, f.origin.Load(), f.at.end)
	if err != nil {
		return nil, nil, err
	}
	t := &translator[K, V]{config: s.config, table: table, page: &page[K, V]{}}
	if t.decoder, err = newDecoder(s.config, table); err != nil {
		return nil, nil, err
	}
	t.decoder.watch(s.env)
	if f.pieces != nil {
		t.filter, t.marks = &filter{pieces: f.pieces, compare: f.comparison(ctx, table)}, map[uint64]bool{}
		for _, p := range f.pieces {
			t.marks[p.mark] = true
		}
		if t.loadedAt, err = s.flushLog(ctx, 0); err != nil {
			return nil, nil, err
		}
	}
	r, err := s.replicate(ctx, f.origin.Load())
	if state(err) == objectInUse {
		// A job that runs will confirm this message, and this one is then refused as behind. Otherwise it
		// would wait on a quiet server, and take the slot when the other restarts.
		_, _ = s.flushLog(ctx, 0) // err is the cause
	}
	if err != nil {
		return nil, nil, err
	}
	// Until now another job could advance the slot.
	slot, err := s.verifySlot(ctx, table, f.at.end)
	if err != nil {
		r.close()
		return nil, nil, err
	}
	if s.drill {
		slot = r.copiedAt
	}
	t.cursor = newCursor(f.at, slot)
	f.keepFacts(table)
	return r, t, nil
}

// keepFacts keeps the facts of a verified table, so that two harmless changes do not add up to a harmful one.
func (f *follower[K, V]) keepFacts(t *table) {
	o := *f.origin.Load()
	o.facts = t.facts()
	f.origin.Store(&o)
}

// comparison returns the order of the table's keys. Only the server knows that of most types, and of collations.
func (f *follower[K, V]) comparison(ctx context.Context, t *table) func([][2]key) ([]int, error) {
	if !slices.ContainsFunc(t.key, func(c column) bool { return !isInteger(c.base) && c.base != pgtype.UUIDOID }) {
		return compareNumbers
	}
	var sides [2]string
	for side := range sides {
		var values []string
		for i, c := range t.key {
			values = append(values, fmt.Sprintf("(pair -> %d ->> %d)%s", side, i, c.cast))
		}
		sides[side] = "(" + strings.Join(values, ", ") + ")"
	}
	query := fmt.Sprintf("SELECT (%s > %s)::int - (%[1]s < %[2]s)::int FROM jsonb_array_elements($1) WITH ORDINALITY p (pair, n) ORDER BY n", sides[0], sides[1])
	return func(pairs [][2]key) (orders []int, err error) {
		text, err := json.Marshal(pairs)
		if err == nil {
			err = f.placing.each(ctx, query, []string{string(text)}, func(row [][]byte) error {
				order, err := strconv.Atoi(string(row[0]))
				orders = append(orders, order)
				return err
			})
		}
		if err != nil {
			return nil, fmt.Errorf("compare keys: %w", userdata.Of(err))
		}
		return orders, nil
	}
}

// stream reads r until it fails, and closes it.
func (f *follower[K, V]) stream(ctx context.Context, r *replication, t *translator[K, V], send func(*page[K, V])) error {
	ctx, fail := context.WithCancelCause(ctx)
	context.AfterFunc(ctx, r.close)
	f.received.Store(0)
	f.same.Store(false)
	var helpers sync.WaitGroup
	helpers.Go(func() { fail(f.report(ctx, r)) })
	helpers.Go(func() { fail(f.watch(ctx)) })
	fail(f.decode(r, t, send))
	helpers.Wait()
	r.close()
	return context.Cause(ctx)
}

func (f *follower[K, V]) decode(r *replication, t *translator[K, V], send func(*page[K, V])) error {
	for {
		frame, err := r.receive()
		switch {
		case err != nil:
			return err
		case frame.message != nil:
			if err := t.translate(frame.message); err != nil {
				return err
			}
		default:
			if err := t.sent(frame.sent); err != nil {
				return err
			}
			if f.received.Store(uint64(frame.sent)); frame.asks {
				f.wake()
			}
		}
		if !t.cursor.replays && !f.same.Load() {
			f.same.Store(true)
			f.wake()
		}
		news := t.cursor.at != f.at || f.pieces != nil && t.filter == nil
		if news && (r.drained() || len(t.page.changes) >= stream.MaxBatch || t.page.bytes >= pageBytes) {
			p, err := t.take()
			if err != nil {
				return err
			}
			if f.at = p.end; p.loaded {
				f.pieces = nil
			}
			send(p)
		}
	}
}

// report keeps the stream alive, also under back pressure, and confirms. It reports 0 as flushed
// immediately after each confirmation: a position that lags would block the server's shutdown, and
// the application's commits if synchronous_standby_names matches the source.
func (f *follower[K, V]) report(ctx context.Context, r *replication) error {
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

// watch verifies the catalogue while the stream holds the slot. It also ends the stream when the
// server shuts down, which would otherwise wait until a job under back pressure has read everything.
func (f *follower[K, V]) watch(ctx context.Context) error {
	for {
		if err := backoff.Sleep(ctx, reportEvery); err != nil {
			return err
		}
		t, err := f.control.verifyTable(ctx, f.origin.Load())
		if err != nil {
			return err
		}
		f.keepFacts(t)
	}
}
