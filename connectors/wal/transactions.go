package wal

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/internal/connector"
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
	Inline  []byte // the records after those of Files, in the layout of a file
}

// transactionCore is the core with the option WholeTransactions.
type transactionCore struct {
	*core
	unfinished *operator.OperatorList[unfinished]
	atCommit   bool
}

func newTransactionCore(w *core) *transactionCore {
	return &transactionCore{core: w, unfinished: w.setup.UnionList[unfinished]("unfinished").MarkResults(nil)}
}

// Open implements operator.Opener. It continues the unfinished batch.
func (w *transactionCore) Open() error {
	rt := w.setup.Runtime()
	if rt.Parallelism != 1 {
		return operator.Fatal(fmt.Errorf("sink %q writes whole transactions, so it can't have %d subtasks", w.setup.UID(), rt.Parallelism))
	}
	if rt.Drill && rt.OnCopy { // see core.Open
		w.unfinished.Set(nil)
	}
	if err := w.core.Open(); err != nil {
		return err
	}
	for _, u := range w.unfinished.Get() {
		if err := w.resume(u); err != nil {
			return fmt.Errorf("continue the unfinished batch of sink %q: %w", w.setup.UID(), err)
		}
	}
	return nil
}

// resume adds the records of u to the present batch.
func (w *transactionCore) resume(u unfinished) error {
	w.records += u.Records
	for _, name := range u.Files {
		own, err := w.adopt(name)
		if err != nil {
			return err
		}
		w.files = append(w.files, own)
	}
	if len(u.Inline) > 0 {
		// They get their own file, because the next records may have another schema.
		w.going = w.owned.Put(u.Inline)
	}
	return w.settle()
}

// adopt keeps a restored file, and returns its name in this job. The file of another job's snapshot is
// copied, because that snapshot may be deleted after this job's first checkpoint.
func (w *transactionCore) adopt(name string) (string, error) {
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

// Prepare implements operator.Preparer.
func (w *transactionCore) Prepare(id stream.CheckpointID) error {
	w.unfinished.Set(nil)
	if w.atCommit {
		w.atCommit = false
		return w.core.Prepare(id)
	}
	if err := w.persist(id); err != nil || w.records == 0 {
		return err
	}
	w.unfinished.Append(unfinished{w.records, w.files, bytes.Clone(w.buffer)})
	if uid := w.setup.UID(); w.ended {
		w.setup.Runtime().Warn(uid, fmt.Sprintf("the input of sink %q has ended before its tables were loaded, so %d changes are not published; "+
			"they stay in the last snapshot", uid, w.records))
	}
	return nil
}

// Commit implements operator.Committer. It also handles connector.ErrPostponed.
func (w *transactionCore) Commit(id stream.CheckpointID) error {
	err := w.core.Commit(id)
	if !errors.Is(err, connector.ErrPostponed) {
		return err
	}
	for _, p := range slices.Backward(w.pending.Get()) {
		if err := w.prepend(p); err != nil {
			return fmt.Errorf("postpone batch %s: %w", p.ID, err)
		}
	}
	w.pending.Set(nil)
	return w.tidy(id)
}

// prepend puts the records of p before those of the present batch. Snapshots so far still have p, which
// is safe: the present batch is written only after a later checkpoint has completed.
func (w *transactionCore) prepend(p promise) error {
	var files []string
	for _, name := range p.Files {
		var err error
		switch {
		case name != inlineName:
			name, err = w.adopt(name)
		case len(w.files) == 0 && w.going == nil && bytes.HasPrefix(p.Inline, w.head):
			// A batch may be postponed at each checkpoint, and must not get another file each time.
			w.buffer = slices.Concat(p.Inline, bytes.TrimPrefix(w.buffer, w.head))
			continue
		default:
			name, err = w.owned.Put(p.Inline).Wait()
		}
		if err != nil {
			return err
		}
		files = append(files, name)
	}
	w.files = append(files, w.files...)
	w.records += p.Records
	return nil
}
