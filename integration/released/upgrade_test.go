//go:build cluster

package released

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/buildflags"
	"github.com/weirstream/weir/proto/weirpb"
)

// trouble is the package of a job that misbehaves in the way that its flags select.
const trouble = "./integration/cluster/jobs/trouble"

// TestReleasedUpgradeCommand checks that the released `weir upgrade` commands work against a current
// cluster. That of 0.1 performs each step of an upgrade itself, instead of leaving the steps to the
// JobManager.
func TestReleasedUpgradeCommand(t *testing.T) {
	t.Parallel()
	for _, commit := range []string{last01, Newest()[:7]} {
		t.Run(commit, func(t *testing.T) { testUpgradeCommand(t, commit) })
	}
}

func testUpgradeCommand(t *testing.T, commit string) {
	t.Parallel()
	program := releasedBinary(t, commit, trouble)
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 4, Late: true})
	if commit == last01 { // see TestReleasedCommandRefuses
		daemon := asVersion(c, harness.Weir(t), weirpb.MinorOf("0.3"))
		c.JobManagers[0].Program = daemon
		c.TaskManagers[0].Program = daemon
	}
	c.Start()
	c.CLI = releasedBinary(t, commit, "./cmd/weir")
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

// TestReleasedCommandRefuses checks the command of 0.1, which itself refuses to submit programs to a
// cluster that is more than two minor versions newer. It must leave the job running, and its advice
// must work with the program of 0.1.
func TestReleasedCommandRefuses(t *testing.T) {
	t.Parallel()
	program := releasedBinary(t, last01, trouble)
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	job := harness.Numbering{Output: filepath.Join(c.Dir, "output"), N: 30_000}
	id := takeover{c, program}.start(job)
	before := c.Describe(id)
	upgrade := slices.Concat([]string{"upgrade", id, program}, job.Args(400_000))
	c.CLI = releasedBinary(t, last01, "./cmd/weir")
	harness.CheckError(t, c.Run(upgrade...), 5, "use weir "+buildflags.Version())
	c.Must("savepoint", id, filepath.Join(c.Dir, "savepoints"))
	c.CLI = ""
	c.CheckUnharmed(before, "the refused upgrade")
	c.AwaitFinished(c.Must(upgrade...).LastLine())
	harness.CheckWrittenOnce(t, job.Output, job.N)
}

// TestReleasedBlueGreen runs a blue/green upgrade of everystate from the released program to the
// current one and back, changing the parallelism each time. The job has session windows, timers and
// every other kind of state. A program of 0.1 cannot preload state while the old job runs, so
// it restores its state only when it takes over.
func TestReleasedBlueGreen(t *testing.T) {
	t.Parallel()
	old, today := releasedBinary(t, *release, everyState), harness.Binary(t, everyState)
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 6})
	out := filepath.Join(c.Dir, "results")
	id := c.Submit(slices.Concat(harness.FastRecovery, []string{"-p", "1", old, "--", "--out", out, "--rate", "2"})...)
	c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	for _, x := range []struct{ program, parallelism, rate string }{{today, "3", "2"}, {old, "2", "5000"}} {
		s := c.Must("upgrade", "--blue-green", id, x.program, "-p", x.parallelism, "--", "--out", out, "--rate", x.rate)
		if cold := strings.Contains(s.Stderr, "notice: the new program is built with Weir 0.1"); cold != (x.program == old && releaseIs(first01, last01)) || cold == strings.Contains(s.Stderr, "caught up") {
			t.Errorf("to %s: %v", x.program, s)
		}
		id = s.LastLine()
	}
	c.AwaitFinished(id)
	checkResults(t, out)
}

// takeover is a released cluster whose JobManager is replaced by the current version. Its program
// is the released job binary that all cases run.
type takeover struct {
	*harness.Cluster
	program string
}

// TestReleasedTakeover checks that a current JobManager can continue from the states that a
// JobManager of 0.1 and its commands leave behind, including half-finished upgrades. Each case
// sets up its own job under the released JobManager and returns a check function. That function
// runs after the JobManager is replaced, and returns the id of the case's newest job.
func TestReleasedTakeover(t *testing.T) {
	t.Parallel()
	program := releasedBinary(t, last01, trouble)
	c := takeover{harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 9, Memory: "2g", Late: true}), program}
	startReleased(c.Cluster, last01)
	c.AwaitSlots(9)
	cases := []struct {
		name    string
		prepare func(harness.Numbering) func() string
	}{
		{"two upgrades", c.twoUpgrades}, {"installed", c.installed}, {"no successor", c.noSuccessor},
		{"no checkpoint", c.noCheckpoint}, {"follower", c.follower}, {"follower after the stop", c.followerAfterStop},
	}
	var jobs []harness.Numbering
	var checks []func() string
	for _, x := range cases {
		job := harness.Numbering{Output: filepath.Join(c.Dir, x.name), N: 30_000}
		jobs, checks = append(jobs, job), append(checks, x.prepare(job))
	}
	replaceDaemon(c.Cluster, c.JobManagers[0])
	c.CLI = ""
	c.AwaitSlots(9)
	// Check in reverse order, because the last case has a frozen worker that must be resumed first.
	for i, x := range slices.Backward(cases) {
		t.Log(x.name)
		id := checks[i]()
		c.AwaitFinished(c.Must(slices.Concat([]string{"upgrade", id, program}, harness.FastRecovery,
			jobs[i].Args(400_000))...).LastLine())
		harness.CheckWrittenOnce(t, jobs[i].Output, jobs[i].N)
	}
}

