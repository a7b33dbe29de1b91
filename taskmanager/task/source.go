package task

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/exchange"
	"github.com/weirstream/weir/taskmanager/sourcecore"
)

// FromReader makes the operator the reader of source s. If the plan has an enumerator for it, the splits come from
// there.
func FromReader[T any](l *Linker, s operator.Source[T]) error {
	t := l.t
	if l.in.number != 0 {
		return fmt.Errorf("source %q is not the head of its chain", l.UID())
	}
	c := l.sourceContext()
	filter := newSkipFilter(t, c)
	uses := t.usesOf(l.in.index)
	r, can, err := connector.NewReader(s, c, uses)
	if err != nil {
		return fmt.Errorf("make reader: %w", err)
	}
	h := &typedBatch[T]{t: t, r: r, skipFilter: filter, buffer: make([]T, 0, stream.MaxBatch)}
	head := &readerHead{t: t, r: r, can: can, batch: h, skipFilter: filter, load: loadOf(uses, can.Loaded)}
	if err := head.link(l); err != nil {
		return err
	}
	Next(l, func(out *operator.Collector[T], next []operator.Receiver[T]) {
		h.out, h.all = out, nil
		if len(next) == 1 {
			h.all = exchange.AsAllReceiver(next[0])
		}
	})
	if t.careful != nil {
		t.careful.relink = append(t.careful.relink, filter.install)
	}
	return nil
}

// batchesInTarget is the number of batches in which a source reads the records of the debloat target.
const batchesInTarget = 4

// readerHead emits the records of a source reader. It polls a batch, and emits it record by record. Barriers are
// handled between batches. Task.reader decides when it polls.
type readerHead struct {
	t      *Task
	r      connector.UntypedReader
	can    *connector.Reader
	load   sourcecore.Load
	splits *operator.OperatorList[[]byte]

	skipFilter *skipFilter

	batch readerBatch
	needs int // the least size of the next batch; see noteNeed

	grouped  bool        // an assigned split has become several, which the reader does not tell apart; see addSplits
	notified atomic.Bool // set by the reader's own goroutines
}

// link makes h the head of its subtask.
func (h *readerHead) link(l *Linker) error {
	t, can := h.t, h.can
	t.warnOfConnector("source", l.UID(), can.Warnings)
	if err := t.linkCommits(l.in, can); err != nil {
		return err
	}
	if in := t.o.Program.Instrument; in != nil {
		in.SetSource(l.UID(), can.Ends, can.ReadOnly)
	}
	h.splits = l.Setup(operator.KeyInfo{}).Splits()
	t.fullBatches = can.Batches != connector.BatchesSmall
	h.skipFilter.polled = h.batch.size
	t.head = h
	t.shell = h
	l.in.register(connector.Hooks{Preparer: can.Preparer, Committer: can.Committer})
	if len(t.vertex.Inputs) > 0 {
		In[operator.Assignment](l, assignments{t})
	}
	return nil
}

func (h *readerHead) open() (err error) {
	if h.t.returnsSplits() && len(h.t.vertex.Inputs) > 0 {
		h.splits.Set(nil)
	}
	if err := h.r.Start(h.splits.Get(), h.notify); err != nil {
		return fmt.Errorf("start reader: %w", unreadable(err))
	}
	if h.t.affinities != nil && len(h.splits.Get()) > 0 {
		h.t.affinities.restored, err = h.restoredIDs()
	}
	return err
}

// notify is called from any goroutine.
func (h *readerHead) notify() {
	h.notified.Store(true)
	h.t.wakeUp()
}

func (h *readerHead) step() (bool, time.Duration, error) {
	t := h.t
	if h.batch.emitting() {
		h.batch.push(false)
		return true, 0, nil
	}
	if stepped, err := h.stepEvents(); stepped || err != nil {
		return stepped, 0, err
	}
	if t.phase != running {
		return false, 0, nil
	}
	if err := h.turn(); err != nil {
		return false, 0, err
	}
	reason, wait := t.reader.MayPoll(t.rt.Turn, sourcecore.Conditions{Stopped: t.stopped(), Ahead: t.time.ahead})
	switch reason {
	case sourcecore.Ready:
	case sourcecore.Ended:
		t.phase.to(ending)
		return true, 0, nil
	case sourcecore.Ahead: // the next turn waits, as any subtask does
		return true, 0, nil
	default:
		return false, wait, nil
	}
	if in := t.o.Program.Instrument; in != nil {
		return h.pollPaced(in)
	}
	return h.poll(h.batchSize())
}

