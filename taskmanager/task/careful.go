package task

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/taskmanager/exchange"
)

// Reasons why a failure can't be traced to one source record.
const (
	notCareful   = "the job was not replaying carefully"
	inOpen       = "the operator was starting"
	inPoll       = "the source was reading"
	inTimer      = "a timer or a window was firing"
	inWatermark  = "a watermark was passing"
	inBacklog    = "a join was joining an earlier change with its partners"
	inAsync      = "it is the result of an asynchronous call"
	inFlush      = "the operator was flushing"
	inPrepare    = "the operator was preparing a checkpoint"
	inCommit     = "the operator was committing a checkpoint"
	inEnd        = "the input had ended"
	noPositions  = "its source does not tell the positions of single records"
	inFlight     = "the record was in flight in the restored checkpoint"
	combined     = "it was in flight in the restored checkpoint, and may be the aggregate of several records"
	untracked    = "the record comes from a subtask that does not replay carefully"
	joined       = "a join combines it with other records"
	mayBeEarlier = "operator %q keeps records, and may have emitted an earlier one"
	buffered     = "the sink buffers records, and may have been writing an earlier one"
)

// careful is the state of a subtask during a careful replay. The subtask then processes one record
// in each turn, and knows its trace (see package poison).
//
// Operators call each other directly, so they are linked with a hook before and after each
// receiver. The hooks note the operator that runs, and pass the trace to the outputs. At the end of
// the replay the operators are linked again without them.
type careful struct {
	t     *Task
	notes *poison.Notes // nil if there is no file
	now   work
	// first is the work during which the attempt has failed or was cancelled. The loop may do more
	// before it notices that.
	first  *work
	relink []func()
	turns  *turnTaker // nil unless the replay is exclusive
	trials trials
	// touched has the earliest event time of the records of each key, by the hash of its text. It is nil
	// if the subtask has no timers.
	touched map[uint64]int64
}

// work is what the subtask is processing.
type work struct {
	poison.Work
	// written is the trace of the record that a buffering sink of Weir is writing. These sinks run
	// code of the program only for the present record, so a panic is caused by it, and so is an error
	// that poison.OfRecord has marked.
	written    string
	got        any     // the record that the running operator has received
	hasEarlier bool    // the operator may emit earlier records; see earlierrecords.go
	timer      *firing // nil unless the callback of a timer runs
}

// beginCareful starts the careful replay if the attempt is to have one. It is called before the
// chain is linked.
func (t *Task) beginCareful() {
	if !t.o.Replay.GetCareful() {
		return
	}
	c := &careful{t: t}
	if t.o.Replay.Exclusive && t.o.Turns != nil {
		c.turns = &turnTaker{Turns: t.o.Turns}
	}
	if t.o.NotesDir != "" {
		var err error
		if c.notes, err = poison.CreateNotes(t.o.NotesDir, int(t.o.Subtask.Vertex), t.o.Subtask.Index); err != nil {
			t.rt.Log.Warn("a record that ends the process or hangs will not be found", "error", err)
		}
	}
	t.careful, t.rt.Careful, t.rt.Tracer = c, true, c
}

// endCareful returns the subtask to its normal speed.
func (t *Task) endCareful() {
	c := t.careful
	if c == nil {
		return
	}
	for _, o := range t.outputs {
		o.Flush()
		o.Trace("")
	}
	if t.interrupted() { // the report needs c
		return
	}
	c.closeNotes()
	t.careful, t.rt.Careful, t.rt.Tracer = nil, false, nil
	for _, f := range c.relink {
		f()
	}
}

func (c *careful) closeNotes() {
	if err := c.notes.Close(); err != nil {
		c.t.rt.Log.Warn("delete the notes of the careful replay", "error", err)
	}
	c.notes = nil
}

// interrupted reports whether the attempt has failed or was cancelled.
func (t *Task) interrupted() bool { return t.canceled.Load() || t.failed() != nil }

// doing notes that code of operator op runs from now on, for a reason other than one record. The
// reason is "" if no code of the program runs.
func (t *Task) doing(op int32, reason string) {
	t.monitor.begins(callOf(reason))
	if !t.interrupted() {
		t.activity = reason
	}
	if c := t.careful; c != nil {
		c.passed()
		c.set(work{Work: poison.Work{UID: t.chain[op].plan.Uid, Trace: reason}})
	}
}