// slowRate is a rate, in records per second, at which a job does not finish before the test does.
const slowRate = 30

// start submits a job, waits for its first checkpoint, and returns its id.
func (c takeover) start(job harness.Numbering, flags ...string) string {
	id := c.Submit(slices.Concat(harness.FastRecovery, flags, []string{"-p", "1", c.program}, job.Args(slowRate))...)
	return c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1)).ID
}

// twoUpgrades sets up a job that was upgraded twice, so that the third job still uses state files
// of the first. The check is that these files cannot be deleted while they are in use, and that
// they are removed after the third job has taken a full checkpoint.
func (c takeover) twoUpgrades(job harness.Numbering) func() string {
	// Take few checkpoints. Each one adds a state file, and with many files a compaction would
	// replace those of the first job.
	first := c.Submit(slices.Concat([]string{
		"-p", "1", "-D", "execution.checkpointing.interval=1h", "-D", "execution.checkpointing.num-retained=1",
		"-D", "execution.checkpointing.data-inline-threshold=0", c.program,
	}, job.Args(slowRate))...)
	c.AwaitJob(first, "has read records", func(j *api.Job) bool {
		return harness.IsRunning(j) && j.Vertices[0].Subtasks[0].Metrics != nil &&
			j.Vertices[0].Subtasks[0].Metrics.WriteRecords > 50
	})
	third := first
	for i := range 2 {
		cmd, old := c.Begin(slices.Concat([]string{"upgrade", third, c.program}, job.Args(1+i))...), third
		third = c.awaitSuccessor(old).ID
		c.Must("checkpoint", third)
		if s := cmd.Await(); s.Code != 0 {
			c.T.Fatalf("upgrade of job %s: %v", old, s)
		}
	}
	left := c.Describe(first).LastCheckpoint.Path
	folder := filepath.Dir(left)
	return func() string {
		if s := c.Must("snapshot", "describe", c.Describe(third).LastCheckpoint.Path, "-o", "json"); !strings.Contains(s.Stdout, folder) {
			c.T.Fatalf("the third job needs no file of the first: %v", s)
		}
		list, err := c.Client.Snapshots(c.T.Context())
		if err != nil {
			c.T.Fatal(err)
		}
		// The first job's checkpoint may be missing from the list. Its successor has claimed it, so
		// the garbage collector removes it from the list at some point.
		if i := slices.IndexFunc(list.Snapshots, func(s api.Snapshot) bool { return s.Path == left }); i >= 0 &&
			!slices.Contains(list.Snapshots[i].NeededBy, third) {
			c.T.Errorf("job %s is not among the users of %+v", third, list.Snapshots[i])
		}
		if s := c.Run("snapshot", "delete", "--yes", left); s.Code == 0 {
			c.T.Errorf("the first job's checkpoint could be deleted while in use: %v", s)
		}
		c.Must("snapshot", "verify", c.Describe(third).LastCheckpoint.Path)
		c.Must("checkpoint", third, "--full")
		harness.Until(c.T, "the files in "+folder+" are deleted", func() bool {
			_, err := os.Stat(folder)
			return os.IsNotExist(err)
		})
		return third
	}
}

// awaitSuccessor waits until a job has been started from a checkpoint of the job old and is
// running. It returns the new job.
func (c takeover) awaitSuccessor(old string) (next *api.Job) {
	harness.Until(c.T, "job "+old+" has a successor", func() bool {
		jobs, _ := c.Client.Jobs(c.T.Context()) // returns no jobs while there is no leader
		i := slices.IndexFunc(jobs, func(j *api.Job) bool {
			return j.StartedFrom != nil && strings.Contains(j.StartedFrom.Path, old)
		})
		if i >= 0 {
			next = jobs[i]
		}
		return i >= 0
	})
	return c.AwaitJob(next.ID, "runs", harness.IsRunning)
}

