package task

import "github.com/weirstream/weir/stream"

// This file runs the steps of a join of tables between its records.
//
// No barrier waits for these steps, because the snapshot has the rows that are left. But a barrier that
// passes them is not at a commit, and closes no phase. So the ack tells the coordinator, which pauses the
// sources until the join has caught up (coordinator/closing.go).

// Backlog has the work that the head has left of earlier records; see joining.Backlog.
type Backlog interface {
	// Pending reports whether any work is left.
	Pending() bool
	// Full reports whether the head can take no more records. When that begins, it raises Runtime.Attention.
	Full() bool
	// Step emits at most a batch of results.
	Step() error
	// ForwardInOrder forwards an event of event time after the results of the rows before it.
	ForwardInOrder(stream.Event)
}

// backlog is the state of a subtask whose head has a Backlog.
type backlog struct {
	Backlog
	// nextStepAt is the number of processed records at which the next step is due; 0: it is due now.
	nextStepAt uint64
	inputEnded bool // the phase expiring begins after the last step
}

// HasBacklog registers b for the operator, which is keyed. pass forwards an event that b has
// queued.
func (l *Linker) HasBacklog(b Backlog) (pass func(stream.Event)) {
	l.t.backlog.Backlog = b
	l.in.forwardInOrder = b.ForwardInOrder
	l.Lifecycle(b)
	pass, _ = l.Asynchronous()
	return pass
}

func (b *backlog) pending() bool { return b.Backlog != nil && b.Pending() }
func (b *backlog) full() bool    { return b.Backlog != nil && b.Full() }

// stepBacklog does one step, if it is due and there is room for its results. A batch of records comes between two
// steps, unless the input pauses, because an aligned barrier waits behind those records.
func (t *Task) stepBacklog() (progress bool) {
	b := &t.backlog
	if !b.pending() || t.stopped() || t.draining() || !t.outputRoom() {
		return false
	}
	if t.meter.own.in < b.nextStepAt && !b.Full() {
		return false
	}
	t.rt.Operator, t.atKey = 0, true
	t.doing(0, inBacklog)
	t.rt.Fail(b.Step())
	b.nextStepAt = t.meter.own.in + stream.MaxBatch
	if b.inputEnded && !b.Pending() {
		t.inputEnded()
	}
	return true
}

// inputPaused makes the next step due. It reports whether that step has waited for records.
func (b *backlog) inputPaused() (waited bool) {
	waited = b.nextStepAt != 0
	b.nextStepAt = 0
	return waited
}
