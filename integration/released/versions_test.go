//go:build cluster

package released

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/buildflags"
	"github.com/weirstream/weir/internal/connector/instrument"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestReleasedMixed runs a released job on a released cluster, and upgrades the cluster step by
// step. There are two rounds, each under a leader of the current version. The first uses two
// released TaskManagers and the released weir command. The second uses one released and one current
// TaskManager. In each round, the job takes checkpoints, loses each worker, is rescaled and takes a
// savepoint. Its results must equal those of an undisturbed job.
func TestReleasedMixed(t *testing.T) {
	t.Parallel()
	skipUnlessServed(t)
	c := harness.NewCluster(t, harness.Layout{JobManagers: 2, TaskManagers: 2, Etcd: true, Late: true})
	startReleased(c)
	id, finish := submitOldJob(c)
	for round := range 2 {
		leader, standby := round, 1-round
		before := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
		c.JobManagers[standby].Program = ""
		c.JobManagers[standby].Start(t)
		c.AwaitStandby(standby, leader)
		c.JobManagers[leader].Terminate(c.T)
		c.CheckUnharmed(before, "a leader of the current version")
		for _, p := range c.TaskManagers {
			before := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
			c.KillWorker(before, p)
			harness.CheckRecovered(t, c.AwaitJob(id, "has been restarted", func(j *api.Job) bool {
				return j.Incarnation > before.Incarnation && harness.IsRunning(j)
			}))
		}
		c.Must("rescale", id, "-p", "1")
		c.Must("rescale", id, "-p", "2")
		c.Must("snapshot", "verify", c.Must("savepoint", id, filepath.Join(c.Dir, "savepoints")).LastLine())
		if before = c.AwaitJob(id, "runs", harness.IsRunning); round == 0 {
			replaceDaemon(c, c.TaskManagers[1])
			c.CLI = ""
			c.AwaitJob(id, "runs on both TaskManagers again", func(j *api.Job) bool {
				return j.Incarnation > before.Incarnation && harness.IsRunning(j) && j.Parallelism == 2
			})
		}
	}
	all, err := c.Client.TaskManagers(t.Context())
	if err != nil || len(all) != 2 {
		t.Fatalf("TaskManagers %+v, %v", all, err)
	}
	for _, tm := range all {
		if len(tm.Workers) != 1 || tm.Workers[0].Version == "" ||
			tm.PID == c.TaskManagers[1].PID() && tm.Workers[0].Protocol == 0 {
			t.Errorf("version and protocol of the workers of %+v", tm)
		}
	}
	finish()
}

// TestReleasedMinors runs a released job while the daemons are upgraded, both in the supported order
// and in unsupported ones.
func TestReleasedMinors(t *testing.T) {
	t.Parallel()
	skipUnlessServed(t)
	c := harness.NewCluster(t, harness.Layout{JobManagers: 2, TaskManagers: 2, Etcd: true, Late: true})
	first, second := c.JobManagers[0], c.JobManagers[1]
	startReleased(c)
	id, finish := submitOldJob(c)
	before := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	newJob := harness.Trouble(t)
	harness.CheckError(t, c.Run("run", newJob), 5, "is too new", "upgrade the cluster first")

	// Upgrade the JobManagers first. Programs of the new version get no slots until the
	// TaskManagers are upgraded too.
	second.Start(t)
	c.AwaitStandby(1, 0)
	first.Terminate(c.T)
	c.CheckUnharmed(before, "a leader of the current version")
	harness.CheckError(t, c.Run("upgrade", id, newJob, "--", "-n", "1"), 5, "gets no slots on older TaskManagers")
	for _, p := range c.TaskManagers {
		replaceDaemon(c, p)
		before = c.AwaitJob(id, "runs on both TaskManagers again", func(j *api.Job) bool {
			return j.Incarnation > before.Incarnation && harness.IsRunning(j) && j.Parallelism == 2
		})
	}

	// Simulate a standby that was not upgraded and becomes the leader for a while.
	first.Start(t)
	c.AwaitStandby(0, 1)
	second.Terminate(c.T)
	for _, p := range c.TaskManagers {
		harness.Until(t, p.Name+" waits", func() bool {
			return strings.Contains(p.Output(), "upgrade the JobManagers first")
		})
	}
	first.Terminate(c.T)
	second.Start(t)
	c.CheckUnharmed(before, "a leader that is too old for the TaskManagers")
	finish()
	c.Must("run", newJob, "--", "-n", "1")
}