// installed sets up a job with `weir upgrade --install`. The check is that the current JobManager
// still knows the installation's name and revision, so repeating the command changes nothing.
func (c takeover) installed(job harness.Numbering) func() string {
	install := slices.Concat([]string{"upgrade", "--install", "orders", c.program, "--mode", "last-state"},
		harness.FastRecovery, job.Args(slowRate))
	first := c.AwaitJob(c.Must(install...).LastLine(), "has a checkpoint", harness.HasCheckpoint(1)).ID
	return func() string {
		if s := c.Must("list", "--installed", "-o", "name"); s.Stdout != "orders\n" {
			c.T.Errorf("installed names: %v", s)
		}
		if s := c.Must(install...); s.LastLine() != first {
			c.T.Errorf("repeating the installation did not keep the job: %v", s)
		}
		c.Must("cancel", first)
		return c.Must(install...).LastLine()
	}
}

// stopFor stops the job id with the request that the released `weir upgrade` sends. The argument
// next is the id of the job that is to replace it.
func (c takeover) stopFor(id, next string) {
	op, err := c.Client.Stop(c.T.Context(), id,
		api.StopRequest{TriggerID: api.UpgradeTrigger(next) + "1", FormatType: api.FormatCheckpoint})
	if err == nil {
		_, err = c.Client.Watch(c.T.Context(), op, nil)
	}
	if err != nil {
		c.T.Fatal(err)
	}
}

// noSuccessor simulates a released `weir upgrade` that was killed after it had stopped the old job
// and before it started the new one. The current command must be able to continue from there.
func (c takeover) noSuccessor(job harness.Numbering) func() string {
	id := c.start(job)
	c.stopFor(id, client.NewID())
	return func() string { return id }
}

// noCheckpoint kills the released `weir upgrade` before the new job's first checkpoint. The current
// JobManager must trigger that checkpoint and complete the upgrade.
func (c takeover) noCheckpoint(job harness.Numbering) func() string {
	id := c.start(job)
	cmd := c.Begin(slices.Concat([]string{"upgrade", id, c.program, "-D", "execution.checkpointing.interval=1h"},
		job.Args(slowRate))...)
	next := c.awaitSuccessor(id).ID
	cmd.Signal(os.Kill)
	cmd.Await()
	return func() string { return c.awaitAdoptedUpgrade(next, api.UpgradeCompleted).Job }
}

// awaitAdoptedUpgrade checks that the current JobManager has taken over the upgrade whose new job
// is next. It waits for the upgrade to end, and checks that it ends in the given phase.
func (c takeover) awaitAdoptedUpgrade(next, phase string) *api.Upgrade {
	u := c.Describe(next).Upgrade
	if u == nil {
		c.T.Fatalf("the upgrade to job %s is not taken over", next)
	}
	if u = c.AwaitUpgradeEnd(u); u.Phase != phase {
		c.T.Errorf("the upgrade has ended as %+v, want %s", u, phase)
	}
	return u
}

// startFollower starts the new job of a blue/green upgrade as the released command does. That job,
// the follower, tracks the checkpoints of the job id. startFollower returns the follower's id.
func (c takeover) startFollower(id string) string {
	//lint:ignore SA1019 released clients send it
	next, err := c.Client.Start(c.T.Context(), id, api.StartRequest{ID: client.NewID(), Follow: true})
	if err != nil {
		c.T.Fatal(err)
	}
	return c.AwaitJob(next.JobID, "follows", func(j *api.Job) bool { return j.Follows.Checkpoint > 0 }).ID
}

// follower sets up a blue/green upgrade in which the old and the new job are both running. The
// current JobManager must cancel the new job and leave the old one running.
func (c takeover) follower(job harness.Numbering) func() string {
	id := c.start(job)
	next := c.startFollower(id)
	return func() string {
		if u := c.awaitAdoptedUpgrade(next, api.UpgradeFailed); u.Job != id {
			c.T.Errorf("the old job is no longer running: %+v", u)
		}
		return id
	}
}

// followerAfterStop sets up a blue/green upgrade in which the old job has stopped, but the new job
// has not taken over because its worker is frozen. The current JobManager must start the old
// program again.
func (c takeover) followerAfterStop(job harness.Numbering) func() string {
	id := c.start(job)
	next := c.startFollower(id)
	pid := harness.WorkerPID(c.T, c.AwaitJob(next, "runs", harness.IsRunning))
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		c.T.Fatal(err)
	}
	c.stopFor(id, next)
	return func() string {
		_ = syscall.Kill(pid, syscall.SIGCONT) // its TaskManager may have killed it
		return c.awaitAdoptedUpgrade(next, api.UpgradeFailed).Job
	}
}
