package wal

import (
	"errors"
	"fmt"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// WholeTransactions ends batches only at commits of the source, so that the Target goes from one
// committed state to another. A batch may then span many checkpoints, and the first has the whole load
// of the tables. operator.Writer says what such a sink requires of its job.
func WholeTransactions() Option { return optionFunc(func(c *config) { c.transactions = true }) }

// unfinished is a batch that has not reached a commit of the source. The state "unfinished" has at
// most one.
//
// NB: persisted; fields may be added.
type unfinished struct {
	Records uint64
	Files   []string
}

// transactionWriter is the writer with the option WholeTransactions.
type transactionWriter[T any] struct {
	*writer[T]
	unfinished *operator.OperatorList[unfinished]
	atCommit   bool
}

func newTransactionWriter[T any](w *writer[T]) *transactionWriter[T] {
	return &transactionWriter[T]{writer: w, unfinished: w.setup.UnionList[unfinished]("unfinished").MarkResults(nil)}
}

// Open implements operator.Opener. It continues the unfinished batch.
func (w *transactionWriter[T]) Open() error {
	rt := w.setup.Runtime()
	if rt.Parallelism != 1 {
		return operator.Fatal(fmt.Errorf("sink %q writes whole transactions, so it can't have %d subtasks", w.setup.UID(), rt.Parallelism))
	}
	if rt.Drill && rt.OnCopy { // see writer.Open
		w.unfinished.Set(nil)
	}
	for _, u := range w.unfinished.Get() {
		w.records += u.Records
		w.files = append(w.files, u.Files...)
	}
	if err := w.writer.Open(); err != nil {
		return err
	}
	for i, name := range w.files {
		own, err := w.adopt(name)
		if err != nil {
			return fmt.Errorf("continue the unfinished batch of sink %q: %w", w.setup.UID(), err)
		}
		w.files[i] = own
	}
	return nil
}

// adopt keeps a restored file, and returns its name in this job. The file of another job's snapshot is
// copied, because that snapshot may be deleted after this job's first checkpoint.
func (w *transactionWriter[T]) adopt(name string) (string, error) {
	w.owned.Keep(name)
	if !w.owned.Foreign(name) {
		return name, nil
	}
	file, err := w.owned.Get(name)
	if errors.Is(err, operator.ErrNotOwned) {
		return "", operator.Fatal(err)
	}
	if err != nil {
		return "", err
	}
	w.owned.Forget(name)
	return w.owned.Put(file).Wait()
}

// MarkSourceCommit makes the next Prepare end the batch; see operator.Writer.
func (w *transactionWriter[T]) MarkSourceCommit() { w.atCommit = true }

// Prepare implements operator.Preparer.
func (w *transactionWriter[T]) Prepare(id stream.CheckpointID) error {
	w.unfinished.Set(nil)
	if w.atCommit {
		w.atCommit = false
		return w.writer.Prepare(id)
	}
	if err := w.persist(id); err != nil || w.records == 0 {
		return err
	}
	w.unfinished.Append(unfinished{w.records, w.files})
	if uid := w.setup.UID(); w.ended {
		w.setup.Runtime().Warn(uid, fmt.Sprintf("the input of sink %q has ended before its tables were loaded, so %d changes are not published; "+
			"they stay in the last snapshot", uid, w.records))
	}
	return nil
}
