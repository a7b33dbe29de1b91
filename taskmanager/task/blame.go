package task

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

// blame returns what the subtask was processing when it failed with f. It returns nil if the
// program is not at fault, because the JobManager would then look for a poison record in vain.
func (t *Task) blame(f *Failure) *metapb.FailedRecord {
	err := f.Err
	if t.phase == initializing || errors.Is(err, operator.ErrAway) || errors.Is(err, statebackend.ErrCorrupt) {
		return nil
	}
	if d := (*operator.DecodeError)(nil); t.activity == inPoll && errors.As(err, &d) {
		trace := poison.TraceOf(t.shownRecord(f.UID, d.Position, d.Raw))
		return poison.Work{UID: f.UID, Trace: trace}.Record(metapb.FailedRecord_KIND_DECODE, f.Subtask)
	}
	w, kind := t.lastWork(f.Key), metapb.FailedRecord_KIND_ERROR
	op, first := t.rt.Err()
	switch p := (*panicError)(nil); {
	case first != nil && !errors.Is(err, first): // w is that of the first error
		w.UID = t.uidOf(op)
	case errors.As(err, &p):
		if strings.HasPrefix(fmt.Sprint(p.value), "weir: BUG") {
			return nil
		}
		kind, w.UID, w.Trace = metapb.FailedRecord_KIND_PANIC, f.UID, cmp.Or(w.written, w.Trace, "no record was being processed")
	case isOfRecord(err):
		w.UID, w.Trace = f.UID, cmp.Or(w.written, w.Trace)
	default:
		w.UID = f.UID
	}
	if w.Trace == "" || t.activity == inPoll && kind == metapb.FailedRecord_KIND_ERROR { // a failed read is not about a record
		return nil
	}
	r := w.Record(kind, f.Subtask)
	if c := t.careful; c != nil {
		c.testify(r)
		r.Timer = c.restoredTimer(w, r, isOfRecord(err))
	}
	return r
}

// isOfRecord reports whether a sink has refused one record, or state its key or a value. Sinks mark
// all errors of their formats that way, also those of a schema registry.
func isOfRecord(err error) bool {
	return poison.IsOfRecord(err) && !errors.As(err, new(registryRefusal)) ||
		errors.Is(err, statebackend.ErrKeyTooLong) || errors.Is(err, layout.ErrUnencodable)
}

// hang returns what a cancelled subtask was processing, if that had taken long before the cancel
// ended it. A function that ignores the cancel is found by the TaskManager.
func (t *Task) hang() *metapb.FailedRecord {
	if t.activity == "" || t.phase == initializing || t.o.HangAfter <= 0 || t.o.Now().Sub(t.rt.Turn) < t.o.HangAfter {
		return nil
	}
	w := t.lastWork(t.currentKey())
	if w.UID == "" {
		op, err := t.rt.Err()
		if err == nil {
			op = t.rt.Operator
		}
		w.UID = t.uidOf(op)
	}
	return w.Record(metapb.FailedRecord_KIND_HANG, t.o.Subtask.Index)
}

// uidOf returns the uid of an operator of the chain, or that of the head for operator.NoOperator.
func (t *Task) uidOf(op int32) string {
	if op < 0 || int(op) >= len(t.chain) {
		return t.UID()
	}
	return t.chain[op].plan.Uid
}

// lastWork returns the work that was interrupted. key is the result of currentKey.
func (t *Task) lastWork(key string) work {
	if c := t.careful; c != nil {
		return *cmp.Or(c.first, &c.now)
	}
	key, _, _ = strings.CutLast(strings.TrimPrefix(key, "key "), " (key group ")
	return work{Work: poison.Work{Key: t.o.Redact(key), Trace: t.activity}}
}
