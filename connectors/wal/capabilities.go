package wal

import (
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// The optional methods that the runtime looks for.
var (
	_ connector.TargetChecker    = (*writer[int])(nil)
	_ operator.TransactionWriter = (*transactionWriter[int])(nil)

	_ operator.Opener    = (*writer[int])(nil)
	_ operator.Preparer  = (*writer[int])(nil)
	_ operator.Committer = (*writer[int])(nil)
	_ operator.Ender     = (*writer[int])(nil)
	_ operator.Closer    = (*writer[int])(nil)
)

// lifecycle is a core or a transactionCore.
type lifecycle interface {
	connector.TargetChecker
	operator.Opener
	operator.Preparer
	operator.Committer
	operator.Ender
	operator.Closer
	Restored() (accepted, waiting []Batch)
	Gone(Batch) (bool, error)
}

// hooks gives a writer the methods of lifecycle. If the writer embedded its core, the compiler would
// generate two wrappers of each of the core's methods for each type of records.
type hooks struct{ to lifecycle }

// Open implements operator.Opener.
func (h *hooks) Open() error { return h.to.Open() }

// Prepare implements operator.Preparer.
func (h *hooks) Prepare(id stream.CheckpointID) error { return h.to.Prepare(id) }

// Commit implements operator.Committer.
func (h *hooks) Commit(id stream.CheckpointID) error { return h.to.Commit(id) }

// EndOfInput implements operator.Ender.
func (h *hooks) EndOfInput() error { return h.to.EndOfInput() }

// Close implements operator.Closer.
func (h *hooks) Close() error { return h.to.Close() }

// CheckTarget implements connector.TargetChecker.
func (h *hooks) CheckTarget() (lacks string, err error) { return h.to.CheckTarget() }

// Restored implements lifecycle.
func (h *hooks) Restored() (accepted, waiting []Batch) { return h.to.Restored() }

// Gone implements lifecycle.
func (h *hooks) Gone(b Batch) (bool, error) { return h.to.Gone(b) }
