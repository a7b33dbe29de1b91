//go:build cluster

package released

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
)

// everyState is the package of a job that keeps every kind of state, and writes output only when
// its input ends.
const everyState = "./integration/released/everystate"

// tableLoad joins a stream with a table, and changeFeed reads a table of PostgreSQL. Both need 0.3 or
// later.
const (
	tableLoad  = "./integration/released/tableload"
	changeFeed = "./integration/released/changefeed"
)

// midway has jobs that stall in the middle of their work. It needs 0.4 or later.
const midway = "./integration/released/midway"

// release is the released commit whose programs and daemons these tests run. The gate tests the
// newest one, and `make test-releases` the earlier ones.
var release = flag.String("release", Newest(), "the released `commit` whose programs are run")

// The releases of 0.1 and 0.2.
const first01, last01, only02 = "65fb166", "9f1c307", "8c3c671"

// withoutTables lists the releases that have no tables, job manifests or scheduled savepoints.
var withoutTables = []string{first01, last01, only02}

// withoutViews lists the releases that have no views, and so can't build midway.
var withoutViews = []string{first01, last01, only02, "437ba44"}

// releaseIs reports whether the release under test is one of these.
func releaseIs(commits ...string) bool { return slices.Contains(commits, (*release)[:7]) }

// releasedBinary builds a main package from the source of a release, once for all tests, and
// returns the path of the binary. The source of this package's jobs is always the current one.
func releasedBinary(t testing.TB, commit, pkg string) string {
	t.Helper()
	requireCommit(t, commit)
	source := harness.BuildOnce(t, filepath.Join(commit[:7], "source"), func(dir string) error {
		err := Unpack(commit, dir)
		for _, job := range []string{everyState, backlog, tableLoad, changeFeed, midway} {
			program := filepath.Join(dir, job)
			err = errors.Join(err, os.RemoveAll(program), os.CopyFS(program, os.DirFS(filepath.Join(harness.Root, job))))
		}
		return err
	})
	return harness.BuildOnce(t, filepath.Join(commit[:7], filepath.Base(pkg)), func(out string) error {
		return Build(source, pkg, out)
	})
}

// TestReleasedJobs checks that a current cluster can checkpoint, restart, rescale, stop and resume
// jobs whose programs were built with the release. A skip needs a program of 0.2 or later.
func TestReleasedJobs(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 2, Slots: 3})
	t.Run("quiet", func(t *testing.T) {
		program := []string{releasedBinary(t, *release, "./examples/quiet"), "--", "--clicks", "-1"}
		id := c.Resume(exerciseJob(c, program...), program...)
		c.AwaitJob(id, "has a checkpoint after resuming", harness.HasCheckpoint(1))
		harness.Until(t, "output in the log", func() bool {
			return strings.Contains(c.Must("logs", id).Stdout, "went quiet after")
		})
		if s := c.Run("profile", id, "--goroutines"); releaseIs(first01) {
			harness.CheckError(t, s, 4, "build it again")
		} else if !strings.Contains(s.Stdout, "=== quiet[1] on ") {
			t.Errorf("no stacks of the last subtask: %.500v", s)
		}
		c.Must("cancel", id)
	})
	t.Run("chaos", func(t *testing.T) { // such a program would write to its real sinks
		r := harness.Begin(t, "chaos", releasedBinary(t, last01, trouble), "--", "--mode", "panic").Await()
		harness.CheckError(t, r, 5, "PROGRAM_TOO_OLD")
	})
	t.Run("every state", func(t *testing.T) {
		out := filepath.Join(c.Dir, "results")
		program := []string{releasedBinary(t, *release, everyState), "--", "--out", out, "--rate"}
		c.AwaitFinished(c.Resume(exerciseJob(c, append(program, "5")...), append(program, "5000")...))
		checkResults(t, out)
	})
	t.Run("standby copies", func(t *testing.T) {
		args := []string{"--", "--out", filepath.Join(c.Dir, "copied"), "--rate", "5"}
		program := []string{"-D", "state.standby-copies=1", releasedBinary(t, *release, everyState)}
		j := c.AwaitJob(c.Submit(slices.Concat(harness.FastRecovery, program, args)...), "has a checkpoint", harness.HasCheckpoint(1))
		if hosts := j.Copies.Uncovered; len(hosts) != 1 || hosts[0].Reason != "older-program" {
			t.Errorf("the copies are %+v", j.Copies)
		}
		id := c.Must(append([]string{"upgrade", j.ID, harness.Binary(t, everyState)}, args...)...).LastLine()
		if hosts := c.Describe(id).Copies.Uncovered; len(hosts) != 1 || hosts[0].Reason != "no-host" {
			t.Errorf("after an upgrade to this release, the uncovered hosts are %+v", hosts)
		}
		c.Must("cancel", id)
	})
	t.Run("skip", func(t *testing.T) {
		id := c.Submit(slices.Concat(harness.FastRecovery, []string{releasedBinary(t, last01, trouble), "--", "--mode", "panic"})...)
		c.AwaitJob(id, "fails again and again", func(j *api.Job) bool { return j.Restarts > 3 })
		refused := c.Run("skip", id)
		harness.CheckError(t, refused, 4, "build the program again")
		id = c.Follow(refused.Stderr, advice.ReplaceFailing(id), "PROGRAM", harness.Trouble(t)).LastLine()
		c.Must("skip", id, "--id", c.AwaitJob(id, "names the record", func(j *api.Job) bool { return j.Poison != nil }).Poison.ID)
		c.Must("cancel", id)
	})
}

