package task

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

type receiveFunc func(int)

func (f receiveFunc) Receive(v int) { f(v) }

// busyBroadcast declares two sources without a pause, an operator on both, and a sink that is never
// started. The operator passes on the records of "events"; onRule gets those that are broadcast.
func busyBroadcast(t *testing.T, onEvent func(), onRule func(v int, out *operator.Collector[int])) *rig {
	r, input, rules := newRig(t), &feed{}, &feed{}
	all := make([]int, 100_000)
	for i := range all {
		all[i] = i
	}
	input.put(0, all...)
	rules.put(0, all...)
	a, b := r.source("events", 1, input), r.source("rules", 1, rules)
	op := r.add("apply", transformKind, 1, func(l *Linker) error {
		out := Out[int](l)
		In[int](l, receiveFunc(func(v int) { onEvent(); out.Emit(v) }))
		InPort(l, 1, operator.Receiver[int](receiveFunc(func(v int) { onRule(v, out) })))
		return nil
	})
	r.from(op, a, rebalance, intEdge(t))
	r.from(op, b, metapb.Distribution_DISTRIBUTION_BROADCAST, intEdge(t))
	r.plan.Operators[op].Inputs[1].Port = 1
	r.sink("sink", op, rebalance, 1, intEdge(t), &events{})
	r.deploy(0, nil, job.SubtaskID{Vertex: 3})
	t.Cleanup(r.stop)
	return r
}

// checkCut compares the records that "apply" has processed or captured at a checkpoint with those
// that the sources have emitted before it.
func checkCut(t *testing.T, r *rig, id stream.CheckpointID) {
	t.Helper()
	ack := r.ackOf("apply", id)
	if ack == nil {
		t.Fatalf("%v is not acked", id)
	}
	captured, _ := r.inFlight(id)
	emitted := r.ackOf("events", id).GetRecordsIn() + r.ackOf("rules", id).GetRecordsIn()
	if got := ack.GetRecordsIn() + uint64(captured["apply"]); got != emitted {
		t.Errorf("%v has %d records processed or in flight, want %d", id, got, emitted)
	}
}

// TestBroadcastWithFullOutput: barriers pass a full broadcast channel while the output has no room.
func TestBroadcastWithFullOutput(t *testing.T) {
	for _, timeout := range []time.Duration{0, time.Second} {
		t.Run(fmt.Sprint(timeout), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				next := 0
				r := busyBroadcast(t, func() {}, func(v int, _ *operator.Collector[int]) {
					if v != next {
						t.Errorf("broadcast record %d, want %d", v, next)
					}
					next++
				})
				for id := stream.CheckpointID(1); id <= 5; id++ {
					r.injectBarrier(stream.Barrier{ID: id, Kind: stream.CheckpointBarrier, Unaligned: timeout == 0, AlignmentTimeout: timeout})
					<-time.After(2 * time.Second)
					checkCut(t, r, id)
				}
			})
		})
	}
}

// TestBroadcastOverdraftIsBounded: checkpoints don't lift back pressure from broadcast records that emit.
func TestBroadcastOverdraftIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := busyBroadcast(t, func() {}, func(v int, out *operator.Collector[int]) { out.Emit(v) })
		output := r.task("apply", 0).outputs[0]
		before := output.Stats().Records
		for id := stream.CheckpointID(1); id <= 10; id++ {
			r.injectBarrier(stream.Barrier{ID: id, Kind: stream.CheckpointBarrier, Unaligned: true})
		}
		if n := output.Stats().Records - before; n == 0 || n > maxOverdraft+2*stream.MaxBatch {
			t.Errorf("%d records were emitted into the full output, want some up to about %d", n, maxOverdraft)
		}
	})
}

// TestBroadcastBeforeSlowRecords: a barrier waits for few broadcast records, and for no others.
func TestBroadcastBeforeSlowRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := busyBroadcast(t, func() { <-time.After(20 * time.Millisecond) }, func(int, *operator.Collector[int]) { <-time.After(time.Millisecond) })
		for id := stream.CheckpointID(1); id <= 5; id++ {
			r.injectBarrier(stream.Barrier{ID: id, Kind: stream.CheckpointBarrier, AlignmentTimeout: time.Second})
			<-time.After(3 * time.Second) // the timeout, and at most four batches of broadcast records
			checkCut(t, r, id)
		}
	})
}
