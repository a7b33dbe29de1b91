package history

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

// graph returns a job graph with a hidden enumerator, a source with a chained map, and a keyed
// count.
func graph(t *testing.T) *job.Graph {
	t.Helper()
	const forward, hash, direct = metapb.Distribution_DISTRIBUTION_FORWARD, metapb.Distribution_DISTRIBUTION_HASH, metapb.Distribution_DISTRIBUTION_DIRECT
	g, err := job.NewGraph(&metapb.Plan{Name: "words", Operators: []*metapb.Operator{
		{
			Uid: "in#enumerator", Name: "in#enumerator", Kind: metapb.OperatorKind_OPERATOR_KIND_ENUMERATOR,
			Hidden: true, Parallelism: 1,
		},
		{
			Uid: "in", Name: "lines", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE,
			Inputs: []*metapb.Input{{Distribution: direct}},
		},
		{Uid: "split", Name: "split", Kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, Inputs: []*metapb.Input{
			{From: 1, Distribution: forward},
		}},
		{Uid: "count", Name: "count", Kind: metapb.OperatorKind_OPERATOR_KIND_SINK, Inputs: []*metapb.Input{
			{From: 2, Distribution: hash},
		}},
	}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// TestVertices checks that the view lists each vertex with its operators and inputs, and omits the
// hidden enumerator.
func TestVertices(t *testing.T) {
	var h History
	got := h.Vertices(time.Time{}, execgraph.New(execgraph.Config{}, execgraph.Start{Graph: graph(t)}), nil)
	want := []api.Vertex{
		{
			ID: 1, UID: "in", Name: "lines -> split", Parallelism: 1, Wanted: 1, State: "CREATED",
			Subtasks: []api.Subtask{{State: "CREATED"}}, Operators: []api.Operator{
				{UID: "in", Name: "lines", Kind: "source"},
				{UID: "split", Name: "split", Kind: "transform", From: "in"},
			},
		},
		{
			ID: 2, UID: "count", Name: "count", Parallelism: 1, Wanted: 1, State: "CREATED",
			Subtasks: []api.Subtask{{State: "CREATED"}}, Operators: []api.Operator{
				{UID: "count", Name: "count", Kind: "sink"},
			}, Inputs: []api.Input{{Vertex: 1, From: "split", Distribution: "hash"}},
		},
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// TestAttempts checks that the newest attempts of each subtask are kept with their last metrics.
func TestAttempts(t *testing.T) {
	id := job.SubtaskID{Vertex: 1}
	var h History
	for n := range attemptHistory + 3 {
		x := execgraph.Execution{
			Execution: job.Execution{Subtask: id, Attempt: job.Attempt{Epoch: 1, N: uint32(n)}},
			State:     execgraph.TaskFailed, Number: n, Host: "h",
		}
		x.States[execgraph.TaskRunning], x.States[execgraph.TaskFailed] = at, at.Add(time.Second)
		var recent stats.Recent
		recent.Add(at, &weirpb.Report{
			Subtasks: []*weirpb.Counters{{Vertex: 1, Epoch: 1, Attempt: uint32(n), BusyMs: 900}},
		})
		recent.Add(at.Add(10*time.Second), &weirpb.Report{
			Subtasks: []*weirpb.Counters{
				{Vertex: 1, Epoch: 1, Attempt: uint32(n), RecordsIn: 7, BusyMs: 1000, IdleMs: 300},
			},
		})
		h.AttemptsEnded([]execgraph.Execution{x}, &recent)
	}
	all := h.attempts[id]
	if len(all) != attemptHistory || all[0].AttemptNumber != attemptHistory+2 {
		t.Fatalf("%d attempts, the newest is %+v", len(all), all[0])
	}
	if d := cmp.Diff([]api.StateSince{{State: "RUNNING", Since: at}, {State: "FAILED", Since: at.Add(time.Second)}},
		all[0].Past.States); d != "" {
		t.Errorf("states (-want +got):\n%s", d)
	}
	if m := all[0].Metrics; m == nil || m.ReadRecords != 7 || m.BusyRatio != .25 || m.IdleRatio != .75 {
		t.Errorf("metrics %+v: of 400 ms since the last report it was busy in 100", m)
	}
}

// TestLateRecords checks that a vertex counts the late records of all its attempts, including
// attempts that have dropped out of the history.
func TestLateRecords(t *testing.T) {
	var h History
	var recent stats.Recent
	const attempts = attemptHistory + 3
	for n := range uint32(attempts) {
		recent.Add(at, &weirpb.Report{Subtasks: []*weirpb.Counters{{
			Vertex: 2, Epoch: 1, Attempt: n, User: []*weirpb.Counter{{Name: "weir.late-records-dropped", Value: 10}},
		}}})
		x := job.Execution{Subtask: job.SubtaskID{Vertex: 2}, Attempt: job.Attempt{Epoch: 1, N: n}}
		h.AttemptsEnded([]execgraph.Execution{{Execution: x, State: execgraph.TaskFailed}}, &recent)
	}
	got := h.Vertices(time.Time{}, execgraph.New(execgraph.Config{}, execgraph.Start{Graph: graph(t)}), &recent)
	if got[0].LateRecords != 0 || got[1].LateRecords != 10*attempts {
		t.Errorf("%d and %d late records, want 0 and %d", got[0].LateRecords, got[1].LateRecords, 10*attempts)
	}
}

// TestOlder checks that the newest savepoint and the newest failed checkpoint are kept after they
// drop out of the history, even across a leader change.
func TestOlder(t *testing.T) {
	var h History
	for id := range stream.CheckpointID(checkpointHistory + 4) {
		kind := stream.CheckpointBarrier
		if id < 3 {
			kind = stream.SavepointBarrier
		}
		h.Record(coordinator.CheckpointTriggeredInfo{ID: id, Kind: kind, At: at})
		if id == 1 {
			h.Record(coordinator.CheckpointFailedInfo{ID: id, Reason: "disk full"})
			continue
		}
		h.Record(coordinator.CheckpointCompletedInfo{
			ID: id, Duration: time.Second, StateBytes: 10 * uint64(id),
			Parts: []coordinator.PartInfo{{InFlight: 5}, {InFlight: 6}},
		})
	}
	check := func(name string, h *History, want ...uint64) {
		var j api.Job
		h.Fill(&j, nil)
		var older []uint64
		for _, c := range j.Checkpoints.Older {
			older = append(older, c.ID)
		}
		if d := cmp.Diff(want, older); d != "" {
			t.Errorf("%s: older (-want +got):\n%s", name, d)
		}
		if c := j.Checkpoints.History[0]; c.InFlightBytes != 11 {
			t.Errorf("%s: %+v", name, c)
		}
		if s := j.Checkpoints.Summary; s == nil || s.Bytes.Max != 130 || s.DurationMS.P99 != 1000 {
			t.Errorf("%s: summary %+v", name, s)
		}
	}
	check("this leader", &h, 1, 2, 3)
	if h.Parts(2) == nil {
		t.Error("the subtasks' part in the last savepoint is forgotten")
	}
	var next History
	next.Load(&ha.JobState{Statistics: h.Statistics(nil)})
	check("the next one", &next, 1, 2, 3)
}

// TestSavepoints checks that a checkpoint shows the savepoint that was copied from it.
func TestSavepoints(t *testing.T) {
	j, h := &api.Job{}, sampleHistory()
	h.SavepointEnded(&metapb.Operation{
		Kind: metapb.Operation_KIND_STOP, CheckpointId: 1, Location: "/sp/savepoint-1",
		Type: metapb.SnapshotType_SNAPSHOT_TYPE_NATIVE,
	})
	h.SavepointEnded(&metapb.Operation{Kind: metapb.Operation_KIND_CHECKPOINT, CheckpointId: 1, Location: "/c/chk-1"})
	h.Fill(j, nil)
	if c := j.Checkpoints.History[2]; c.Savepoint != "/sp/savepoint-1" || c.Format != api.FormatNative {
		t.Errorf("%+v", c)
	}
}

// BenchmarkVertices measures building the view of a job with 1,000 subtasks, which happens on every
// request for the job.
func BenchmarkVertices(b *testing.B) {
	g, err := job.NewGraph(&metapb.Plan{Name: "orders", Operators: []*metapb.Operator{
		{Uid: "count", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
	}}, 1000)
	if err != nil {
		b.Fatal(err)
	}
	x, h := execgraph.New(execgraph.Config{}, execgraph.Start{Graph: g}), &History{}
	for b.Loop() {
		h.Vertices(time.Time{}, x, nil)
	}
}

// TestViewsOfOperators checks that the operators of tables say what they do, without the details of the plan.
func TestViewsOfOperators(t *testing.T) {
	for planned, want := range map[string]string{
		"": "", "transactions": "", "table": "table", "filter": "filter", "map to 1f": "map",
		"join": "join", "join to 1f": "join", "left join to 1f": "left join", "group by Cents sum": "group by",
	} {
		g := graph(t)
		g.Plan.Operators[3].View = planned
		if got := Planned(g).Vertices[1].Operators[0].View; got != want {
			t.Errorf("an operator with the view %q has %q, want %q", planned, got, want)
		}
	}
}
