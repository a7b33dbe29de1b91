package conformance

import (
	"context"
	"iter"
	"slices"
	"sync"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/operator"
)

var withoutConnections = except(
	because("connections belong to the wal.Target, such as that of sqltable", "outage", "password"),
	because("only a wal.Verifier, such as that of sqltable, knows what it has lost", "target-behind", "target-emptied"))

func walAdapters() []adapter {
	return []adapter{{
		name: "wal", covers: []string{"wal"}, without: withoutConnections,
		open: func(*testing.T, string) *system {
			d := newMemoryDatabase(func(rows, batch []record) []record { return append(rows, batch...) })
			return &system{published: d.rows, write: func(b build, in *weir.Stream[record]) {
				files := wal.FileSize(256) // those of wal-changes are inline instead
				b.toEither(in, walSink(d, b.target, record.record, files), walSink(d, b.target, renamed.record, files))
			}}
		},
	}, walChanges(func(rows, batch []record) []record { return tableOf(append(rows, batch...)).records() })}
}

// walChanges returns the adapter of a sink of changes, with memoryDatabase.apply.
func walChanges(apply func(rows, batch []record) []record) adapter {
	return adapter{
		name: "wal-changes", covers: []string{"wal"}, replaces: true, deletes: true, without: withoutConnections,
		open: func(*testing.T, string) *system {
			d := newMemoryDatabase(apply)
			return &system{published: d.rows, write: func(b build, in *weir.Stream[record]) {
				b.changesToEither(in, walSink(d, b.target, fromChange[record]), walSink(d, b.target, fromChange[renamed]))
			}}
		},
	}
}

// memoryDatabase has tables, and the ids of the batches that were written to each.
type memoryDatabase struct {
	apply func(rows, batch []record) []record // returns the rows of a table after a batch

	mu      sync.Mutex
	tables  map[string][]record
	tableOf map[string]string  // by wal.Batch.Job
	batches map[[2]string]bool // by table and wal.Batch.ID
}

func newMemoryDatabase(apply func(rows, batch []record) []record) *memoryDatabase {
	return &memoryDatabase{apply: apply, tables: map[string][]record{}, tableOf: map[string]string{}, batches: map[[2]string]bool{}}
}

func (d *memoryDatabase) rows(table string) ([]record, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.tables[table]), nil
}

func walSink[T any](d *memoryDatabase, table string, row func(T) record, opts ...wal.Option) operator.Sink[T] {
	return wal.Sink(func(s *operator.Setup) (wal.Target[T], error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.tableOf[s.Runtime().RunID] = table
		return memoryTable[T]{d, table, row}, nil
	}, opts...)
}

type memoryTable[T any] struct {
	*memoryDatabase
	name string
	row  func(T) record
}

// has reports whether a batch is in this table, or in that of the job that has prepared it. The table
// of a third job does not count: that one may have been started from a savepoint, as a test.
func (t memoryTable[T]) has(b wal.Batch) bool {
	return t.batches[[2]string{t.name, b.ID}] || t.batches[[2]string{t.tableOf[b.Job], b.ID}]
}

func (t memoryTable[T]) Committed(_ context.Context, b wal.Batch) (bool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.has(b), nil
}

func (t memoryTable[T]) Write(_ context.Context, b wal.Batch, records iter.Seq2[T, error]) error {
	var rows []record
	for v, err := range records {
		if err != nil {
			return err
		}
		rows = append(rows, t.row(v))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.has(b) {
		return wal.ErrWritten
	}
	t.tables[t.name] = t.apply(t.tables[t.name], rows)
	t.batches[[2]string{t.name, b.ID}] = true
	return nil
}
