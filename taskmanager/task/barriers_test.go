package task

import (
	"testing"
	"testing/synctest"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// While its outputs are full, a subtask still takes barriers from its channels. They must wait for the last step of an
// end-of-input hook, which a restore would run from its first step.
func TestBarrierOfChannelWaitsForEnd(t *testing.T) {
	for _, b := range []stream.Barrier{
		{ID: 1, Kind: stream.CheckpointBarrier}, {ID: 1, Kind: stream.CheckpointBarrier, Unaligned: true}, {ID: 1, Kind: stream.StopBarrier},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, f, prepare := newRig(t), &feed{}, make(chan struct{})
			close(prepare)
			src := r.source("src", 0, f)
			op := r.add("slow", transformKind, 0, func(l *Linker) error {
				s := &slow{mapped{l.Runtime(), l.Number(), func(v int) int { return v }, Out[int](l)}, prepare, 10}
				In(l, operator.Receiver[int](s))
				l.Lifecycle(s)
				return nil
			})
			r.from(op, src, rebalance, intEdge(t))
			r.sink("sink", op, rebalance, 0, intEdge(t), &events{})
			r.graph = must[*job.Graph](t)(job.NewGraph(r.plan, 1))
			consumer := job.SubtaskID{Vertex: 2}
			r.deploy(0, nil, consumer)
			f.end()
			synctest.Wait()
			r.injectBarrier(b)
			if r.ackOf("slow", 1) != nil {
				t.Errorf("%+v: a snapshot was taken after %d of 100000 results", b, r.task("slow", 0).Counters().RecordsOut)
			}
			r.start(consumer, 0, nil)
			synctest.Wait()
			if a := r.ackOf("slow", 1); a == nil || !a.Operators[0].Subtasks[0].Ended {
				t.Errorf("%+v: the ack is %v, want one from after the end", b, a)
			}
			r.stop()
		})
	}
}
