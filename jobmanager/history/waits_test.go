package history

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

// startedUpTo returns a job on host h whose subtasks have reached a state. For Scheduled, its worker
// is starting.
func startedUpTo(t *testing.T, now time.Time, state execgraph.ExecutionState) *execgraph.Graph {
	g := execgraph.New(execgraph.Config{Epoch: 1}, execgraph.Start{Graph: graph(t)})
	for events := []execgraph.Event{execgraph.Schedule{}}; len(events) > 0; events = events[1:] {
		for _, f := range g.Step(now, events[0], nil) {
			switch f := f.(type) {
			case execgraph.RequestSlots:
				events = append(events, execgraph.SlotsGranted{Number: f.Number, TaskManagers: []string{"tm"}, Free: 1})
			case execgraph.StartWorker:
				if w, _ := g.WorkerOn("tm"); state > execgraph.Scheduled {
					w.Host = "h"
					events = append(events, execgraph.WorkerStarted{Worker: w})
				}
			case execgraph.RestoreSnapshot:
				events = append(events, execgraph.SnapshotReady{Number: f.Number})
			case execgraph.PersistIncarnation:
				events = append(events, execgraph.IncarnationPersisted{Number: f.Number})
			}
		}
	}
	for _, id := range g.Job().Subtasks() {
		if x, _ := g.Execution(id); state > execgraph.Deploying {
			g.Step(now, execgraph.Status{Execution: x.Execution, TaskManager: "tm", State: state}, nil)
		}
	}
	return g
}

// TestStandstills lets the source "in" and the sink "count" do the same for 40 s.
func TestStandstills(t *testing.T) {
	const running = execgraph.TaskRunning
	for _, c := range []struct {
		state      execgraph.ExecutionState
		in, count  string
		checkpoint bool
		want       string
	}{
		{execgraph.Scheduled, "", "", false, "starting-worker  on  for 40 s"},
		{execgraph.Deploying, "", "", false, "deploying in on h for 40 s"},
		{execgraph.Initializing, "busy", "busy", false, "initializing in on h for 40 s"},
		{running, "moves", "moves", true, ""},
		{running, "idle", "trickles", true, "ack count on h for 40 s"},
		{running, "idle", "idle", false, ""},
		{running, "freezes", "freezes", false, "silent-worker  on h for 10 s"},
		{running, "blocked", "moves", true, ""},
		{running, "blocked", "idle", false, "output in on h for 40 s"},
		{running, "idle", "idle", true, "ack count on h for 40 s"},
	} {
		var h History
		var recent stats.Recent
		begin := time.Unix(1000, 0)
		g := startedUpTo(t, begin, c.state)
		ids := g.Job().Subtasks()
		for second := range uint64(41) {
			for i, does := range []string{"idle", c.in, c.count} {
				if c.in != "" && (does != "freezes" || second <= 30) {
					x, _ := g.Execution(ids[i])
					recent.Add(begin.Add(time.Duration(second)*time.Second), reportAfter(second, x.Execution, does))
				}
			}
		}
		if c.checkpoint {
			h.checkpoints = []checkpoint{{&metapb.CheckpointRecord{TriggeredAtMs: begin.UnixMilli()}, true}}
		}
		parts := func(stream.CheckpointID) []coordinator.PartInfo {
			return []coordinator.PartInfo{{Subtask: ids[1], AckedAt: begin}, {Subtask: ids[2]}}
		}
		now := begin.Add(40 * time.Second)
		var got []string
		for _, w := range h.Waits(now, g, &recent, parts) {
			got = append(got, fmt.Sprintf("%s %s on %s for %d s", w.Kind, w.UID, w.Host, w.DurationMS/1000))
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
		if m := h.Vertices(now, g, &recent)[0].Subtasks[0].Metrics; m != nil && (m.ReadRate > 0) != (c.in == "moves") {
			t.Errorf("%+v: the source reads %v records a second", c, m.ReadRate)
		}
	}
}

func reportAfter(seconds uint64, x job.Execution, does string) *weirpb.Report {
	c := &weirpb.Counters{Vertex: uint32(x.Subtask.Vertex), Epoch: x.Attempt.Epoch, Attempt: x.Attempt.N}
	switch does {
	case "busy":
		c.BusyMs = 1000 * seconds
	case "idle":
		c.IdleMs = 1000 * seconds
	case "trickles":
		c.IdleMs, c.RecordsIn = 1000*seconds, seconds
	case "blocked":
		c.BackpressuredMs = 1000 * seconds
	default:
		c.BusyMs, c.RecordsIn = 1000*seconds, seconds
	}
	return &weirpb.Report{Subtasks: []*weirpb.Counters{c}}
}
