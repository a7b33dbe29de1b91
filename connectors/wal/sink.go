package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/advice"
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
// file. The default is 4 MiB.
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
	c, err := codec.In[T](setup.Types())
	if err != nil {
		return nil, fmt.Errorf("write ahead: %w", err)
	}
	w := &writer[T]{
		sink: s, setup: setup, codec: c, owned: setup.Owned(), pending: setup.UnionList[promise]("pending"),
		taken: setup.UnionList[taken]("taken").MarkBookkeeping(),
	}
	w.pending.MarkResults(func(p promise) stream.CheckpointID { return stream.CheckpointID(p.Checkpoint) })
	w.head = len(beginFile(nil, c.Schema()))
	if s.config.transactions {
		return connector.NoteWriter(setup, newTransactionWriter(w)), nil
	}
	return connector.NoteWriter(setup, w), nil
}

// promise is a batch that must be written to the target. It is an element of the sink's state
// "pending".
//
// NB: persisted; fields may be added.
type promise struct {
	ID         string
	Checkpoint uint64
	Subtask    int32
	Records    uint64
	Files      []string
	Job        string
	Operator   string
}

// taken is the last batch that the target has accepted for a job, a sink and a subtask number. The
// files of accepted batches are deleted, so if the target loses one, the sink can only detect that.
//
// NB: persisted; fields may be added.
type taken struct {
	Job        string
	Operator   string
	Subtask    int32
	Checkpoint uint64
}

func (t taken) of(p promise) bool {
	return t.Job == p.Job && t.Operator == p.Operator && t.Subtask == p.Subtask
}

// writer is the sink in one subtask. Records take this way:
//
//	buffer → (full) → file on its way → files → (Prepare) → pending → (Commit) → target
type writer[T any] struct {
	sink    *sink[T]
	setup   *operator.Setup
	codec   codec.Codec[T]
	owned   *operator.Owned
	pending *operator.OperatorList[promise]
	taken   *operator.OperatorList[taken]
	target  Target[T]

	head    int // length of a file without records
	buffer  []byte
	going   *operator.Upload // the running upload of a file, or nil
	files   []string         // durable files of the present batch
	records uint64           // number of records in the present batch

	ended    bool                // the input has ended
	prepared stream.CheckpointID // last checkpoint that was prepared
	done     []written           // written batches whose files still exist
}

// written has the files of batches that the target has accepted. They are deleted when a checkpoint
// has completed that was prepared after `after`, because no restore needs them any more.
type written struct {
	after stream.CheckpointID
	files []string
}

// Open implements operator.Opener.
func (w *writer[T]) Open() error {
	rt := w.setup.Runtime()
	if rt.Drill && rt.OnCopy { // the restored batches belong in the original job's target
		w.pending.Set(nil)
		w.taken.Set(nil)
	}
	// Each subtask gets the batches of all subtasks. All batches of one subtask number are kept by
	// the same subtask, so that they are written in order.
	other := func(subtask int32) bool { return int(subtask)%rt.Parallelism != rt.Subtask }
	w.pending.Set(slices.DeleteFunc(w.pending.Get(), func(p promise) bool { return other(p.Subtask) }))
	w.taken.Set(slices.DeleteFunc(w.taken.Get(), func(t taken) bool { return other(t.Subtask) }))
	for _, p := range w.pending.Get() {
		for _, f := range p.Files {
			w.owned.Keep(f)
		}
	}
	if w.setup.Subtask() == 0 {
		if err := w.owned.Sweep(); err != nil {
			return err
		}
	}
	return w.openTarget()
}

func (w *writer[T]) openTarget() (err error) {
	w.target, err = w.sink.open(w.setup)
	if err == nil && w.target == nil {
		err = errors.New("it is nil")
	}
	if err != nil {
		return fmt.Errorf("open the target of sink %q: %w", w.setup.UID(), err)
	}
	return nil
}

// Write implements operator.Writer.
func (w *writer[T]) Write(v T) error {
	if len(w.buffer) == 0 {
		w.buffer = beginFile(w.buffer, w.codec.Schema())
	}
	w.buffer = w.codec.Append(w.buffer, v)
	w.records++
	if len(w.buffer) < w.sink.config.fileSize {
		return nil
	}
	return w.send()
}

