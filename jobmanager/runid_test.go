package jobmanager

import (
	"crypto/sha256"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/weirpb"
)

// runIDOf waits until a job runs, and returns the run id of its newest deployment.
func (w *world) runIDOf(tm *scriptedTM, id string) (runID string) {
	w.t.Helper()
	w.until("the job runs", func() bool { return w.viewOf(job.ID(id)).State == api.StateRunning })
	tm.set(func() { runID = tm.runID })
	return runID
}

// submitAs starts testJob in one of the ways in which a client can name a job's id.
func (w *world) submitAs(how string) {
	const program = "a program"
	a, settings := w.manager.API(), map[string]string{"parallelism.default": "1", "execution.checkpointing.interval": "1 s"}
	if how == "jobId of an upload" {
		u := must(a.Upload(w.t.Context(), "orders", strings.NewReader(program), anyBinary))(w.t)
		must(a.RunUpload(w.t.Context(), u.ID, api.ProgramRun{ID: string(testJob), Settings: settings}))(w.t)
		return
	}
	must(a.Submit(w.t.Context(), &api.Submission{
		ID: string(testJob), RandomID: how == "random id", Plan: job.PlanBytes(testPlan()), Settings: settings,
		Binary: strings.NewReader(program), BinarySHA256: sha256.Sum256([]byte(program)),
	}))(w.t)
}

// TestRunID runs the same commands on two clusters. A job whose id was chosen, and each job that
// continues it, has a run id that no other job of either cluster has, and keeps it under a new
// leader. Otherwise the fences that one job has left in a database would count for another.
func TestRunID(t *testing.T) {
	for _, how := range []string{"chosen id", "jobId of an upload", "random id"} {
		t.Run(how, func(t *testing.T) {
			seen := map[string]bool{}
			for range 2 {
				inWorld(t, func(t *testing.T, w *world) {
					tm := w.join("tm1")
					tm.set(func() {
						tm.plans = func(q *weirpb.MakePlan) (*weirpb.ProgramPlan, error) {
							plan := testPlan()
							plan.Args = q.Args
							return &weirpb.ProgramPlan{Plan: job.PlanBytes(plan)}, nil
						}
					})
					check := func(what, id string) string {
						t.Helper()
						got := w.runIDOf(tm, id)
						if (got == "") != (how == "random id") || got != "" && seen[got] {
							t.Errorf("%s has the run id %q; earlier jobs had %v", what, got, seen)
						}
						seen[got] = true
						return got
					}
					w.submitAs(how)
					first := check("the first job", string(testJob))
					w.checkpoints(1)
					deployments := tm.saw("deploy incarnation")
					w.depose()
					w.until("the job is deployed again", func() bool { return tm.saw("deploy incarnation") > deployments })
					if got := w.runIDOf(tm, string(testJob)); got != first {
						t.Errorf("the run id is %q under the next leader, and was %q", got, first)
					}
					w.cancelled()
					id := must(w.manager.API().StartAgain(t.Context(), testJob, api.StartRequest{ID: strings.Repeat("2", 32)}))(t).JobID
					check("the job that was started again", id)
					id = w.upgrade(id, api.UpgradeRequest{Args: []string{"good"}}).Job
					check("the upgraded job", id)
					u := w.upgrade(id, api.UpgradeRequest{Args: []string{"fail"}})
					if u.Job == u.OldJob || u.Job == u.NewJob {
						t.Fatalf("the upgrade was not rolled back: %+v", u)
					}
					check("the job of the rollback", u.Job)
				})
			}
		})
	}
}