func (c *careful) set(w work) {
	if c.first == nil && c.t.interrupted() {
		c.first = new(c.now)
	}
	c.now = w
	c.notes.Set(w.Work)
}

// begin notes that a record enters the chain at operator in. The caller calls doing afterwards.
func (c *careful) begin(in *instance, value any, trace string) {
	c.t.doing(in.number, notCareful)
	c.set(work{Work: poison.Work{UID: in.plan.Uid, Trace: trace}}) // MarshalJSON is code of the program
	w := c.now
	w.Value = describe(value, c.t.o.Redact)
	c.enter(w, in, value)
}

// enter notes that operator in receives v during w.
func (c *careful) enter(w work, in *instance, v any) {
	w.UID, w.got, w.hasEarlier = in.plan.Uid, v, in.mayHaveEarlier()
	c.receives(in, w.Trace)
	switch {
	case in.async != nil:
		c.notes.SetCalls(w.UID)
	case !poison.Traced(w.Trace):
	case in.joins:
		w.Trace = joined
	case in.buffers():
		if in.ofWeir {
			w.written = w.Trace
		}
		w.Trace = buffered
	}
	c.set(w)
}

// around returns receiver with hooks before and after it. It is either that of the chained operator
// to, or that of out.
func (c *careful) around(receiver any, to *instance, out exchange.Output) []any {
	var before work
	enter := func(v any) {
		before = c.now
		w := c.now
		if poison.Traced(w.Trace) {
			w.Trace = w.traceOf(v)
		}
		if to != nil {
			c.enter(w, to, v)
			return
		}
		if poison.Traced(w.Trace) {
			c.set(w)
			exchange.TryEncoding(out, v)
			c.set(before)
		}
		if out.Trace(cmp.Or(w.Trace, inFlush)) {
			out.Flush()
		}
	}
	if to == nil {
		return []any{enter, receiver}
	}
	return []any{enter, receiver, func(any) { c.set(before) }}
}

// Key implements operator.Tracer.
func (c *careful) Key(text string) {
	w := c.now
	w.Key = c.t.o.Redact(text)
	c.touch(w)
	c.set(w)
}

// Untrace implements operator.Tracer.
func (c *careful) Untrace(reason string) (resume func()) {
	before := c.now
	if w := before; poison.Traced(w.Trace) || w.Trace == "" {
		w.Trace = reason
		c.set(w)
	}
	return func() { c.set(before) }
}

// describe returns the beginning of v as JSON, without secrets.
func describe(v any, redact func(string) string) (text string) {
	defer func() { _ = recover() }() // a method of v that panics must not hide the real failure
	b, err := json.Marshal(v)
	if err != nil && !strings.Contains(err.Error(), "cycle") { // such as for NaN; fmt would follow a cycle
		b, _ = json.Marshal(fmt.Sprintf("%+v", v))
	}
	text = redact(string(b))
	return text[:min(len(text), poison.MaxContent)]
}

// isOfWeir reports whether the type of x belongs to one of Weir's connectors.
func isOfWeir(x any) bool {
	return strings.HasPrefix(methodsOf(reflect.ValueOf(x)), "github.com/weirstream/weir/connectors/")
}

// buffers reports whether the operator is a sink whose Write may write earlier records. Such a sink
// needs a hook to write the rest before a checkpoint.
func (in *instance) buffers() bool {
	return in.plan.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK &&
		len(in.prepare)+len(in.snapshot)+len(in.flush)+len(in.commit)+len(in.end) > 0
}

// runOne passes the next record of b to operator in.
func (c *careful) runOne(in *instance, consumer exchange.Consumer, b *openBatch) (next int) {
	if c.t.interrupted() {
		return b.at
	}
	one, value, trace := consumer.Pick(b.Batch, b.at)
	c.begin(in, value, c.traceOfNext(b, trace))
	consumer.Run(one, 0)
	c.t.doing(0, "")
	return b.at + 1
}
