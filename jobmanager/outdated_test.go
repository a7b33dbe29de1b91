package jobmanager

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/internal/base/buildflags"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/lineage"
)

const tooOld = "0.4.0"

// runOldJob runs testJob with a program that is too old for this release, until it has checkpoints.
// The JobManager has no version yet, so it accepts that program.
func (w *world) runOldJob() *scriptedTM {
	w.t.Helper()
	w.retain = 20 * time.Second
	w.binary = must(w.manager.API().Upload(w.t.Context(), "orders", strings.NewReader("a program"), anyBinary))(w.t).SHA256
	tm := w.joinReporting("tm1")
	planAs(tm, tooOld)
	plan := testPlan()
	plan.WeirVersion = tooOld
	key, value, _ := strings.Cut(deleteOnCancellation, "=")
	_, _, err := w.manager.Submit(w.t.Context(), Submission{ID: testJob, Plan: plan, BinarySHA256: w.binary, Settings: map[string]string{
		"parallelism.default": "1", "execution.checkpointing.interval": "1 s", key: value,
	}})
	must(0, err)(w.t)
	w.checkpoints(2)
	return tm
}

// upgradeCluster replaces the JobManager with one of this release, and has programs built with it too.
func (w *world) upgradeCluster() {
	for _, tm := range w.tms {
		planAs(tm, buildflags.Version())
	}
	w.stopManager()
	w.store.SetFault(nil)
	w.version = buildflags.Version()
	w.startManager()
}

// expire lets the time of the job history pass, and has a new leader delete what has expired.
func (w *world) expire() {
	<-time.After(2 * w.retain) // virtual time
	w.depose()
	w.until("the TaskManagers are back", func() bool {
		all, _ := w.manager.API().TaskManagers(w.t.Context())
		return len(all) == len(w.tms)
	})
	synctest.Wait()
}

// outdatedJob lets the job history expire, and returns the one outdated job. No job may run.
func (w *world) outdatedJob() *api.Job {
	w.t.Helper()
	w.expire()
	all := must(w.manager.API().Jobs(w.t.Context()))(w.t)
	if len(all) != 1 || !all[0].Outdated || all[0].State != api.StateCanceled {
		for _, j := range all {
			w.t.Logf("job %s is %s, outdated: %t", j.ID, j.State, j.Outdated)
		}
		w.t.Fatal("want only an outdated job")
	}
	return all[0]
}

// continueRebuilt upgrades an outdated job, whose successor must start from a checkpoint from the id least on.
func (w *world) continueRebuilt(id string, least uint64) {
	w.t.Helper()
	u := w.upgrade(id, api.UpgradeRequest{Args: []string{"rebuilt"}, Mode: api.ModeLastState})
	if u.Error != nil {
		w.t.Fatal(u.Error)
	}
	if from := w.viewOf(job.ID(u.Job)).Checkpoints.RestoredFrom; from == nil || from.ID < least {
		w.t.Errorf("the job continues from %+v, want checkpoint %d or a later one", from, least)
	}
	outdated := slices.ContainsFunc(must(w.manager.API().Jobs(w.t.Context()))(w.t), func(j *api.Job) bool { return j.Outdated })
	if live := w.live(); !slices.Equal(live, []string{u.Job}) || outdated {
		w.t.Errorf("jobs %q run; one is outdated: %t", live, outdated)
	}
}

// TestOutdatedJob checks that a leader ends a job whose program is too old without deploying it, that
// neither its retention nor the job history deletes its state, and that a rebuilt program continues it.
func TestOutdatedJob(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		tm := w.runOldJob()
		newest := w.view().LastCheckpoint.ID
		w.upgradeCluster()
		j := w.outdatedJob()
		if tm.saw("stop") == 0 || tm.saw("deploy") != 1 {
			t.Errorf("want the worker stopped and no other deployment: %q", tm.commands())
		}
		if !strings.Contains(j.LastFailure.Cause, "built with Weir "+tooOld) || len(w.metadataFiles()) == 0 {
			t.Errorf("the cause is %q, and the checkpoints are %q", j.LastFailure.Cause, w.metadataFiles())
		}
		for hint, r := range map[advice.Hint]api.StartRequest{
			advice.ContinueRebuilt(j.ID, false): {},
			advice.WithRebuilt():                {WithoutState: true},
		} {
			_, checked := w.manager.API().CheckStart(t.Context(), testJob, r)
			_, started := w.manager.API().StartAgain(t.Context(), testJob, r)
			for _, err := range []error{checked, started} {
				if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != "PROGRAM_TOO_OLD" || !slices.Equal(e.Hints, advice.Lines(hint)) {
					t.Errorf("a start with the old program: %#v, want the hint %v", err, hint)
				}
			}
		}
		w.continueRebuilt(j.ID, newest)
	})
}

