package task

import (
	"fmt"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/stream/watermark"
	"github.com/weirstream/weir/taskmanager/exchange"
	"github.com/weirstream/weir/taskmanager/sourcecore"
)

// This file connects a readerHead with its sourcecore.Reader, and both with the enumerator.

// allSubtasks is the Origin.Subtask of a ResumeEvent that all readers of a source send.
const allSubtasks = -1

// maxPhaseResult leaves room in a hint for the rest of a report.
const maxPhaseResult = exchange.MaxHintBytes / 2

// newCore implements shell.
func (h *readerHead) newCore() sourcecore.Core {
	t := h.t
	head := t.chain[0]
	t.reader = sourcecore.NewReader(sourcecore.ReaderOptions{
		Graph: t.o.Graph, Source: head.index, Enumerated: len(t.vertex.Inputs) > 0, WatermarkOps: len(t.time.watermarkOps),
		Load: h.load, Splits: len(h.splits.Get()), ReleasedBy: head.restored.ReleasedBy, Unheld: t.stepped,
		Commits: t.atSourceCommit != nil,
	})
	return t.reader
}

// execute implements shell.
func (h *readerHead) execute(f sourcecore.Effect) (answer sourcecore.Event, err error) {
	t := h.t
	switch f.Kind {
	case sourcecore.SendReport:
		t.gate.Send(0, hintOf(f.Report))
	case sourcecore.AddSplits:
		if err := h.addSplits(f.Splits); err != nil {
			return answer, fmt.Errorf("take %d splits: %w", len(f.Splits), unreadable(err))
		}
	case sourcecore.EndSplits:
		if err := h.r.NoMoreSplits(); err != nil {
			return answer, fmt.Errorf("take the end of the splits: %w", err)
		}
	case sourcecore.Resume:
		in := t.time.watermarkOps[f.Message.WatermarkOp]
		source, _ := t.reader.SourceTime(f.Message.WatermarkOp)
		at := in.reached
		if f.Message.Time == watermark.Max {
			at = watermark.Max
		}
		t.sendResume(in, at, stream.Origin{Subtask: allSubtasks, Number: source.Resumes, IdleSince: f.Message.IdleSince})
	case sourcecore.NextPhase:
		h.can.NextPhase()
	case sourcecore.ObserveTimes:
		answer = t.askWatermarkOps()
	case sourcecore.AskLoaded:
		answer = sourcecore.Event{Kind: sourcecore.LoadKnown, Done: h.can.Loaded()}
	case sourcecore.AskResult:
		answer = sourcecore.Event{Kind: sourcecore.ResultKnown, Result: h.can.PhaseResult()}
		if n := len(answer.Result); n > maxPhaseResult {
			return answer, operator.Fatal(fmt.Errorf("the result of the phase has %d bytes, the most is %d", n, maxPhaseResult))
		}
	}
	return answer, nil
}

// addSplits passes splits to the reader. A built-in source may assign a group of small files as one
// split. If a wrapper hides the reader's splits, only its snapshot shows that.
func (h *readerHead) addSplits(splits [][]byte) error {
	if !h.can.HidesSplits {
		return h.r.AddSplits(splits)
	}
	before, err := h.r.Snapshot(nil)
	if err != nil {
		return err
	}
	if err := h.r.AddSplits(splits); err != nil {
		return err
	}
	after, err := h.r.Snapshot(nil)
	h.grouped = len(after) > len(before)+len(splits)
	return err
}

// turn tells the core that all polled records have been emitted.
func (h *readerHead) turn() error {
	if h.notified.Load() {
		h.notified.Store(false)
		if err := h.t.stepCore(sourcecore.Event{Kind: sourcecore.Notified}); err != nil {
			return err
		}
	}
	atCommit := h.t.atSourceCommit != nil && h.t.atSourceCommit()
	return h.t.stepCore(sourcecore.Event{Kind: sourcecore.Turn, AtCommit: atCommit})
}

// stepEvents implements head. It handles barriers and messages from the enumerator.
func (h *readerHead) stepEvents() (bool, error) {
	t := h.t
	if t.gate == nil {
		return false, nil
	}
	it, ok := t.gate.Poll()
	if !ok {
		return false, nil
	}
	if it.Batch != nil || it.Event.Kind == stream.BarrierEvent || it.Event.Kind == stream.PhaseEvent {
		h.finishBatch() // its records come before a barrier, and a new split may get the ID of theirs
		if err := t.failed(); err != nil {
			return true, err
		}
	}
	if it.Event.Kind == stream.PhaseEvent {
		return true, t.enumeratorEvent(it.Event)
	}
	if it.Batch == nil {
		return true, t.event(it.Channel, it.Event)
	}
	// Assignments are few, so the whole batch is processed even if Attention is raised.
	c := t.consumers[it.Input]
	for at := 0; at < c.Len(it.Batch) && t.failed() == nil; {
		at = c.Run(it.Batch, at)
	}
	t.gate.Release(it)
	return true, nil
}

// enumeratorEvent handles a message that has travelled as an event. The next tick forwards a watermark.
func (t *Task) enumeratorEvent(e stream.Event) error {
	err := t.stepCore(sourcecore.Event{Kind: sourcecore.Received, Message: messageOf(e)})
	if err == nil && t.sourcePaused() { // the loop does not tick then
		return t.tick()
	}
	return err
}

// assignments receives the messages that travel as records.
type assignments struct{ t *Task }

// Receive implements operator.Receiver.
func (r assignments) Receive(a operator.Assignment) {
	for _, m := range assignedMessages(a) {
		r.t.rt.Fail(r.t.stepCore(sourcecore.Event{Kind: sourcecore.Received, Message: m}))
	}
}
