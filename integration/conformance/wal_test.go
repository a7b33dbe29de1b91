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

func walAdapters() []adapter {
	return []adapter{{
		name: "wal", packages: []string{"wal"},
		without: because("connections belong to the wal.Target, such as that of sqltable", "outage", "password"),
		open: func(*testing.T, string) *system {
			d := &memoryDatabase{tables: map[string][]record{}, tableOf: map[string]string{}, batches: map[[2]string]bool{}}
			return &system{
				write: func(b build, in *weir.Stream[record]) {
					b.toEither(in, walSink(d, b.target, func(r record) record { return r }),
						walSink(d, b.target, func(r renamed) record { return record{r.ID, r.Cents} }))
				},
				published: func(target string) ([]record, error) {
					d.mu.Lock()
					defer d.mu.Unlock()
					return slices.Clone(d.tables[target]), nil
				},
			}
		},
	}}
}

// memoryDatabase has tables, and the ids of the batches that were written to each.
type memoryDatabase struct {
	mu      sync.Mutex
	tables  map[string][]record
	tableOf map[string]string  // by wal.Batch.Job
	batches map[[2]string]bool // by table and wal.Batch.ID
}

func walSink[T any](d *memoryDatabase, table string, row func(T) record) operator.Sink[T] {
	return wal.Sink(func(s *operator.Setup) (wal.Target[T], error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.tableOf[s.Runtime().RunID] = table
		return memoryTable[T]{d, table, row}, nil
	}, wal.FileSize(256))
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
	t.tables[t.name], t.batches[[2]string{t.name, b.ID}] = append(t.tables[t.name], rows...), true
	return nil
}