// poll reads a batch with room for size records, and begins to emit it.
func (h *readerHead) poll(size int) (bool, time.Duration, error) {
	t := h.t
	t.rt.Operator = 0
	h.batch.reset()
	if t.careful != nil {
		if t.interrupted() {
			return false, 0, nil
		}
		size = 1
		h.skipFilter.beginPoll()
	}
	t.doing(0, inPoll)
	p, err := h.batch.poll(size)
	if err := t.failed(); err != nil { // a skipped record could not be stored
		return false, 0, err
	}
	if err != nil {
		return false, 0, fmt.Errorf("read: %w", unreadable(err))
	}
	if t.careful != nil {
		h.skipFilter.assign()
	}
	n := h.batch.size()
	if n > 0 && h.can.Repeatable != nil && !h.can.Repeatable() {
		h.can.Repeatable = nil // one check is enough
		if err := t.checkUnrepeatable(); err != nil {
			return false, 0, err
		}
	}
	t.meter.own.in += uint64(n)
	// A reader may count on room for a page of its own size. One that fills the largest batch goes by the capacity.
	if n == stream.MaxBatch && h.can.Batches == connector.BatchesUndeclared {
		t.fullBatches = false
	}
	h.noteNeed(p.Status, n, size)
	if h.can.ActiveSplits != nil {
		t.rt.Split = p.Split
	}
	if p.Status < operator.PollMore || p.Status > operator.PollEnd {
		return false, 0, operator.Fatal(fmt.Errorf("read: the reader returned unknown status %d", p.Status))
	}
	h.batch.push(false)
	if err := t.failed(); err != nil {
		return false, 0, err
	}
	if err := t.stepCore(sourcecore.Event{Kind: sourcecore.Polled, Poll: p, Records: n}); err != nil {
		return false, 0, err
	}
	if state, _, _ := t.reader.Input(); n == 0 && state == sourcecore.AwaitingSplits {
		return false, 0, h.turn() // the reader may have finished a phase
	}
	return true, 0, nil // also without records: the next turn computes the wait, or ends the input
}

// batchSize returns the capacity of the next batch. It follows the throughput, because a barrier waits for the
// rest of a batch, or pushes it into full channels.
func (h *readerHead) batchSize() int {
	if h.t.fullBatches {
		return stream.MaxBatch
	}
	return min(stream.MaxBatch, max(1, h.needs, h.t.throughput.Records()/batchesInTarget))
}

// noteNeed enlarges the next batch if the size may be what holds the reader back, rather than the job: the reader
// pauses after each batch, or it needs room for several records. It has returned n records of size.
func (h *readerHead) noteNeed(status operator.PollStatus, n, size int) {
	switch {
	case status == operator.PollWait && n >= size, status == operator.PollMore && n == 0:
		h.needs = 2 * size
	case status == operator.PollMore:
		h.needs = 0
	}
}

// unreadable marks err as fatal if the input does not exist or may not be read: a restart would not help.
func unreadable(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return operator.Fatal(err)
	}
	return err
}

// readerBatch is the part of a readerHead that depends on the type of the records.
type readerBatch interface {
	// reset empties the batch.
	reset()
	// poll lets the reader fill the batch, which has room for size records.
	poll(size int) (operator.Polled, error)
	// size returns the number of records that the reader has added.
	size() int
	// emitting reports whether push has records left.
	emitting() bool
	push(all bool)
}

// typedBatch implements readerBatch.
type typedBatch[T any] struct {
	t          *Task
	r          operator.Reader[T]
	out        *operator.Collector[T]
	all        exchange.AllReceiver[T] // the receiver of out, if it is one
	skipFilter *skipFilter

	b      stream.Batch[T]
	buffer []T // of b.Values, whose capacity is the size of the batch
	at     int // next record of b
}

func (h *typedBatch[T]) reset() {
	h.b.Reset()
	h.at = 0
}

