package history

import (
	"fmt"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

// reader drives a Replay for a job with two source subtasks and one sink subtask.
type reader struct {
	t       *testing.T
	g       *job.Graph
	r       Replay
	recent  stats.Recent
	attempt uint32
	now     time.Time
}

func newReader(t *testing.T) *reader {
	g, err := job.NewGraphOf(&metapb.Plan{Operators: []*metapb.Operator{
		{Uid: "in", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
		{Uid: "out", Kind: metapb.OperatorKind_OPERATOR_KIND_SINK, Inputs: []*metapb.Input{
			{Distribution: metapb.Distribution_DISTRIBUTION_REBALANCE},
		}},
	}}, []*metapb.VertexParallelism{{Vertex: 0, Parallelism: 2}, {Vertex: 1, Parallelism: 1}})
	if err != nil {
		t.Fatal(err)
	}
	return &reader{t: t, g: g, now: since(0)}
}

func (p *reader) execution(s job.SubtaskID) execgraph.Execution {
	x := execgraph.Execution{Execution: job.Execution{Subtask: s, Attempt: job.Attempt{N: p.attempt}}, Since: p.now}
	x.States[execgraph.TaskRunning] = since(0)
	return x
}

// report reports the given record count for each subtask of vertex v.
func (p *reader) report(v job.VertexID, records ...uint64) (result bool) {
	for i, n := range records {
		x := p.execution(job.SubtaskID{Vertex: v, Index: i})
		c := &weirpb.Counters{Vertex: uint32(v), Subtask: uint32(i), Attempt: p.attempt, RecordsIn: n}
		p.recent.Add(p.now, &weirpb.Report{Subtasks: []*weirpb.Counters{c}})
		result = p.r.Reported(p.now, p.g, &x, c) || result
	}
	return result
}

// ack completes a checkpoint that the source subtasks acknowledge at the given record counts.
func (p *reader) ack(id uint64, records ...uint64) {
	for i, n := range records {
		p.r.Acked(p.g, stream.CheckpointID(id), job.SubtaskID{Index: i}, &n)
	}
	p.r.Completed(stream.CheckpointID(id))
}

// restart replaces all attempts with new ones that start from a checkpoint. lost says whether the
// old attempts' process was lost.
func (p *reader) restart(from uint64, lost bool) (again string, report map[job.SubtaskID][]uint64) {
	var ended []execgraph.Execution
	var next []job.Execution
	for _, s := range p.g.Subtasks() {
		if p.attempt > 0 {
			ended = append(ended, p.execution(s))
		}
		next = append(next, job.Execution{Subtask: s})
	}
	p.r.Ended(p.g, ended, &p.recent, func(*execgraph.Execution) bool { return lost })
	n, report := p.r.Deployed(p.g, next, stream.CheckpointID(from), p.attempt > 0)
	p.attempt++
	if n == nil {
		return "?", report
	}
	return fmt.Sprint(*n), report
}

func (p *reader) want(what string, got, want any) {
	p.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		p.t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func (p *reader) caughtUp() string {
	at, ok := p.r.CaughtUp(p.now)
	if !ok {
		return "no"
	}
	return fmt.Sprint(at.UnixMilli())
}

func TestReplay(t *testing.T) {
	p := newReader(t)
	again, report := p.restart(0, false)
	p.want("first start", []any{again, len(report), p.report(1, 5), p.caughtUp()}, "[? 0 false no]")
	p.now = since(1000)
	p.report(0, 100, 200)
	p.ack(7, 110, 220)
	p.now = since(2000)
	p.report(0, 150, 300)

	again, report = p.restart(7, false)
	p.want("read again", again, 40+80)
	p.want("asked to report", report, map[job.SubtaskID][]uint64{{Index: 0}: {40}, {Index: 1}: {80}, {Vertex: 1}: {1}})
	p.now = since(1000) // the attempts always start at time 0
	p.want("a result without a record", p.report(1, 0), false)
	p.want("a result", p.report(1, 3), true)
	p.want("another result", p.report(1, 4), false)
	p.report(0, 50, 0)
	p.want("behind", p.caughtUp(), "no")

	p.restart(7, false) // fail again before catching up; the goal stays the same
	p.now = since(1000)
	p.report(0, 0, 100)
	p.want("still behind", p.caughtUp(), "no")
	p.now = since(2000)
	p.report(0, 0, 200)
	p.want("caught up between two reports", p.caughtUp(), 1200)
	p.want("reported only once", p.caughtUp(), "no")

	p.now = since(2500) // the process is lost half a second after its last report
	p.ack(8, 0, 210)
	again, _ = p.restart(8, true)
	p.want("estimated", again, 40)
	p.want("nothing that is sure to come", p.caughtUp(), 2500)

	again, _ = p.restart(9, false)
	p.want("a checkpoint that this leader has not seen", again, "?")
}
