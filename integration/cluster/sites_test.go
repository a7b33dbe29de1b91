//go:build cluster

package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
)

// twoSites are two clusters whose jobs share the output.
type twoSites struct {
	*advised      // with the cluster that runs the job
	a, b          *harness.Cluster
	lineage       string
	replica, back string // the copies of the storage folders of a and b
	config        string // the configuration file of a's JobManager, once it has returned
}

// newTwoSites installs the job "orders" at the first site.
func newTwoSites(t *testing.T, flags ...string) *twoSites {
	dir := harness.Folder(t)
	s := &twoSites{
		advised: newAdvised(t, harness.Layout{InStorage: true}), b: harness.NewCluster(t, harness.Layout{InStorage: true, TaskManagers: 1}),
		replica: dir + "/replica", back: dir + "/back", config: dir + "/weir.yaml",
	}
	s.a = s.Cluster
	s.Must(s.command(append([]string{"upgrade", "--install", "orders", "-D", "pipeline.name=orders"}, flags...)...)...)
	s.lineage = s.continues()
	harness.Until(t, "the folder has the program", func() bool {
		return strings.Contains(s.Run("recover", s.Storage(), "-o", "jsonl").Stdout, `"program"`)
	})
	return s
}

// copyLive makes cp fail only for other reasons than a file that the running cluster has deleted meanwhile.
const copyLive = `cp() { ! LC_ALL=C command cp "$@" 2>&1 | grep -v 'No such file or directory$' >&2; }`

// followPage runs a section of docs/disaster-recovery.md, which must print no warning.
func (s *twoSites) followPage(heading string) {
	s.t.Helper()
	script := strings.NewReplacer(
		"site-a:8081", s.a.REST[0], "site-b:8081", s.b.REST[0], "/shared/weir", s.a.Storage(), "/standby/weir", s.b.Storage(),
		"/replica/weir", s.replica, "/back/weir", s.back, "/etc/weir/weir.yaml", s.config,
	).Replace(harness.DocScript(s.t, "disaster-recovery.md", heading))
	r := s.Shell("set -e\n" + copyLive + "\n" + script).Await()
	if r.Code != 0 || strings.Contains(r.Stderr, "warning") {
		s.t.Fatalf("%s: %v", heading, r)
	}
}

// loseFirst ends the first site, and leaves a replica.
func (s *twoSites) loseFirst() {
	s.a.JobManagers[0].Kill(s.t)
	s.a.TaskManagers[0].Kill(s.t)
	harness.Until(s.t, "the storage folder is copied", func() bool { // the worker may still be ending
		return s.Shell("cp -a "+s.a.Storage()+"/. "+s.replica).Await().Code == 0
	})
	s.Cluster = s.b
}

// TestPlannedMoveAndBack follows docs/disaster-recovery.md there and back twice.
func TestPlannedMoveAndBack(t *testing.T) {
	t.Parallel()
	const folder = "execution.checkpointing.savepoint-dir"
	savepoints := harness.Folder(t)
	s := newTwoSites(t, "-D", "execution.checkpointing.savepoint-interval=1h", "-D", folder+"="+savepoints)
	arrives := func(c *harness.Cluster, replica, savepoints string) {
		t.Helper()
		s.Cluster = c
		id := s.continues()
		s.Must("recover", "--start", replica, "orders")
		j := s.Describe(s.RunningJob(t))
		if j.ID != id || j.Settings["job.install.name"] != "orders" || j.Settings[folder] != savepoints ||
			j.Settings["execution.checkpointing.savepoint-interval"] == "" {
			t.Fatalf("want job %s with its name, its schedule and the folder %s: %+v", id, savepoints, j)
		}
	}
	for range 2 {
		s.followPage("A planned move")
		arrives(s.b, s.replica, s.b.Storage()+"/savepoints")
		s.followPage("The way back")
		arrives(s.a, s.back, savepoints)
	}
}

// TestWayBackAfterLoss lets the first site return, as docs/disaster-recovery.md says and unattended.
func TestWayBackAfterLoss(t *testing.T) {
	t.Parallel()
	lose := func(t *testing.T) (s *twoSites, covered int) {
		t.Parallel()
		s = newTwoSites(t)
		covered = len(s.times)
		s.loseFirst()
		s.Must("recover", "--start", s.replica)
		s.repeatsFrom(covered)
		return s, covered
	}
	t.Run("held", func(t *testing.T) {
		s, _ := lose(t)
		s.followPage("When the first site returns")
		s.a.JobManagers[0].Args = append(s.a.JobManagers[0].Args, "--config", s.config)
		s.a.Start()
		if j := s.a.Describe(s.lineage); !j.Held {
			t.Fatalf("the first site runs: %+v", j)
		}
		s.followPage("The way back")
		s.Cluster = s.a
		s.continues()
	})
	t.Run("both have run", func(t *testing.T) {
		s, covered := lose(t)
		s.Must("stop", "orders", "-p", s.Storage()+"/savepoints")
		s.Cluster = s.a
		s.a.Start()
		s.AwaitCheckpoints(s.lineage, 2)
		said := s.refused("BOTH_SITES_RAN", "recover", "--start", s.b.Storage(), "orders")
		s.follow(said, advice.RecoverAgain(advicetest.Any, s.lineage, advice.ByCancel, s.b.Storage(), s.lineage))
		if from := s.Describe(s.repeatsFrom(covered)).StartedFrom.Path; !strings.HasPrefix(from, s.b.Storage()) {
			t.Errorf("the job continues from %s", from)
		}
	})
}

// TestOutputBehind follows the warnings about an output that lacks the newest files.
func TestOutputBehind(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--dry-run", "--start"} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			s := newTwoSites(t, "-D", "execution.checkpointing.num-retained=500")
			covered := len(s.times)
			arrived, _ := filepath.Glob(s.numbers.Output + "/[^.]*")
			s.continues()
			s.continues()
			s.loseFirst()
			all, _ := filepath.Glob(s.numbers.Output + "/*")
			for _, file := range all {
				if !slices.Contains(arrived, file) {
					os.Remove(file)
				}
			}
			said := s.Must("recover", flag, s.replica).Stderr
			const lacks = `the target of sink "out" lacks `
			_, warning, _ := strings.Cut(said, lacks)
			if id := s.RunningJob(t); flag == "--start" {
				if events := s.Must("events", id).Stdout; !strings.Contains(events, lacks) {
					t.Errorf("the events lack the warning:\n%s", events)
				}
				s.Must("cancel", id) // the hint must also work if the job has ended since
				s.follow(warning, advice.RecoverAgain(advicetest.Any, id, advice.ByCancel, s.replica, s.lineage, "-s", advicetest.Any))
			} else if id == "" {
				s.follow(warning, advice.RecoverFrom(advicetest.Any, s.replica, s.lineage, "-s", advicetest.Any))
			} else {
				t.Fatal("the dry run has started a job")
			}
			s.repeatsFrom(covered)
		})
	}
}
