//go:build cluster

package released

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/buildflags"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestReleasedMixed runs a released job on a released cluster, and upgrades the cluster step by
// step. There are two rounds, each under a leader of the current version. The first uses two
// released TaskManagers and the released weir command. The second uses one released and one current
// TaskManager. In each round, the job takes checkpoints, loses each worker, is rescaled and takes a
// savepoint. Its results must equal those of an undisturbed job.
func TestReleasedMixed(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{JobManagers: 2, TaskManagers: 2, Etcd: true, Late: true})
	startReleased(c, *release)
	id, finish := submitOldJob(c)
	refusal := "is too new"
	if releaseIs(first01, last01) {
		refusal = "the cluster runs 0.1"
	}
	harness.CheckError(t, harness.Begin(t, "-m", c.REST[0], "run", harness.Trouble(t)).Await(), 5, refusal)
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

// TestReleasedMinors runs a released job while the daemons are upgraded to the next minor version
// and then to a much later one, both in the supported order and in unsupported ones.
func TestReleasedMinors(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{JobManagers: 2, TaskManagers: 2, Etcd: true, Late: true})
	first, second := c.JobManagers[0], c.JobManagers[1]
	c.CLI = releasedBinary(t, *release, "./cmd/weir")
	c.TaskManagers[0].Program = c.CLI
	ofJob := weirpb.MinorOf(strings.Fields(c.Must("version").Stdout)[1])
	c.CLI = asVersion(c, harness.Weir(t), ofJob+1)
	first.Program, c.TaskManagers[1].Program = c.CLI, c.CLI
	for _, p := range append([]*harness.Process{first}, c.TaskManagers...) {
		p.Start(t)
	}
	id, finish := submitOldJob(c)
	before := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	nextMajor := weirpb.MinorOf("1.7")
	later := asVersion(c, harness.Weir(t), nextMajor)
	newJob := asVersion(c, harness.Trouble(t), nextMajor)
	harness.CheckError(t, c.Run("run", newJob), 5, "is too new", "upgrade the cluster first")

	// Upgrade the JobManagers first. Programs of the new version get no slots until the
	// TaskManagers are upgraded too.
	second.Program = later
	second.Start(t)
	c.AwaitStandby(1, 0)
	first.Terminate(c.T)
	c.CheckUnharmed(before, "a leader of the next major version")
	harness.CheckError(t, c.Run("upgrade", id, newJob, "--", "-n", "1"), 5, "gets no slots on older TaskManagers")
	for _, p := range c.TaskManagers {
		p.Terminate(c.T)
		p.Program = later
		p.Start(t)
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
	program := []string{releasedBinary(c.T, *release, everyState), "--", "--out", out, "--rate"}
	c.AwaitSlots(2)
	id = c.Submit(slices.Concat(harness.FastRecovery, []string{"-p", "2"}, program, []string{"2"})...)
	return id, func() {
		c.AwaitFinished(c.Resume(id, append(program, "5000")...))
		checkResults(c.T, out)
	}
}

// asVersion returns a copy of a current binary that reports a different minor version. To avoid
// another build, it patches the version in the copy of flags.mk that is embedded in the binary.
func asVersion(c *harness.Cluster, binary string, minor weirpb.Minor) string {
	c.T.Helper()
	own := []byte("VERSION := " + buildflags.Version())
	other := bytes.Repeat([]byte(" "), len(own))
	copy(other, "VERSION:="+minor.String()+".0")
	text, err := os.ReadFile(binary)
	if err != nil || bytes.Count(text, own) != 1 {
		c.T.Fatalf("find %q in %s: %v", own, binary, err)
	}
	path := filepath.Join(c.Dir, filepath.Base(binary)+"-"+minor.String())
	// Block forks during the write. A forked child would inherit the open file, and executing the
	// file would then fail with ETXTBSY.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, bytes.Replace(text, own, other, 1), 0o700); err != nil {
		c.T.Fatal(err)
	}
	return path
}