// TestOutdatedJobIsNotRolledBackTo checks that the state waits for another program if the rebuilt one fails.
func TestOutdatedJobIsNotRolledBackTo(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.runOldJob()
		newest := w.view().LastCheckpoint.ID
		w.upgradeCluster()
		u := w.upgrade(w.outdatedJob().ID, api.UpgradeRequest{Args: []string{"fail"}, Mode: api.ModeLastState})
		hint := advice.UpgradeFromLastState(u.Job, "when the cause is fixed").String()
		if e := u.Error; e == nil || e.Code != lineage.NotStarted || !strings.Contains(e.Error(), "does not run") || !slices.Contains(e.Hints, hint) {
			t.Fatalf("%#v", e)
		}
		if j := w.outdatedJob(); j.ID != u.Job {
			t.Errorf("job %s is outdated, want %s", j.ID, u.Job)
		}
		w.continueRebuilt(u.Job, newest)
	})
}

// TestOutdatedJobIsRunFrom checks that a job from its checkpoint ends the wait only if it has the same
// arguments. The printed command would then publish all results twice.
func TestOutdatedJobIsRunFrom(t *testing.T) {
	for _, args := range [][]string{nil, {"--out", "elsewhere"}} {
		inWorld(t, func(t *testing.T, w *world) {
			w.runOldJob()
			w.upgradeCluster()
			plan := testPlan()
			plan.Args = args
			_, _, err := w.manager.Submit(t.Context(), Submission{
				ID: secondJob, Plan: plan, BinarySHA256: w.binary, Restore: api.Restore{Path: w.outdatedJob().LastCheckpoint.Path},
			})
			must(0, err)(t)
			all := must(w.manager.API().Jobs(t.Context()))(t)
			if waits := slices.ContainsFunc(all, func(j *api.Job) bool { return j.Outdated }); waits != (args != nil) {
				t.Errorf("beside a job with the arguments %q, the job is outdated: %t", args, waits)
			}
		})
	}
}

// TestCancelOfOutdatedJob checks that the checkpoint of such a job can be deleted only after a cancel, which
// also lets the job expire.
func TestCancelOfOutdatedJob(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.runOldJob()
		w.upgradeCluster()
		path := w.outdatedJob().LastCheckpoint.Path
		dispose := func() error {
			return w.disposed(must(w.manager.API().Dispose(t.Context(), api.DisposalRequest{Path: path}))(t))
		}
		refusal, ok := errors.AsType[*api.Error](dispose())
		if !ok {
			t.Fatal("the checkpoint is deleted")
		}
		advicetest.Command(t, strings.Join(refusal.Hints, "\n"), advice.GiveUpOutdated(string(testJob)))
		for range 2 {
			must(0, w.manager.Cancel(t.Context(), testJob))(t)
			if j := w.view(); j.Outdated || j.State != api.StateCanceled {
				t.Errorf("the job is %s, outdated: %t", j.State, j.Outdated)
			}
		}
		w.expire()
		if all := must(w.manager.API().Jobs(t.Context()))(t); len(all) != 0 || len(w.metadataFiles()) == 0 {
			t.Errorf("%d jobs are listed, and the checkpoints are %q", len(all), w.metadataFiles())
		}
		must(0, dispose())(t)
	})
}

// TestOutdatedUpgrade upgrades the cluster before each transaction of an upgrade between two programs
// that are too old. The upgrade must end, and leave one job from which a rebuilt program continues.
func TestOutdatedUpgrade(t *testing.T) {
	for _, r := range []api.UpgradeRequest{
		{Args: []string{"v2"}}, {Args: []string{"fail"}}, {Args: []string{"v2"}, BlueGreen: true}, {Args: []string{"v2"}, FromCheckpoint: true},
	} {
		for n, reached := int64(1), true; reached; n++ {
			t.Run(fmt.Sprint(r.Args, r.BlueGreen, r.FromCheckpoint, n), func(t *testing.T) {
				reached = false
				inWorld(t, func(t *testing.T, w *world) {
					w.runOldJob()
					planAs(w.joinReporting("tm2"), tooOld)
					w.checkpoints(3)
					newest := w.view().LastCheckpoint.ID
					id := must(w.manager.API().Upgrade(t.Context(), testJob, r))(t).ID
					var count atomic.Int64
					w.store.SetFault(func(ha.Txn) (bool, error) {
						if count.Add(1) < n {
							return false, nil
						}
						return false, ha.ErrUnknown
					})
					w.until("the upgrade has ended or is stuck", func() bool {
						reached = count.Load() >= n
						u, _ := w.manager.API().UpgradeStatus(t.Context(), id)
						return reached || u != nil && u.Ended()
					})
					w.upgradeCluster()
					w.upgradeEnds(id)
					w.continueRebuilt(w.outdatedJob().ID, newest)
				})
			})
		}
	}
}
