package taskmanager

import (
	"testing"
	"time"

	"github.com/weirstream/weir/jobmanager/metrics"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestMetrics checks that a TaskManager returns the stats that its workers reported last. Programs
// of the first release report no process stats.
func TestMetrics(t *testing.T) {
	for _, process := range []*weirpb.Process{nil, {ResidentBytes: 100}} {
		inWorld(t, nil, func(w *world) {
			p, a := w.ready(1)
			attempt := &weirpb.Attempt{Epoch: 5, N: 1}
			w.subtasks(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Deploy{Deploy: &weirpb.Deploy{
				Incarnation: 1, Attempt: attempt,
				Subtasks: []*weirpb.SubtaskDeployment{{Subtask: &weirpb.SubtaskRef{Vertex: 1, Subtask: 3}}}}}})
			if _, err := a.Recv(); err != nil {
				t.Fatal(err)
			}
			a.say(t, &weirpb.FromWorker{Message: &weirpb.FromWorker_FromSubtasks{FromSubtasks: &weirpb.FromSubtasks{
				JobId: jobA, Event: &weirpb.FromSubtasks_Report{
					Report: &weirpb.Report{Process: process, Subtasks: []*weirpb.Counters{
						{Vertex: 1, Subtask: 3, Epoch: 5, Attempt: 1, RecordsIn: 7, IdleMs: 1000},
						{Vertex: 1, Subtask: 9, Epoch: 5, Attempt: 1, RecordsIn: 1000}, // not deployed to this worker
					}},
				}}}})
			if r := (<-w.stream.from).GetFromSubtasks().GetReport(); len(r.GetSubtasks()) != 1 || r.Process != nil {
				t.Errorf("the JobManager gets %v", r)
			}
			f, err := w.tm.Metrics(w.t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if len(f.Workers) != 1 || len(f.Workers[0].Subtasks) != 1 ||
				f.Workers[0].Subtasks[0].Counters.RecordsIn != 7 ||
				f.Workers[0].Process.GetResidentBytes() != process.GetResidentBytes() ||
				f.All().ResidentBytes < process.GetResidentBytes() {
				t.Errorf("metrics %+v", f)
			}
			if len(metrics.OfTaskManager(f, time.Now(), true)) == 0 ||
				len(metrics.FlinkOfTaskManager(f, time.Now())) == 0 {
				t.Error("there is nothing to be shown")
			}
			w.ended(p, 1, "signal: killed", false)
		})
	}
}
