//go:build cluster

package released

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// TestReleasedUpgrade replaces the daemons of a released cluster with current ones while a job
// runs. The new daemons reuse the old data folders, and with them the embedded etcd. Replacing the
// JobManager must not disturb the job, and the job must recover after the TaskManager is replaced.
func TestReleasedUpgrade(t *testing.T) {
	t.Parallel()
	skipUnlessServed(t)
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2, Late: true})
	startReleased(c)
	id, finish := submitOldJob(c)
	before := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	replaceDaemon(c, c.JobManagers[0])
	c.CheckUnharmed(before, "a new JobManager")
	replaceDaemon(c, c.TaskManagers[0])
	c.CLI = ""
	c.AwaitJob(id, "has been restarted", func(j *api.Job) bool { return j.Restarts > 0 && harness.IsRunning(j) })
	finish()
}

// TestReleasedRollingUpgrade upgrades a released cluster of three hosts in the order of
// docs/upgrading-weir.md, under two released jobs: one publishes its results all the time, and the
// other has every kind of state. Neither may have a failure, and their results must be exact.
func TestReleasedRollingUpgrade(t *testing.T) {
	t.Parallel()
	skipUnlessServed(t)
	c := harness.NewCluster(t, harness.Layout{JobManagers: 3, TaskManagers: 3, Slots: 3, OwnHosts: true, Etcd: true, Late: true})
	startReleased(c)
	c.AwaitSlots(9)
	for i := 1; i < len(c.JobManagers); i++ {
		c.JobManagers[i].Program = c.CLI
		c.JobManagers[i].Start(t)
		c.AwaitStandby(i, 0)
	}
	numbers, results := harness.Numbering{Output: filepath.Join(c.Dir, "numbers"), N: 50_000}, filepath.Join(c.Dir, "results")
	submit := func(pkg string, args ...string) *api.Job {
		id := c.Submit(slices.Concat(harness.FastRecovery, []string{"-p", "3", releasedBinary(t, Newest(), pkg)}, args)...)
		return c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	}
	jobs := []*api.Job{submit(trouble, numbers.Args(50)...), submit(everyState, "--", "--out", results, "--rate", "2")}

	// 1. The standby JobManagers, and then the leader.
	for i, p := range slices.Backward(c.JobManagers) {
		replaceDaemon(c, p)
		leader, _ := c.Leader()
		if leader != i {
			c.AwaitStandby(i, leader)
		}
		for _, j := range jobs {
			c.CheckUnharmed(j, "the upgrade of "+p.Name)
		}
	}

	// 2. The TaskManagers, each drained with the released command.
	for _, p := range c.TaskManagers {
		c.Must("cluster", "drain", taskManagerOf(c, p).ID)
		replaceDaemon(c, p)
		taskManagerOf(c, p)
		for _, j := range jobs {
			c.AwaitCheckpoints(j.ID, 2)
		}
	}
	for _, before := range jobs {
		j := c.AwaitJob(before.ID, "runs", harness.IsRunning)
		if j.Incarnation == before.Incarnation || j.LastFailure != nil {
			t.Errorf("%s must have moved without a failure: incarnation %d, %+v", j.Name, j.Incarnation, j.Failures)
		}
	}
	if n := len(harness.Published(t, numbers.Output)); n == 0 || n >= numbers.N {
		t.Errorf("the released program has published %d of %d numbers, want a part of them", n, numbers.N)
	}

	// 3. The command. 4. The jobs.
	c.CLI = ""
	c.AwaitFinished(c.Must(slices.Concat([]string{"upgrade", jobs[0].ID, harness.Trouble(t)}, numbers.Args(400_000))...).LastLine())
	harness.CheckWrittenOnce(t, numbers.Output, numbers.N)
	c.AwaitFinished(c.Must("upgrade", jobs[1].ID, harness.Binary(t, everyState), "--", "--out", results, "--rate", "5000").LastLine())
	checkResults(t, results)
}

