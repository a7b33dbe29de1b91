package wal

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Batch describes the records that one subtask got between two checkpoints.
type Batch struct {
	ID string // unique over all jobs; consists of letters, digits, -, and _ and . from the uid

	// Origin of the batch. For each job, sink and subtask number there is at most one batch for a
	// checkpoint, and their batches are written in the order of the checkpoints. That also holds if
	// another subtask continues after a restore or with another parallelism.
	Job        string              // RunID of the job that wrote it; another one if this job was started from its savepoint
	Operator   string              // uid of the sink
	Subtask    int                 // number of the subtask that got the records
	Checkpoint stream.CheckpointID // the first checkpoint after the records

	Records uint64

	// After is the checkpoint of the previous batch of the same job, sink and subtask that the
	// target has accepted. 0 means that there is none, or that it is unknown. If the target has
	// only older batches, it has lost that one.
	After stream.CheckpointID
}

// Target is the system to which results are written. Each subtask has its own Target. If it is an
// io.Closer, it is closed at the end. The methods block the subtask, so they should return when ctx
// is done.
type Target[T any] interface {
	// Committed reports whether Write has succeeded for the batch, in this process or another. If
	// the target can't know that, it returns false; then batches may be written twice after a
	// failure.
	Committed(ctx context.Context, b Batch) (bool, error)
	// Write writes all records of the batch and records that it is written, or does neither. An
	// error fails the attempt, and the batch is written again. records can be iterated several
	// times. If a record can't be read, the iterator returns an error, which Write must return.
	Write(ctx context.Context, b Batch, records iter.Seq2[T, error]) error
}

// Verifier is a Target that can detect lost batches, such as a database that has failed over to a
// replica without the last commits.
type Verifier interface {
	// Verify checks that the target still has the batch last, the newest one that it has accepted
	// for a job, sink and subtask. It is called at each checkpoint without a new batch for them. If
	// the batch is lost, it returns an error marked by operator.Fatal. Any other error means that
	// the outcome is unknown: the next checkpoint asks again, and after the end of the input the
	// attempt fails.
	Verify(ctx context.Context, last Batch) error
}

// ErrWritten is returned by Write if the batch is already written: by an attempt that counts as
// lost, or by the same one if it did not get the response.
var ErrWritten = errors.New("the batch is written already")

// Option configures Sink.
type Option interface{ apply(*config) }

type config struct {
	fileSize     int
	transactions bool
}

type optionFunc func(*config)

func (f optionFunc) apply(c *config) { f(c) }

// fileSize is the default of FileSize. Making a file durable takes some milliseconds, so files
// should not be small; but up to twice this size is in memory.
const fileSize = 4 << 20

// FileSize sets how many bytes of results are collected in memory before they are written to a
// file. The default is 4 MiB. Up to 1/256 of this size waits in the checkpoint itself, without a file.
func FileSize(bytes int) Option { return optionFunc(func(c *config) { c.fileSize = max(1, bytes) }) }

// Sink returns a sink that writes records to a Target. open is called in each subtask and returns
// its Target. T needs a codec (package codec). Results are written to the Target when their
// checkpoint has completed.
func Sink[T any](open func(s *operator.Setup) (Target[T], error), opts ...Option) operator.Sink[T] {
	s := &sink[T]{open: open, config: config{fileSize: fileSize}}
	for _, o := range opts {
		o.apply(&s.config)
	}
	return s
}

type sink[T any] struct {
	open   func(s *operator.Setup) (Target[T], error)
	config config
}

// NewWriter implements operator.Sink.
func (s *sink[T]) NewWriter(setup *operator.Setup) (operator.Writer[T], error) {
	if s.open == nil {
		return nil, errors.New("write ahead: the function that opens the target is nil")
	}
	c, err := codec.ForRecords[T](setup.Types())
	if err != nil {
		return nil, fmt.Errorf("write ahead: %w", err)
	}
	w := writer[T]{codec: c, core: newCore(setup, s.config, c.Schema(), &typedTarget[T]{open: s.open, codec: c})}
	if s.config.transactions {
		t := newTransactionCore(w.core)
		w.hooks = hooks{t}
		return connector.NoteWriter(setup, &transactionWriter[T]{w, t}), nil
	}
	w.hooks = hooks{w.core}
	return connector.NoteWriter(setup, &w), nil
}
