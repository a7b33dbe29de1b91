package jobmanager

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/lineage"
)

// repeatsOf returns the lines that announce repeated results.
func repeatsOf(lines []string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(lines), func(l string) bool {
		return !strings.Contains(l, `sink "out" publishes again what job`)
	}), "\n")
}

// cancelJob cancels a job, and waits for its end.
func (w *world) cancelJob(id string) {
	w.t.Helper()
	must(0, w.manager.Cancel(w.t.Context(), job.ID(id)))(w.t)
	must(w.manager.Wait(w.t.Context(), job.ID(id)))(w.t)
}

// TestRepeatsAreAnnounced checks that each way to start reports the warning, and that upgrades and
// starts from the last state have none (I57).
func TestRepeatsAreAnnounced(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		tm, other := w.upgradable(), w.join("tm2") // for the standby
		other.set(func() { other.plans = tm.plans })
		a, older := w.manager.API(), api.Restore{Path: w.savepoint(w.dir + "/sp")}
		expect := func(what string, lines []string, jobs ...string) {
			t.Helper()
			got := repeatsOf(lines)
			if (got == "") != (len(jobs) == 0) || slices.ContainsFunc(jobs, func(id string) bool { return !strings.Contains(got, id) }) {
				t.Errorf("%s: %q, want a warning about the jobs %q", what, lines, jobs)
			}
		}
		check := func(id string, r api.StartRequest) []string {
			return must(a.CheckStart(t.Context(), job.ID(id), r))(t).Warnings
		}
		first := string(testJob)
		expect("a check of the running job", check(first, api.StartRequest{}))
		u := w.upgrade(first, api.UpgradeRequest{Args: []string{"v2"}})
		expect("an upgrade", u.Notes)
		second := u.Job
		u = w.upgrade(second, api.UpgradeRequest{Args: []string{"v3"}, BlueGreen: true})
		expect("a blue/green upgrade", u.Notes)
		w.stop(u.Job)
		expect("a check of the last state", check(u.Job, api.StartRequest{}))
		expect("a check without state", check(u.Job, api.StartRequest{WithoutState: true}), first, second, u.Job)
		back := api.StartRequest{ID: string(secondJob), Restore: older}
		expect("a check of an older savepoint", check(first, back), first, second, u.Job)
		expect("a start from it", must(a.StartAgain(t.Context(), testJob, back))(t).Warnings, first, second, u.Job)
		var events []string
		for _, e := range must(a.Events(t.Context(), secondJob, 0, 100))(t).Events {
			events = append(events, e.Text)
		}
		expect("its events", events, first, second, u.Job)
		w.depose()
		expect("the same request", must(a.StartAgain(t.Context(), testJob, back))(t).Warnings, first, second, u.Job)
		w.until("it has a checkpoint", func() bool { return w.viewOf(secondJob).Checkpoints.Completed > 0 })
		w.stop(string(secondJob))
		s := must(a.StartAgain(t.Context(), secondJob, api.StartRequest{}))(t)
		expect("a start after going back", s.Warnings)
		u = w.upgrade(s.JobID, api.UpgradeRequest{Args: []string{"fail"}})
		expect("a rollback", u.Notes, u.NewJob) // the sink of the test plan writes immediately
		expect("a stateless upgrade", w.upgrade(u.Job, api.UpgradeRequest{Mode: api.ModeStateless}).Notes, u.Job)
	})
}

// TestRepeatsOutliveLeader checks that the events have the warning once, whether or not the leader
// that has accepted the job has written it.
func TestRepeatsOutliveLeader(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.upgradable()
		back := api.StartRequest{ID: string(secondJob), Restore: api.Restore{Path: w.savepoint(w.dir + "/sp")}}
		w.stop(string(testJob))
		must(w.manager.API().StartAgain(t.Context(), testJob, back))(t)
		for _, lost := range []bool{false, true} {
			w.stopManager()
			if lost {
				must(0, os.RemoveAll(w.dir+"/events"))(t)
			}
			w.startManager()
			w.until("it leads", w.manager.Leads)
			synctest.Wait()
			events := must(w.manager.API().Events(t.Context(), secondJob, 0, 100))(t).Events
			events = slices.DeleteFunc(events, func(e api.Event) bool { return repeatsOf([]string{e.Text}) == "" })
			if len(events) != 1 {
				t.Errorf("lost=%t: the warnings are %+v, want one", lost, events)
			}
		}
	})
}