func (h *typedBatch[T]) poll(size int) (operator.Polled, error) {
	h.b.Values = h.buffer[:0:size]
	return h.r.Poll(&h.b)
}

func (h *typedBatch[T]) size() int { return len(h.b.Values) }

func (h *typedBatch[T]) emitting() bool { return h.at < len(h.b.Values) }

// push emits the records of the batch. It stops when Attention is raised, unless all is set.
func (h *typedBatch[T]) push(all bool) {
	rt := h.t.rt
	timed := len(h.b.Times) == len(h.b.Values) && len(h.b.Times) > 0
	rt.Operator, rt.Time = 0, operator.NoTime
	if h.t.careful != nil {
		h.pushCarefully(timed, all)
		return
	}
	h.t.doing(0, notCareful)
	if h.all != nil && !timed && !all {
		h.at += h.all.ReceiveAll(h.b.Values[h.at:])
		return
	}
	for h.at < len(h.b.Values) {
		if timed {
			rt.Time = h.b.Times[h.at]
		}
		v := h.b.Values[h.at]
		h.at++ // before Emit, so that position names the record after a panic
		h.out.Emit(v)
		if rt.Attention.Load() {
			if !all {
				return
			}
			h.t.monitor.begins(callWrite) // a slow sink is not a blocked one
		}
	}
}

// pushCarefully emits one record of the batch, or all. There are several if the reader has ignored
// the capacity, or has made them of one source record.
func (h *typedBatch[T]) pushCarefully(timed, all bool) {
	t := h.t
	for more := true; more && h.at < len(h.b.Values) && !t.interrupted(); more = all {
		if timed {
			t.rt.Time = h.b.Times[h.at]
		}
		v := h.b.Values[h.at]
		t.careful.begin(t.chain[0], v, h.skipFilter.traces[h.at])
		h.at++
		h.out.Emit(v)
	}
	t.doing(0, "")
}

func (h *readerHead) finishBatch() { h.batch.push(true) }

// activeSplits implements head. A reader that is no operator.SplitReader counts as one split, which waits if the
// reader does not know when it will have more records. If such a reader has several splits that are known to end, a
// further split without records holds event time back until they have.
func (h *readerHead) activeSplits(dst []operator.ActiveSplit) []operator.ActiveSplit {
	emitting := h.batch.emitting()
	state, quiet, splits := h.t.reader.Input()
	reading := state != sourcecore.Ended && (state != sourcecore.AwaitingSplits || h.notified.Load())
	switch {
	case h.can.ActiveSplits != nil && state != sourcecore.Ended:
		dst = h.can.ActiveSplits(dst)
	case h.can.ActiveSplits == nil && (emitting || reading):
		dst = append(dst, operator.ActiveSplit{Waiting: quiet})
		if splits > 1 && h.can.SplitsEnd || h.grouped {
			dst = append(dst, operator.ActiveSplit{ID: 1})
		}
	}
	if emitting { // the reader is past this batch, and may have finished its split
		own := operator.ActiveSplit{ID: h.t.rt.Split}
		dst = append(slices.DeleteFunc(dst, func(s operator.ActiveSplit) bool { return s.ID == own.ID }), own)
	}
	return dst
}

// pausesSplits implements head.
func (h *readerHead) pausesSplits() bool { return h.can.PauseSplits != nil }

// pauseSplits implements head.
func (h *readerHead) pauseSplits(ids []int32) {
	h.can.PauseSplits(ids)
	h.t.rt.Fail(h.t.stepCore(sourcecore.Event{Kind: sourcecore.SplitsPaused}))
	h.t.wakeUp() // the loop may be about to sleep
}

// splitName implements head.
func (h *readerHead) splitName(id int32) string {
	switch {
	case h.can.SplitName != nil:
		return h.can.SplitName(id)
	case id == 0:
		return h.position()
	}
	return strconv.Itoa(int(id))
}

func (h *readerHead) snapshot() error {
	s, err := h.r.Snapshot(nil)
	if err != nil {
		return fmt.Errorf("position of the reader: %w", err)
	}
	h.splits.Set(s)
	if a := h.t.affinities; a != nil {
		a.stored = h.splitIDs(len(s))
	}
	return nil
}

func (h *readerHead) position() string { return h.r.Position() }

func (h *readerHead) close() error { return h.r.Close() }
