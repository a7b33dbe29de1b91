package wal

import (
	"context"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/operator"
)

// The code of this file is compiled for each type of records, so it only encodes and decodes them.

// writer is the sink in one subtask.
type writer[T any] struct {
	hooks
	core  *core
	codec codec.Codec[T]
}

// Write implements operator.Writer.
func (w *writer[T]) Write(v T) error {
	c := w.core
	if len(c.buffer) == 0 {
		c.buffer = append(c.buffer, c.head...)
	}
	c.buffer = w.codec.Append(c.buffer, v)
	c.records++
	if len(c.buffer) < c.config.fileSize {
		return nil
	}
	return c.send()
}

// transactionWriter is the writer with the option WholeTransactions.
type transactionWriter[T any] struct {
	writer[T]
	transactions *transactionCore
}

// MarkSourceCommit makes the next Prepare end the batch; see operator.TransactionWriter.
func (w *transactionWriter[T]) MarkSourceCommit() { w.transactions.atCommit = true }

// batchTarget is a Target of any type.
type batchTarget interface {
	Committed(ctx context.Context, b Batch) (bool, error)
}

// recordTarget is a typedTarget of any type.
type recordTarget interface {
	connect(s *operator.Setup) (batchTarget, error)
	write(ctx context.Context, b Batch, r *batchReader) error
}

// typedTarget opens a Target, and decodes batches for it.
type typedTarget[T any] struct {
	open   func(s *operator.Setup) (Target[T], error)
	codec  codec.Codec[T]
	target Target[T]
}

func (t *typedTarget[T]) connect(s *operator.Setup) (_ batchTarget, err error) {
	t.target, err = t.open(s)
	return t.target, err
}

func (t *typedTarget[T]) write(ctx context.Context, b Batch, r *batchReader) error {
	return t.target.Write(ctx, b, func(yield func(T, error) bool) {
		r.broken = r.eachFile(func(file []byte) (bool, error) {
			return eachRecord(file, t.codec, r.core.lose, func(v T) bool {
				r.given++
				return yield(v, nil)
			})
		})
		if r.broken != nil {
			yield(*new(T), r.broken)
		}
	})
}
