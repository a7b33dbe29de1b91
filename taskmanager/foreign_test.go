package taskmanager

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/testutil/jobtest"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestForeignReports checks that a worker that sends a report of another job, or of a subtask that
// was never deployed to it, is killed, and the report is not forwarded. Connections that the worker
// has refused are counted with the agent's.
func TestForeignReports(t *testing.T) {
	failed := func(vertex uint32) *weirpb.FromSubtasks_Status {
		return &weirpb.FromSubtasks_Status{Status: &weirpb.SubtaskStatus{
			Subtask: &weirpb.SubtaskRef{Vertex: vertex}, State: weirpb.SubtaskStatus_STATE_FAILED,
		}}
	}
	for want, said := range map[string]*weirpb.FromSubtasks{
		`it sent a report of job "another", which does not run in it`: {JobId: "another", Event: failed(1)},
		"it sent a report of subtask v7[0]":                           {JobId: jobA, Event: failed(7)},
	} {
		inWorld(t, nil, func(w *world) {
			p, a := w.ready(1)
			w.subtasks(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Deploy{Deploy: &weirpb.Deploy{
				Incarnation: 1, Subtasks: []*weirpb.SubtaskDeployment{{Subtask: &weirpb.SubtaskRef{Vertex: 1}}}}}})
			if _, err := a.Recv(); err != nil {
				t.Fatal(err)
			}
			for _, n := range []uint64{3, 3, 5} {
				a.say(t, &weirpb.FromWorker{Message: &weirpb.FromWorker_FromSubtasks{FromSubtasks: &weirpb.FromSubtasks{
					JobId: jobA, Event: &weirpb.FromSubtasks_Report{Report: &weirpb.Report{Refused: n}}}}})
				<-w.stream.from
			}
			a.say(t, &weirpb.FromWorker{Message: &weirpb.FromWorker_FromSubtasks{FromSubtasks: said}})
			<-p.killed
			w.ended(p, 1, want, true) // must be the next message: the report was not forwarded
			<-time.After(2 * heartbeatInterval)
			if n := w.jm.requests.Load(); n != 6 {
				t.Errorf("the heartbeat has %d refusals, want 6", n)
			}
		})
	}
}

// TestGarbledWorker checks that random messages of a worker do not stop the agent, nor the worker
// of another job.
func TestGarbledWorker(t *testing.T) {
	const jobB = "fedcba9876543210fedcba9876543210"
	for seed := range uint64(100) {
		inWorld(t, nil, func(w *world) {
			r := rand.New(rand.NewPCG(seed, 0x9a4b1e))
			liar, a := w.ready(1)
			sub, attempt := &weirpb.SubtaskRef{Vertex: 1}, &weirpb.Attempt{Epoch: 5, N: 1}
			w.subtasks(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Deploy{Deploy: &weirpb.Deploy{
				Incarnation: 1, Attempt: attempt, Subtasks: []*weirpb.SubtaskDeployment{{Subtask: sub}}}}})
			w.stream.to <- &weirpb.ToTaskManager{LeaderEpoch: 5, Message: &weirpb.ToTaskManager_StartWorker{
				StartWorker: &weirpb.StartWorker{
					JobId: jobB, WorkerId: 2, Slots: 1, Plan: &metapb.Plan{}, BinarySha256: make([]byte, 32)},
			}}
			good := <-w.launch.procs
			go func() { // valid messages are forwarded
				for {
					select {
					case <-w.stream.from:
					case <-w.t.Context().Done():
						return
					}
				}
			}()
			for range 20 {
				m := &weirpb.FromWorker{
					Message: &weirpb.FromWorker_FromSubtasks{
						FromSubtasks: &weirpb.FromSubtasks{JobId: jobA, Incarnation: 1},
					},
				}
				f := m.GetFromSubtasks()
				switch r.IntN(4) {
				case 0:
					f.Event = &weirpb.FromSubtasks_Status{Status: &weirpb.SubtaskStatus{
						Subtask: sub, Attempt: attempt, Incarnation: 1, State: weirpb.SubtaskStatus_STATE_RUNNING,
					}}
				case 1:
					f.Event = &weirpb.FromSubtasks_InputEnded{InputEnded: &weirpb.InputEnded{
						Subtask: sub, Attempt: attempt,
					}}
				case 2:
					f.Event = &weirpb.FromSubtasks_Report{Report: &weirpb.Report{
						Subtasks: []*weirpb.Counters{{Vertex: sub.Vertex, Subtask: sub.Subtask}},
					}}
				case 3:
					m.Message = &weirpb.FromWorker_Attach{Attach: &weirpb.AttachWorker{
						JobId: jobA, WorkerId: 1, PlanSha256: []byte("plan"),
					}}
				}
				jobtest.Garble(r, m)
				if a.Send(m) != nil {
					break // the worker was killed
				}
			}
			w.idle(good)
			liar.ended <- Exit{}
			good.ended <- Exit{}
		})
	}
}
