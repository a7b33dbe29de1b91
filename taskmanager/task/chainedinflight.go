package task

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/exchange"
)

// A checkpoint may have records in flight to an operator that is now chained to its producer, because
// the planner has moved it there with the assignment of event time. No channel can store them again, so
// the subtask processes them all before it reports that it runs, and thus before any checkpoint.

// replayChained processes the restored records of the operators after the head. Those of later operators
// are older, and come first.
func (t *Task) replayChained() error {
	for _, in := range slices.Backward(t.chain[1:]) {
		if len(in.restored.Channels) == 0 {
			continue
		}
		t.replaying = true
		if err := t.replayInto(in); err != nil || t.cancelled() {
			return err
		}
	}
	if !t.replaying {
		return nil
	}
	t.replaying = false
	// The records are of unknown splits, so their times must not advance the watermark of any.
	for _, in := range t.time.watermarkOps {
		in.timeKeeper.Resume(resumeAt(in))
	}
	t.attend() // commands may have arrived
	return t.inTurn(t.resumeSplits)
}

// chainedReplay passes the restored records of a chained operator to it.
type chainedReplay struct {
	t        *Task
	to       *instance
	records  *exchange.StoredRecords
	consumer exchange.Consumer
	batch    openBatch
}

// replayInto processes the restored records of one operator, as fast as the outputs take its results.
func (t *Task) replayInto(in *instance) error {
	edge := t.o.Program.Operators[in.index].Inputs[0]
	if edge == nil {
		return operator.Fatal(fmt.Errorf("operator %q has no codec for its records in flight", in.plan.Uid))
	}
	var channels []exchange.StoredChannel
	for _, c := range in.restored.Channels {
		source, err := t.sourceOf(c)
		if err != nil {
			return &restoreError{fmt.Errorf("restore records in flight from %q: %w", c.State.FromUid, err)}
		}
		channels = append(channels, exchange.StoredChannel{
			Groups: stream.AllKeyGroups, All: true, Source: source, SkipFilter: t.skipFilterOf(c, in, 0),
		})
	}
	r := &chainedReplay{t: t, to: in}
	var err error
	if r.consumer, err = exchange.NewConsumer(edge, t.rt, in.receiver); err != nil {
		return fmt.Errorf("connect the records in flight to operator %q: %w", in.plan.Uid, err)
	}
	if r.records, err = exchange.ReadStored(t.rt.Context, edge, channels, t.wakeUp); err != nil {
		return &restoreError{err}
	}
	defer r.records.Close()
	for over := false; !over && !t.cancelled(); {
		var progress bool
		var wait time.Duration
		err := t.inTurn(func() (err error) {
			progress, over, err = r.step()
			wait = t.flushDue()
			return err
		})
		if err != nil {
			return err
		}
		if t.rt.Operator = operator.NoOperator; !progress && !over {
			t.sleep(wait)
		}
	}
	return nil
}

// step processes records of one batch, if there is one and the outputs have room.
func (r *chainedReplay) step() (progress, over bool, err error) {
	t, b := r.t, &r.batch
	t.beginTurn(t.o.Now())
	t.rt.Attention.Store(false)
	t.meter.due(t)
	if progress = t.advanceAsyncs(); !t.room() {
		return progress, false, t.failed()
	}
	if b.Batch == nil {
		var ok bool
		if b.Item, ok, over = r.records.Poll(); b.Err != nil {
			return false, false, &restoreError{b.Err}
		}
		if !ok {
			return progress, over, t.failed()
		}
	}
	t.rt.Operator, t.rt.Time = r.to.number, operator.NoTime
	if t.careful != nil {
		b.at = t.careful.runOne(r.to, r.consumer, b)
	} else {
		t.doing(r.to.number, notCareful)
		b.at = r.consumer.Run(b.Batch, b.at)
	}
	if b.at == r.consumer.Len(b.Batch) {
		r.records.Release(b.Item)
		*b = openBatch{}
	}
	return true, false, t.failed()
}
