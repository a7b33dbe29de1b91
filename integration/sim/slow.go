package main

import (
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/proto/metapb"
)

// This file simulates a consumer that has become slow with full buffers, and checks that the requests
// of users and the periodic checkpoints do not starve each other then (I48).

const (
	slowTick        = 500 * time.Millisecond // between two iterations of a slow subtask
	slowObservation = 10 * time.Minute
	quickRequest    = 12 * time.Second // what a request needs if it waits for no aligned barrier
)

// queueTime returns for how long a record waits in the input of a slow consumer. It exceeds the
// checkpoint interval, so concurrent checkpoints overlap.
func (v *liveness) queueTime() time.Duration { return time.Duration(22+v.fault.N) * time.Second }

func (s *subtask) slow() bool {
	v := s.w.liveness
	return v.observes() && v.fault.Kind == SlowConsumer && s.execution.Subtask.Vertex == countVertex
}

// reaches reports whether the subtask has got to m, which is the first in its channel.
func (s *subtask) reaches(m message) bool {
	return m.event.Kind != 0 || !s.slow() || s.w.now >= m.since+s.w.liveness.queueTime()
}

// operateSlowJob asks for a savepoint, and for something else while that waits. In the end it stops
// the job.
func (v *liveness) operateSlowJob() {
	w := v.w
	v.until = w.now + slowObservation
	aligned := quickRequest + 2*v.queueTime()          // the checkpoints in progress, and its own
	quick, start := aligned, w.between(80_000, 90_000) // the requests of scheduleRequests come before
	if w.concurrent == 1 && w.alignment == coordinator.UnalignedAfterTimeout {
		quick = quickRequest
		w.after(start, "checkpoints are counted", func() {
			if !w.leader.core.Operations.Busy() { // an earlier savepoint may be about to get a long turn
				v.checkPace(w.now, w.Completed)
			}
		})
	}
	const savepoint = 6 * time.Minute
	v.expect(start, savepoint, &metapb.Operation{TriggerId: "slow", Kind: metapb.Operation_KIND_SAVEPOINT})
	meanwhile, stop := start+w.between(1000, 8000), start+savepoint
	switch w.rng.IntN(5) {
	case 0:
		v.expect(meanwhile, quick, &metapb.Operation{TriggerId: "manual", Kind: metapb.Operation_KIND_CHECKPOINT})
	case 1:
		v.expect(meanwhile, quick, &metapb.Operation{
			TriggerId: "rescale", Kind: metapb.Operation_KIND_RESCALE,
			Parallelism: []*metapb.OperatorParallelism{{Uid: "count", Parallelism: uint32(1 + w.rng.IntN(2))}},
		})
	case 2:
		w.after(meanwhile, "the savepoint is withdrawn", func() { w.withdraw("slow") })
		w.after(meanwhile+time.Second, "the withdrawal is due", func() { v.checkEnded("slow") })
	case 3:
		stop = meanwhile
	}
	v.expect(stop, aligned, &metapb.Operation{TriggerId: "stop", Kind: metapb.Operation_KIND_STOP})
}

// expect requests o after a delay, and checks that it ends within the limit.
func (v *liveness) expect(delay, limit time.Duration, o *metapb.Operation) {
	o.Target = "/sp/" + o.TriggerId
	v.w.after(delay, o.TriggerId+" is requested", func() { v.w.requestOperation(o) })
	v.w.after(delay+limit, o.TriggerId+" is due", func() { v.checkEnded(o.TriggerId) })
}

func (v *liveness) checkEnded(trigger string) {
	if v.w.store.operations[trigger].GetState() == metapb.Operation_STATE_IN_PROGRESS {
		v.w.fail("I48", "the operation %q starves behind %v of work", trigger, v.queueTime())
	}
}

// checkPace checks until the stop that half of the checkpoints complete that have been due since a
// time, at which so many had completed before.
func (v *liveness) checkPace(since time.Duration, before int) {
	w := v.w
	if w.store.operations["stop"] != nil || w.store.result != nil {
		return
	}
	interval := w.settings().Checkpoint.Interval
	if due, n := int((w.now-since)/interval), w.Completed-before; n < (due-1)/2 {
		w.fail("I48", "%d of %d checkpoints have completed while a savepoint waits", n, due)
	}
	w.after(interval, "checkpoints are counted", func() { v.checkPace(since, before) })
}

// withdraw asks the leader to give up an operation.
func (w *world) withdraw(trigger string) {
	w.withdrawals = append(w.withdrawals, trigger)
	w.leader.ask(operations.Withdraw{Trigger: trigger, Request: uint64(len(w.withdrawals))})
}

// checkResponse checks that a withdrawal is persisted when it is confirmed (I6).
func (w *world) checkResponse(f operations.Respond) {
	if f.Request == 0 || f.Request > uint64(len(w.withdrawals)) || f.Problem != nil {
		return
	}
	w.Withdrawals++
	if o := w.store.operations[w.withdrawals[f.Request-1]]; o != nil && o.Code != operations.CodeWithdrawn {
		w.fail("I6", "%s is said to be withdrawn, but is %v", o.TriggerId, o.State)
	}
}
