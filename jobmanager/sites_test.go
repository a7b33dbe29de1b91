package jobmanager

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestManifestOfStoppedJob checks that the manifest stays exactly as long as the savepoint of the stop
// is the state to continue from.
func TestManifestOfStoppedJob(t *testing.T) {
	for name, obsolete := range map[string]func(w *world, savepoint string){
		"start": func(w *world, _ string) {
			w.onlyRuns(must(w.manager.API().StartAgain(w.t.Context(), testJob, api.StartRequest{}))(w.t).JobID)
		},
		"run -s": func(w *world, savepoint string) {
			id := strings.Repeat("a", 32)
			must(w.submitJob(job.ID(id), api.Restore{Path: savepoint}))(w.t)
			w.onlyRuns(id)
		},
		"expiry": func(w *world, _ string) {
			w.tms[0].leave()
			w.stopManager()
			<-time.After(30 * 24 * time.Hour) // virtual time
			w.startManager()
			<-time.After(time.Hour)
		},
	} {
		inWorld(t, func(t *testing.T, w *world) {
			w.upgradable()
			savepoint := w.stop(string(testJob))
			w.depose()
			if m := w.manifestOf(testJob); m.Savepoint != savepoint || len(m.Published) != 1 {
				t.Errorf("after the stop: %v", m)
			}
			if _, r := w.recoveryOf(w.dir, nil); r.Restore.Path != savepoint {
				t.Errorf("a recovery starts from %s", r.Restore.Path)
			}
			obsolete(w, savepoint)
			if _, err := os.Stat(filepath.Join(w.dir, "checkpoints", string(testJob))); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("%s: the job's folder is left: %v", name, err)
			}
		})
	}
}

// TestLossDuringUpgrade checks that a program that has no checkpoint yet is not the one that is recovered.
func TestLossDuringUpgrade(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first := w.dir
		w.upgradable("execution.checkpointing.interval=1h")
		u := must(w.manager.API().Upgrade(t.Context(), testJob, api.UpgradeRequest{Args: []string{"v2"}}))(t)
		w.until("the new job has a manifest and a program", func() bool {
			return len(must(filepath.Glob(filepath.Join(first, "checkpoints", u.NewJob, "_job/[mp]*")))(t)) == 2
		})
		tm := w.loseHAStore(t.TempDir())
		id := w.recovered(first, map[string]string{"execution.checkpointing.interval": "1s"})
		if args := must(w.manager.findJob(t.Context(), id))(t).master.Plan().Args; len(args) > 0 {
			t.Errorf("the job has the arguments %q", args)
		}
		tm.set(func() {
			for _, d := range tm.deployed {
				if !d.OnCopy || d.Drill || !slices.Equal(d.Predecessors, []string{string(testJob), u.NewJob}) {
					t.Errorf("on a copy %v, drill %v, predecessors %q", d.OnCopy, d.Drill, d.Predecessors)
				}
			}
		})
	})
}

// TestRecoveryContinuesOwnState repeats a recovery after the recovered job was stopped.
func TestRecoveryContinuesOwnState(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first := w.dir
		w.upgradable()
		w.checkpoints(2)
		w.loseHAStore(t.TempDir())
		savepoint := w.stop(string(w.recovered(first, nil)))
		id, r := w.recoveryOf(first, nil)
		r.Upload = ""
		r.Recovery.Chosen = true
		if _, err := w.manager.API().StartAgain(t.Context(), id, r); code(err) != "JOB_ENDED" {
			t.Errorf("with -s: %v", err)
		}
		r.Recovery.Chosen = false
		other := r
		other.Args = []string{"elsewhere"}
		if _, err := w.manager.API().StartAgain(t.Context(), id, other); code(err) != "JOB_ENDED" {
			t.Errorf("with other arguments: %v", err)
		}
		revoked := identity.WithAllowList(t.Context(), func([]byte) error { return api.ErrDenied })
		if _, err := w.manager.API().StartAgain(revoked, id, r); !errors.Is(err, api.ErrDenied) {
			t.Errorf("with a program that may no longer run: %v", err)
		}
		if c := must(w.manager.API().CheckStart(t.Context(), id, r))(t); c.From != savepoint || len(w.live()) > 0 {
			t.Errorf("the dry run: %+v", c)
		}
		if s := must(w.manager.API().StartAgain(t.Context(), id, r))(t); s.StartedFrom != savepoint || len(s.Warnings) > 0 {
			t.Errorf("the start: %+v", s)
		}
	})
}

// TestAgreedSnapshotIsWhole checks that the warning about a target names no snapshot that can't be started.
func TestAgreedSnapshotIsWhole(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first := w.dir
		w.upgradable("execution.checkpointing.num-retained=9")
		w.checkpoints(5)
		tm := w.loseHAStore(t.TempDir())
		folder := filepath.Join(first, "checkpoints", string(testJob))
		must(0, os.WriteFile(folder+"/chk-3/_metadata", nil, 0o666))(t)
		tm.set(func() {
			plans := tm.plans
			tm.plans = func(q *weirpb.MakePlan) (*weirpb.ProgramPlan, error) {
				made, err := plans(q)
				for _, at := range q.CheckTargets.GetSnapshots() {
					answer := &weirpb.TargetCheck{Snapshot: at, Uid: "out"}
					made.TargetChecks = append(made.TargetChecks, answer)
					if at <= folder+"/chk-3" {
						break
					}
					answer.Lacks = "a file"
				}
				return made, err
			}
		})
		id, r := w.recoveryOf(first, nil)
		r.ID = string(secondJob)
		must(w.manager.API().StartAgain(t.Context(), id, r))(t)
		w.depose() // the client repeats its request
		s := must(w.manager.API().StartAgain(t.Context(), id, r))(t)
		if s.StartedFrom != r.Restore.Path || !slices.ContainsFunc(s.Warnings, func(text string) bool {
			return strings.HasPrefix(text, `the target of sink "out" lacks a file`) && strings.HasSuffix(text, " is "+folder+"/chk-2")
		}) {
			t.Errorf("%+v", s)
		}
	})
}