// submitOldJob waits for two slots, and submits the released everystate job. The returned function
// finish stops the job with a savepoint, resumes it, runs it to completion, and checks its results.
func submitOldJob(c *harness.Cluster) (id string, finish func()) {
	c.T.Helper()
	out := filepath.Join(c.Dir, "results")
	program := []string{releasedBinary(c.T, Newest(), everyState), "--", "--out", out, "--rate"}
	c.AwaitSlots(2)
	id = c.Submit(slices.Concat(harness.FastRecovery, []string{"-p", "2"}, program, []string{"2"})...)
	return id, func() {
		c.AwaitFinished(c.Resume(id, append(program, "5000")...))
		checkResults(c.T, out)
	}
}

// TestReleasedRefusals checks that a cluster refuses the programs and TaskManagers of the versions
// that it does not serve, that a newer command submits nothing, and that none of them harms a job.
func TestReleasedRefusals(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 2, Slots: 2, Late: true})
	c.JobManagers[0].Start(t)
	c.TaskManagers[0].Start(t)
	c.AwaitSlots(2)
	job := harness.Numbering{Output: filepath.Join(c.Dir, "output"), N: 100_000}
	id := c.Submit(slices.Concat(harness.FastRecovery, []string{"-p", "1", harness.Trouble(t)}, job.Args(10))...)
	before := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	tooOld, tooNew := oldestServed-1, weirpb.MinorOf(buildflags.Version())+1
	for _, x := range []struct {
		minor         weirpb.Minor
		weir, program string
		refusal       string
	}{
		{tooOld, releasedBinary(t, Newest(), "./cmd/weir"), releasedBinary(t, Newest(), trouble), "too old"},
		{tooNew, harness.Weir(t), harness.Trouble(t), "too new"},
	} {
		program := asVersion(t, x.program, x.minor)
		harness.CheckError(t, c.Run("run", program), 5, x.refusal)
		harness.CheckError(t, c.Run(slices.Concat([]string{"upgrade", id, program}, job.Args(10))...), 5, x.refusal)

		p := c.TaskManagers[1]
		p.Program = asVersion(t, x.weir, x.minor)
		p.Start(t)
		p.AwaitLog(t, x.refusal)
		if all, err := c.Client.TaskManagers(t.Context()); err != nil || len(all) != 1 {
			t.Errorf("a TaskManager of %v has registered: %+v, %v", x.minor, all, err)
		}
		p.Close()
	}
	c.CLI = asVersion(t, harness.Weir(t), tooNew)
	harness.CheckError(t, c.Run("run", harness.Trouble(t)), 5, "too new")
	c.CheckUnharmed(before, "a refused version")
}

// TestReleasedChaos checks that `weir chaos` refuses a program that is too old, and above all one that
// ignores the request to replace its sinks, as those of 0.1 do.
func TestReleasedChaos(t *testing.T) {
	t.Parallel()
	program := releasedBinary(t, Newest(), trouble)
	for _, old := range []string{
		asVersion(t, program, oldestServed-1),
		patched(t, program, regexp.MustCompile(instrument.Env), "WEIR_UNKNOWN"),
	} {
		out := filepath.Join(t.TempDir(), "output")
		harness.CheckError(t, harness.Begin(t, "chaos", old, "--", "--n", "100", "--output", out).Await(), 5)
		if _, err := os.Stat(out); !os.IsNotExist(err) {
			t.Errorf("the program has used its real sink: %v", err)
		}
	}
}

// asVersion returns a copy of a binary that reports a different minor version. To avoid another
// build, it patches the version in the copy of flags.mk that is embedded in the binary.
func asVersion(t *testing.T, binary string, minor weirpb.Minor) string {
	t.Helper()
	return patched(t, binary, versionLine, "VERSION:="+minor.String()+".0")
}

// patched returns a copy of a binary in which the only match of old is replaced. The replacement is
// padded with spaces, and must not be longer than the match.
func patched(t *testing.T, binary string, old *regexp.Regexp, replacement string) string {
	t.Helper()
	text, err := os.ReadFile(binary)
	found := old.FindAll(text, -1)
	if err != nil || len(found) != 1 || len(found[0]) < len(replacement) {
		t.Fatalf("%s has %q, want one match of %v with room for %q: %v", binary, found, old, replacement, err)
	}
	copy(found[0], fmt.Sprintf("%-*s", len(found[0]), replacement))
	path := filepath.Join(t.TempDir(), filepath.Base(binary))
	// Block forks during the write. A forked child would inherit the open file, and executing the
	// file would then fail with ETXTBSY.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, text, 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}
