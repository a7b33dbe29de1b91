package sqltable

import (
	"context"
	"database/sql"
	"iter"
	"reflect"

	"github.com/weirstream/weir/connectors/wal"
)

// typedTarget is the wal.Target of a sink. It turns records into rows, and leaves the rest to target.
type typedTarget[T any] struct {
	target  *target
	row     func([]any, T) []any
	fill    func(reflect.Value) // see filler
	deletes func(T) bool        // nil unless the records are changes
}

// statement returns the statement that applies v: upsert, or the one that deletes.
func (t *typedTarget[T]) statement(v T, upsert *insertion) *insertion {
	if t.deletes != nil && t.deletes(v) {
		return t.target.remove
	}
	return upsert
}

// values appends the values of a record from the log.
func (t *typedTarget[T]) values(dst []any, v T) []any {
	if t.fill == nil {
		return t.row(dst, v)
	}
	filled := v
	t.fill(reflect.ValueOf(&filled).Elem())
	return t.row(dst, filled)
}

// Committed implements wal.Target. It always returns false: Write checks the fence table, under a
// lock.
func (t *typedTarget[T]) Committed(context.Context, wal.Batch) (bool, error) { return false, nil }

// Verify implements wal.Verifier.
func (t *typedTarget[T]) Verify(ctx context.Context, last wal.Batch) error {
	return t.target.fence.verify(ctx, last)
}

// RememberEarlierJobs is a marker for package wal, so that an idle sink can check a copy too.
func (*typedTarget[T]) RememberEarlierJobs() {}

// Close implements io.Closer.
func (t *typedTarget[T]) Close() error { return t.target.pool.Close() }

// Write implements wal.Target.
func (t *typedTarget[T]) Write(ctx context.Context, b wal.Batch, records iter.Seq2[T, error]) error {
	return t.target.writeBatch(ctx, b, &typedRecords[T]{typed: t, all: records})
}

// batchRecords are the records of a batch. Each call reads them again.
type batchRecords interface {
	// write writes them with few statements, and without the rows that later ones replace.
	write(ctx context.Context, tx *sql.Tx) error
	// writeCarefully writes all of them with c.
	writeCarefully(ctx context.Context, tx *sql.Tx, c *careful) error
}

// typedRecords implements batchRecords.
type typedRecords[T any] struct {
	typed *typedTarget[T]
	all   iter.Seq2[T, error]
}

func (r *typedRecords[T]) write(ctx context.Context, tx *sql.Tx) error {
	t := r.typed.target
	into := t.insert
	if t.staged {
		var err error
		if into, err = t.insert.stage(ctx, tx); err != nil {
			return err
		}
	}
	c := chunk{insertion: into}
	t.merged = t.staged
	for v, err := range r.all {
		if err != nil {
			return err
		}
		if s := r.typed.statement(v, into); s != c.insertion {
			if err := t.turn(ctx, tx, &c, s); err != nil {
				return err
			}
		}
		if err := c.add(r.typed.values(c.next(), v)); err != nil {
			return err
		}
		if c.deletes {
			t.removals++
		}
		t.merged = t.merged || len(c.dropped) > 0
		if c.full() {
			if err := c.write(ctx, tx); err != nil {
				return err
			}
		}
	}
	if err := c.write(ctx, tx); err != nil || !t.staged {
		return err
	}
	return t.insert.unstage(ctx, tx)
}

func (r *typedRecords[T]) writeCarefully(ctx context.Context, tx *sql.Tx, c *careful) error {
	if err := c.begin(ctx, tx); err != nil {
		return err
	}
	var rows [][]any
	bytes := 0
	for v, err := range r.all {
		if err != nil {
			return err
		}
		if s := r.typed.statement(v, c.insert); s != c.current {
			if err := c.some(ctx, tx, rows); err != nil {
				return err
			}
			rows, bytes, c.current = rows[:0], 0, s
		}
		if c.current.deletes {
			r.typed.target.removals++
		}
		row := r.typed.values(nil, v)
		if len(row) != c.current.columns {
			return errValues(len(row), c.current.columns)
		}
		for _, v := range row {
			bytes += size(v)
		}
		if rows = append(rows, row); len(rows) == c.current.rows || bytes >= maxBytes {
			if err := c.some(ctx, tx, rows); err != nil {
				return err
			}
			rows, bytes = rows[:0], 0
		}
	}
	return c.some(ctx, tx, rows)
}
