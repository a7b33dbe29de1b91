package task

import (
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/taskmanager/exchange"
)

// gateHead processes the records of the gate.
type gateHead struct {
	t *Task
	// The batches that are being processed. One of a strict channel, whose records no barrier can
	// overtake, may interrupt the other one, and is finished first.
	strict, item openBatch
}

// openBatch is a batch with the index of its next record. Batch is nil if there is none.
type openBatch struct {
	exchange.Item
	at int
}

// current returns the batch that is processed next; nil if there is none.
func (h *gateHead) current() *openBatch {
	switch {
	case h.strict.Batch != nil:
		return &h.strict
	case h.item.Batch != nil:
		return &h.item
	}
	return nil
}

func (h *gateHead) open() error { return nil }

// stepEvents implements head. It handles only barriers that are next in their channels.
func (h *gateHead) stepEvents() (bool, error) {
	if h.current() != nil {
		return false, nil
	}
	it, ok := h.t.gate.PollBarrier()
	if !ok {
		return false, nil
	}
	return true, h.t.event(it.Channel, it.Event)
}

// activeSplits implements head. All inputs count as one split, which waits when there are no records.
func (h *gateHead) activeSplits(dst []operator.ActiveSplit) []operator.ActiveSplit {
	return append(dst, operator.ActiveSplit{Waiting: h.current() == nil})
}

func (h *gateHead) pausesSplits() bool  { return false }
func (h *gateHead) pauseSplits([]int32) {}
func (h *gateHead) finishBatch()        {}
func (h *gateHead) snapshot() error     { return nil }

// position implements head. Batches have an origin if Program.Origins is set.
func (h *gateHead) position() string {
	b := h.current()
	if b == nil {
		return ""
	}
	return h.t.consumers[b.Input].Origin(b.Batch)
}

// splitName implements head.
func (h *gateHead) splitName(int32) string { return "of all inputs" }
func (h *gateHead) close() error           { return nil }

// lookAhead announces the keys of the records that wait in the gate, while the state is read in a remote store. In a
// careful replay, user code runs only for the record whose turn it is.
func (h *gateHead) lookAhead() {
	t := h.t
	remote := t.backend != nil && t.careful == nil && t.backend.Store().Remote()
	if t.gate.SetDeep(remote); remote {
		t.doing(0, notCareful)
		t.gate.LookAhead(func(input int, batch any) { t.consumers[input].Warm(batch) })
	}
}

// step implements head. While a barrier is overdue, the strict channels that it waits for come first.
func (h *gateHead) step() (bool, time.Duration, error) {
	t := h.t
	var it exchange.Item
	polled := false
	h.lookAhead()
	if h.strict.Batch == nil && t.overdue() {
		if it, polled = t.gate.PollStrict(); !polled && t.overdraft.active {
			stepped, err := h.stepEvents()
			return stepped, 0, err
		}
	}
	if !polled && h.current() == nil {
		expired, wait := t.expireGracePeriods()
		if expired {
			return true, 0, nil
		}
		if it, polled = t.gate.Poll(); !polled {
			return false, wait, nil
		}
	}
	switch {
	case !polled:
	case it.Err != nil:
		return false, 0, &restoreError{it.Err}
	case it.Batch == nil:
		return true, 0, t.event(it.Channel, it.Event)
	case t.gate.Strict(it):
		h.strict = openBatch{Item: it}
	default:
		h.item = openBatch{Item: it}
	}
	progress, err := h.run(h.current())
	return progress, 0, err
}

// run passes records of b to the operator, until Attention is raised.
func (h *gateHead) run(b *openBatch) (progress bool, err error) {
	t := h.t
	t.rt.Operator = 0
	c := t.consumers[b.Input]
	t.time.activeAt = t.rt.Turn
	if cause := t.idleCause(b.Channel); cause != nil {
		defer t.countIdleLoss(cause, t.meter.count(lateCounter))
	}
	var next int
	watched := t.watchKeys()
	if t.careful != nil {
		next = t.careful.runOne(t.chain[0], c, b)
	} else {
		t.doing(0, notCareful)
		next = c.Run(b.Batch, b.at)
	}
	if watched {
		next, err = t.unwatchKeys(next)
	}
	progress = next > b.at || t.time.due.outcome != afterLoading
	t.meter.own.in += uint64(next - b.at)
	b.at = next
	if next == c.Len(b.Batch) {
		t.gate.Release(b.Item)
		*b = openBatch{}
	}
	return progress, err
}