// TestReleasedUpgrade replaces the daemons of a released cluster with current ones while a job
// runs. The new daemons reuse the old data folders. Replacing the JobManager must not disturb the
// job, and the job must recover after the TaskManager is replaced.
func TestReleasedUpgrade(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2, Late: true})
	startReleased(c, *release)
	c.AwaitSlots(2)
	out := filepath.Join(c.Dir, "results")
	program := []string{releasedBinary(t, *release, everyState), "--", "--out", out, "--rate"}
	id := c.Submit(slices.Concat(harness.FastRecovery, program, []string{"5"})...)
	before := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	replaceDaemon(c, c.JobManagers[0])
	c.CheckUnharmed(before, "a new JobManager")
	replaceDaemon(c, c.TaskManagers[0])
	c.CLI = ""
	c.AwaitJob(id, "has been restarted", func(j *api.Job) bool { return j.Restarts > 0 && harness.IsRunning(j) })
	c.AwaitFinished(c.Resume(id, append(program, "5000")...))
	checkResults(t, out)
}

// startReleased starts the first JobManager and all TaskManagers with the released weir binary. The
// cluster must have been created with Layout.Late. Commands also use the released binary until the
// caller resets c.CLI, because a released cluster refuses jobs from the current command.
func startReleased(c *harness.Cluster, commit string) {
	c.T.Helper()
	c.CLI = releasedBinary(c.T, commit, "./cmd/weir")
	for _, p := range append([]*harness.Process{c.JobManagers[0]}, c.TaskManagers...) {
		p.Program = c.CLI
		p.Start(c.T)
	}
}

// replaceDaemon stops a daemon and starts it again with the current weir binary.
func replaceDaemon(c *harness.Cluster, p *harness.Process) {
	c.T.Helper()
	p.Terminate(c.T)
	p.Program = ""
	p.Start(c.T)
}

// exerciseJob submits a job and puts it through a checkpoint, a restart after its worker is killed,
// a rescale and a savepoint. It returns the id of the job, which is still running.
func exerciseJob(c *harness.Cluster, program ...string) (id string) {
	c.T.Helper()
	id = c.Submit(slices.Concat(harness.FastRecovery, []string{"-p", "1"}, program)...)
	j := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	c.KillWorker(j, c.TaskManagerOf(j))
	harness.CheckRecovered(c.T, c.AwaitJob(id, "has been restarted", func(j *api.Job) bool {
		return j.Restarts > 0 && harness.IsRunning(j)
	}))
	c.Must("rescale", id, "-p", "2")
	if j := c.AwaitJob(id, "runs", harness.IsRunning); j.Parallelism != 2 {
		c.T.Errorf("parallelism %d after the rescale", j.Parallelism)
	}
	c.Must("snapshot", "verify", c.Must("savepoint", id, filepath.Join(c.Dir, "savepoints")).LastLine())
	return id
}

// checkResults checks that the output in dir equals that of an undisturbed everystate job.
func checkResults(t testing.TB, dir string) {
	t.Helper()
	want, err := os.ReadFile(filepath.Join(harness.Root, everyState, "testdata", "results.txt"))
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(string(want), strings.Join(harness.Published(t, dir), "")); d != "" {
		t.Errorf("results differ (-want +got):\n%s", d)
	}
}
