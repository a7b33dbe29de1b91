package task

import (
	"fmt"
	
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

// inputEnded is called when every input has ended.
func (t *Task) inputEnded() {
	if t.vertex.Inputs != nil && t.isSource() {
		return // the input is the enumerator; the reader still has splits
	}
	if t.phase.to(expiring); !t.timersLeft() {
		t.phase.to(ending)
	}
}

func (t *Task) isSource() bool {
	return t.chain[0].plan.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE
}

// endStep runs the next end-of-input hooks, head first. After the last one it sends EndOfInput to all outputs. There
// is no progress while an asynchronous operator waits for results.
func (t *Task) endStep() (progress bool, err error) {
	for ; t.endAt < len(t.chain); t.endAt, t.endHook = t.endAt+1, 0 {
		in := t.chain[t.endAt]
		if in.async != nil && in.async.Pending() {
			return false, nil
		}
		t.rt.Operator, t.rt.Time = in.number, operator.NoTime
		t.doing(in.number, inEnd)
		for ; !in.ended && t.endHook < len(in.end); t.endHook++ {
			done, err := in.end[t.endHook]()
			if err != nil {
				return false, fmt.Errorf("at the end of the input: %w", err)
			}
			if !done {
				return true, nil
			}
			if t.rt.Attention.Load() {
				t.endHook++
				return true, nil
			}
		}
		in.ended = true
	}
	if err := t.flushOperators(0); err != nil {
		return false, err
	}
	if err := t.sendWatermarks(); err != nil { // the last watermark
		return false, err
	}
	t.broadcast(stream.Event{Kind: stream.EndOfInputEvent})
	t.phase.to(ended)
	t.rt.Attention.Store(true) // barriers may have arrived in phase ending
	t.reportCounters()
	t.o.Reporter.InputEnded(&weirpb.InputEnded{Subtask: t.subtask(), Attempt: t.attempt()})
	return true, t.resumeBarriers()
}