// TestRepeatsOutliveHistory starts from an older savepoint of a job that the cluster has forgotten.
func TestRepeatsOutliveHistory(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.upgradable()
		older := w.savepoint(w.dir + "/sp")
		w.stop(string(testJob))
		w.stopManager()
		w.retain = time.Nanosecond
		<-time.After(time.Second) // virtual time
		w.startManager()
		w.until("the lineage is forgotten", func() bool {
			return len(must(w.manager.API().Lineages(t.Context()))(t).Lineages) == 0
		})
		w.depose()
		warnings := must(w.submitJob(secondJob, api.Restore{Path: older}, "job.install.name=orders"))(t)
		if !strings.Contains(repeatsOf(warnings), string(testJob)) {
			t.Errorf("warnings %q", warnings)
		}
	})
}

// TestEqualCheckpoint checks that a job continues from the retained checkpoint if the savepoint that
// was made from it is gone.
func TestEqualCheckpoint(t *testing.T) {
	for _, how := range []string{"start", "install", "start after a job without checkpoint"} {
		t.Run(how, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.upgradable("job.install.name=orders", "execution.checkpointing.interval=10 h")
				a, path, id := w.manager.API(), w.savepoint(w.dir+"/sp"), string(testJob)
				w.cancelJob(id)
				checkpoint := w.view().LastCheckpoint.Path
				if how == "start after a job without checkpoint" {
					s := must(a.StartAgain(t.Context(), testJob, api.StartRequest{}))(t)
					if id = s.JobID; s.StartedFrom != path {
						t.Errorf("started from %s, although the savepoint exists", s.StartedFrom)
					}
					w.cancelJob(id)
				}
				must(0, os.RemoveAll(path))(t)
				if c := must(a.CheckStart(t.Context(), job.ID(id), api.StartRequest{}))(t); !c.Possible || c.From != checkpoint {
					t.Errorf("check: %+v", c)
				}
				if how == "install" {
					err := w.disposed(must(a.Dispose(t.Context(), api.DisposalRequest{Path: checkpoint}))(t))
					if code(err) != "SNAPSHOT_IN_USE" {
						t.Errorf("disposal of the checkpoint: %v", err)
					}
					u := w.upgrade(id, api.UpgradeRequest{Mode: api.ModeSavepoint})
					if id = u.Job; u.Phase != api.UpgradeCompleted {
						t.Fatal(u.Error)
					}
				} else {
					id = must(a.StartAgain(t.Context(), job.ID(id), api.StartRequest{}))(t).JobID
				}
				if from := w.viewOf(job.ID(id)).StartedFrom; from == nil || from.Path != checkpoint {
					t.Errorf("started from %+v, want %s", from, checkpoint)
				}
			})
		})
	}
}

// TestCheckSubmit checks that a dry run has the warning of the start, and starts nothing.
func TestCheckSubmit(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.upgradable()
		s := Submission{ID: secondJob, Restore: api.Restore{Path: w.savepoint(w.dir + "/sp")}}
		s.Plan = must(w.manager.findJob(t.Context(), testJob))(t).master.Plan()
		w.stop(string(testJob))
		checked := repeatsOf(must(w.manager.submit(t.Context(), s, lineage.Facts{DryRun: true, Request: &lineage.Request{}}))(t).Warnings)
		if _, err := w.manager.findJob(t.Context(), secondJob); !errors.Is(err, ErrNoJob) {
			t.Fatalf("the job after the check: %v", err)
		}
		said := repeatsOf(must(w.submitJob(secondJob, s.Restore))(t))
		if checked == "" || !strings.HasPrefix(said, checked) {
			t.Errorf("the check says %q, and the start %q", checked, said)
		}
	})
}