// send starts to write the buffer to a file.
func (w *writer[T]) send() error {
	if len(w.buffer) <= w.head {
		return nil
	}
	if err := w.settle(); err != nil {
		return err
	}
	w.going = w.owned.Put(w.buffer)
	w.buffer = nil // the upload uses the memory
	return nil
}

// settle waits for the running upload.
func (w *writer[T]) settle() error {
	if w.going == nil {
		return nil
	}
	name, err := w.going.Wait()
	w.going = nil
	if err != nil {
		return err
	}
	w.files = append(w.files, name)
	return nil
}

// EndOfInput implements operator.Ender.
func (w *writer[T]) EndOfInput() error {
	w.ended = true
	return nil
}

// persist makes the records of the present batch durable for checkpoint id.
func (w *writer[T]) persist(id stream.CheckpointID) error {
	w.prepared = id
	if err := w.send(); err != nil {
		return err
	}
	return w.settle()
}

// Prepare implements operator.Preparer. It makes the batch durable and puts it into the state.
func (w *writer[T]) Prepare(id stream.CheckpointID) error {
	if err := w.persist(id); err != nil || w.records == 0 {
		return err
	}
	rt := w.setup.Runtime()
	w.pending.Append(promise{
		ID:         fmt.Sprintf("%s-%s-%d-%d-%d", cmp.Or(runOf(rt), "0"), w.setup.UID(), rt.Incarnation, rt.Subtask, id),
		Checkpoint: uint64(id), Subtask: int32(rt.Subtask), Records: w.records, Files: w.files, Job: runOf(rt), Operator: w.setup.UID(),
	})
	w.files, w.records = nil, 0
	return nil
}

// runOf returns Batch.Job for the batches that an attempt prepares.
func runOf(rt *operator.Runtime) string { return cmp.Or(rt.RunID, rt.JobID) }

// Commit implements operator.Committer. It writes the batches of checkpoint id and earlier ones to
// the target, in order.
func (w *writer[T]) Commit(id stream.CheckpointID) error {
	var later, now []promise
	for _, p := range w.pending.Get() {
		if p.Checkpoint > uint64(id) {
			later = append(later, p)
		} else {
			now = append(now, p)
		}
	}
	slices.SortStableFunc(now, func(a, b promise) int { return cmp.Compare(a.Checkpoint, b.Checkpoint) })
	for i, p := range now {
		if err := w.commit(p, id); err != nil {
			w.pending.Set(append(now[i:], later...))
			return fmt.Errorf("write batch %s of %d results: %w", p.ID, p.Records, err)
		}
	}
	w.pending.Set(later)
	if err := w.verify(now); err != nil {
		return err
	}
	return w.tidy(id)
}

// verify asks the target whether it still has the last batch of each job, sink and subtask. It
// skips those of now, which were just written.
func (w *writer[T]) verify(now []promise) error {
	rt := w.setup.Runtime()
	v, verifies := w.target.(Verifier)
	_, remembers := w.target.(rememberer)
	own := func(t taken) bool {
		return t.Job == runOf(rt) && t.Operator == w.setup.UID() && int(t.Subtask) == rt.Subtask
	}
	var keep []taken
	for _, t := range w.taken.Get() {
		fresh := slices.ContainsFunc(now, t.of)
		if verifies && !fresh {
			last := Batch{Job: t.Job, Operator: t.Operator, Subtask: int(t.Subtask), Checkpoint: stream.CheckpointID(t.Checkpoint)}
			switch err := v.Verify(rt.Context, last); {
			case err == nil:
			case w.ended || operator.IsFatal(err):
				return fmt.Errorf("look for the results of checkpoint %d: %w", t.Checkpoint, err)
			default:
				rt.Log.Info("can't check now whether the target still has its results", "checkpoint", t.Checkpoint, "error", err)
				keep = append(keep, t)
				continue
			}
		}
		// Batches of earlier jobs, and of subtasks that no longer exist, have no successors.
		followed := slices.ContainsFunc(w.taken.Get(), func(u taken) bool { return own(u) && u.Checkpoint > t.Checkpoint })
		if fresh || own(t) || remembers && !followed {
			keep = append(keep, t)
		}
	}
	w.taken.Set(keep)
	return nil
}

