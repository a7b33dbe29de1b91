package sqltable

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"

	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream/watermark"
)

// ahead is how many ranges are found in advance.
const ahead = 32

// enumerator divides a table into ranges with a fixed number of rows, and assigns them in the order
// of the keys. So its state is a single range: the part of the table that is not assigned. A
// goroutine finds the ranges.
type enumerator struct {
	c      *operator.SourceContext
	scan   *scan
	pool   *pool
	cancel context.CancelFunc
	done   sync.WaitGroup
	room   chan struct{} // signals that ranges were taken from found

	mu    sync.Mutex
	left  *split  // the part of the table that is not assigned; nil: not known yet
	found []split // ranges at the beginning of left
	over  bool    // found reaches the end of left
	err   error
}

// Connector names the format of the splits; see operator.SourceInfo.
func (*enumerator) Connector() string { return position.Table }

// Start implements operator.Enumerator.
func (e *enumerator) Start(state [][]byte, notify func()) (err error) {
	for _, b := range state {
		if e.left, err = e.scan.decode(b, e.c.UID); err != nil {
			return err
		}
		if e.left == nil {
			e.over = true
			return nil
		}
	}
	if e.pool, err = open(e.scan.database, 1, e.scan.config.patience, e.c.Runtime, e.c.UID); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(e.c.Context)
	e.cancel = cancel
	e.done.Go(func() {
		if err := e.find(ctx, notify); err != nil && ctx.Err() == nil {
			e.mu.Lock()
			e.err = fmt.Errorf("divide table %s into ranges: %w", e.scan.table, err)
			e.mu.Unlock()
			notify()
		}
	})
	return nil
}

// find divides left into ranges and appends them to found.
func (e *enumerator) find(ctx context.Context, notify func()) error {
	e.mu.Lock()
	left := e.left
	e.mu.Unlock()
	if left == nil {
		var err error
		if left, err = e.whole(ctx); err != nil {
			return err
		}
	} else if e.c.OnCopy {
		err := e.scan.checkEnd(ctx, e.pool, *left)
		if err != nil {
			return err
		}
	}
	for rest := *left; ; {
		next := rest
		end, err := e.value(ctx, fmt.Sprintf(" ORDER BY %s LIMIT 1 OFFSET %d", e.scan.list(rest.key, ""), e.scan.config.rows-1), &rest)
		if err != nil {
			return err
		}
		e.pool.worked.Store(true)
		last := end == nil
		if !last {
			next.until, rest.from = end, end
		}
		e.mu.Lock()
		if e.left == nil {
			e.left = left
		}
		if rest.until != nil { // otherwise the table is empty
			e.found = append(e.found, next)
		}
		e.over = last
		full := len(e.found) >= ahead
		e.mu.Unlock()
		notify()
		if last {
			return nil
		}
		for full {
			select {
			case <-ctx.Done():
				return nil
			case <-e.room:
			}
			e.mu.Lock()
			full = len(e.found) >= ahead
			e.mu.Unlock()
		}
	}
}

// whole returns the range of all existing rows.
func (e *enumerator) whole(ctx context.Context) (*split, error) {
	key, err := e.scan.key(ctx, e.pool)
	if err != nil {
		return nil, err
	}
	all := &split{key: key}
	all.until, err = e.value(ctx, " ORDER BY "+e.scan.list(key, " DESC")+" LIMIT 1", all)
	return all, err
}

// value returns the key of one row of a range, or nil if there is none. which is the end of the
// query, which selects the row.
func (e *enumerator) value(ctx context.Context, which string, r *split) (v any, err error) {
	text, args := e.scan.query(e.scan.list(r.key, ""), r, false)
	err = e.pool.retry(ctx, func() error {
		err := e.pool.QueryRowContext(ctx, text+which, args...).Scan(r.keyTargets(nil, &v)...)
		if errors.Is(err, sql.ErrNoRows) {
			v = nil
			return nil
		}
		return err
	})
	return v, err
}

// Next implements operator.Enumerator.
func (e *enumerator) Next(_, _, want int) (splits [][]byte, none bool, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for ; want > 0 && len(e.found) > 0; want-- {
		b, err := e.scan.encode(&e.found[0])
		if err != nil {
			return nil, false, err
		}
		splits = append(splits, b)
		e.left = &split{key: e.left.key, from: e.found[0].until, until: e.left.until}
		e.found = e.found[1:]
	}
	select {
	case e.room <- struct{}{}:
	default:
	}
	return splits, e.over && len(e.found) == 0, e.err
}

// Backlog tells the runtime that the ranges are assigned in the order of their keys.
func (e *enumerator) Backlog() (watermark.Backlog, error) {
	return watermark.Backlog{Pending: true, Ordered: true}, nil
}

// Snapshot implements operator.Enumerator.
func (e *enumerator) Snapshot(dst [][]byte) ([][]byte, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	left := e.left
	switch {
	case e.over && len(e.found) == 0:
		left = nil
	case left == nil:
		return dst, nil // the next attempt begins again
	}
	b, err := e.scan.encode(left)
	if err != nil {
		return nil, err
	}
	return append(dst, b), nil
}

// Close implements operator.Enumerator.
func (e *enumerator) Close() error {
	if e.pool == nil {
		return nil
	}
	e.cancel()
	e.done.Wait()
	return e.pool.Close()
}