// taskManagerOf waits until a process has registered as a TaskManager, and returns its description.
func taskManagerOf(c *harness.Cluster, p *harness.Process) (found api.TaskManager) {
	c.T.Helper()
	harness.Until(c.T, p.Name+" has registered", func() bool {
		all, _ := c.Client.TaskManagers(c.T.Context()) // returns none while there is no leader
		i := slices.IndexFunc(all, func(tm api.TaskManager) bool { return tm.PID == p.PID() })
		if i >= 0 {
			found = all[i]
		}
		return i >= 0
	})
	return found
}

// TestReleasedUpgradeCommand checks that the released `weir upgrade` works against a current cluster.
// The Kubernetes operator runs the command of the job's image.
func TestReleasedUpgradeCommand(t *testing.T) {
	t.Parallel()
	skipUnlessServed(t)
	program := releasedBinary(t, Newest(), trouble)
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 4})
	c.CLI = releasedBinary(t, Newest(), "./cmd/weir")
	job := harness.Numbering{Output: filepath.Join(c.Dir, "output"), N: 100_000}
	install := func(rate int, flags ...string) string {
		t.Helper()
		return c.Must(slices.Concat([]string{"upgrade", "--install", "orders", program, "-p", "1"}, harness.FastRecovery, flags, []string{
			"-D", "execution.checkpointing.savepoint-dir=" + c.Dir,
			"-D", "execution.checkpointing.externalized-checkpoint-retention=DELETE_ON_CANCELLATION",
		}, job.Args(rate))...).LastLine()
	}
	upgrade := func(args []string, flags ...string) harness.Result {
		return c.Run(slices.Concat([]string{"upgrade", c.RunningJob(t), program}, flags, args)...)
	}
	upgraded := func(s harness.Result) *api.Job {
		t.Helper()
		if s.Code != 0 || s.LastLine() != c.RunningJob(t) {
			t.Fatalf("the upgrade: %v", s)
		}
		return c.Describe(s.LastLine())
	}

	first := install(200)
	c.AwaitJob(first, "has a checkpoint", harness.HasCheckpoint(1))
	if again := install(200); again != first {
		t.Errorf("repeating the installation started the new job %s", again)
	}
	upgraded(upgrade(job.Args(201)))
	harness.CheckError(t, upgrade(job.Args(200, "--mode", "broken")), 7, "is refused, as all are",
		"with the old program")
	old := c.AwaitJob(c.RunningJob(t), "has a checkpoint", harness.HasCheckpoint(1))
	if j := upgraded(upgrade(job.Args(202), "--blue-green")); j.Follows == nil || j.Follows.Job != old.ID ||
		!j.Follows.Switched {
		t.Errorf("the upgrade was not blue/green: %+v", j.Follows)
	}
	c.Must("stop", install(203, "--blue-green"))
	last := install(400_000)
	c.AwaitFinished(last)
	harness.CheckWrittenOnce(t, job.Output, job.N)
	if all, err := c.Client.Lineages(t.Context()); err != nil || len(all) != 1 || all[0].Name != "orders" ||
		all[0].Job != last {
		t.Errorf("lineages %+v, %v", all, err)
	}
}

// TestReleasedBlueGreen runs a blue/green upgrade of everystate from the released program to the
// current one and once more, changing the parallelism each time. The job has session windows, timers and
// every other kind of state. The way back is refused, because the release can't read today's values.
func TestReleasedBlueGreen(t *testing.T) {
	t.Parallel()
	skipUnlessServed(t)
	old, today := releasedBinary(t, Newest(), everyState), harness.Binary(t, everyState)
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 6})
	out := filepath.Join(c.Dir, "results")
	id := c.Submit(slices.Concat(harness.FastRecovery, []string{"-p", "1", old, "--", "--out", out, "--rate", "2"})...)
	c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	upgrade := func(parallelism, rate string) {
		s := c.Must("upgrade", "--blue-green", id, today, "-p", parallelism, "--", "--out", out, "--rate", rate)
		if !strings.Contains(s.Stderr, "caught up") {
			t.Errorf("to parallelism %s: %v", parallelism, s)
		}
		id = s.LastLine()
	}
	upgrade("3", "2")
	harness.CheckError(t, c.Run("upgrade", "--blue-green", id, old, "--", "--out", out), 5, "stored in format 2", "build the program with this release")
	upgrade("2", "5000")
	c.AwaitFinished(id)
	checkResults(t, out)
}