// commit writes a batch to the target, unless the target has it. id is the newest completed
// checkpoint, which may contain the batch, too.
func (w *writer[T]) commit(p promise, id stream.CheckpointID) error {
	ctx := w.setup.Runtime().Context
	b := Batch{ID: p.ID, Job: p.Job, Operator: p.Operator, Subtask: int(p.Subtask), Checkpoint: stream.CheckpointID(p.Checkpoint), Records: p.Records}
	before := slices.IndexFunc(w.taken.Get(), func(t taken) bool { return t.of(p) })
	if before >= 0 {
		b.After = stream.CheckpointID(w.taken.Get()[before].Checkpoint)
	}
	known, err := w.target.Committed(ctx, b)
	if err != nil {
		return fmt.Errorf("ask whether the target has it: %w", err)
	}
	if !known {
		if err := w.write(ctx, b, p.Files); err != nil {
			return err
		}
	}
	if before >= 0 {
		w.taken.Set(slices.Delete(w.taken.Get(), before, before+1))
	}
	w.taken.Append(taken{p.Job, p.Operator, p.Subtask, p.Checkpoint})
	if mine := w.owned.Forget(p.Files...); len(mine) > 0 {
		w.done = append(w.done, written{max(w.prepared, id), mine})
	}
	return nil
}

// write passes the records of a batch to the target.
func (w *writer[T]) write(ctx context.Context, b Batch, files []string) error {
	var broken error
	var given uint64
	stopped := false
	err := w.target.Write(ctx, b, func(yield func(T, error) bool) {
		given, stopped = 0, false
		broken = w.read(files, func(v T) bool {
			given++
			stopped = !yield(v, nil)
			return !stopped
		})
		if broken != nil {
			yield(*new(T), broken)
		}
	})
	switch {
	case errors.Is(err, ErrWritten):
		return nil
	case errors.Is(broken, operator.ErrNotOwned):
		return operator.Fatal(fmt.Errorf("its results are gone, and the target does not have them: %w", broken))
	case err != nil && !operator.IsFatal(broken):
		return err
	case broken != nil:
		return broken
	case stopped || given != b.Records:
		return fmt.Errorf("the target has taken %d records", given)
	}
	return nil
}

// read calls f for each record in the files until f returns false.
func (w *writer[T]) read(files []string, f func(v T) bool) error {
	for _, name := range files {
		file, err := w.owned.Get(name)
		if err != nil {
			return err
		}
		if more, err := eachRecord(file, w.codec, w.lose, f); err != nil || !more {
			return err
		}
	}
	return nil
}

// lose decides whether results that a checkpoint holds may be written without some of their fields.
func (w *writer[T]) lose(fields []string) error {
	rt, what := w.setup.Runtime(), strings.Join(fields, ", ")
	if rt.AcceptLoss {
		rt.Warn(w.setup.UID(), "results of the previous program are written without "+what)
		return nil
	}
	return operator.Fatal(fmt.Errorf("results of the previous program have %s, which this program's type lacks; they stay in the snapshot. "+
		"Give a renamed field the tag `weir:\"was=OLD\"`. There is another way, but %v", what, advice.DropFields(rt.JobID)))
}

// tidy removes files that no restore needs after checkpoint id has completed.
func (w *writer[T]) tidy(id stream.CheckpointID) error {
	var names []string
	w.done = slices.DeleteFunc(w.done, func(d written) bool {
		if d.after >= id {
			return false
		}
		names = append(names, d.files...)
		return true
	})
	return w.owned.Remove(names...)
}

// Close implements operator.Closer.
func (w *writer[T]) Close() error {
	if w.going != nil {
		_, _ = w.going.Wait() // no checkpoint contains the file, so the next attempt removes it
		w.going = nil
	}
	if c, ok := w.target.(io.Closer); ok {
		return c.Close()
	}
	return nil
}
