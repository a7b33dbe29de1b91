//go:build cluster

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// TestUpgrade upgrades a job many times, and checks that the job writes each number exactly once.
// The cases include a new program that cannot restore the state, a new program that fails, an
// upgrade command or leader that is killed, and two concurrent upgrade commands.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	job, program := harness.Numbering{Output: filepath.Join(c.Dir, "output"), N: 300_000}, harness.Trouble(t)
	id := c.Submit(slices.Concat(harness.FastRecovery, []string{program}, job.Args(500))...)
	c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	upgrade := func(ref string, args []string, flags ...string) []string {
		return slices.Concat([]string{"upgrade", ref, program}, flags, args)
	}

	harness.CheckError(t, c.Run(upgrade(id, job.Args(500, "--uid", "tally"))...), 5, "runs on with its old program", "count")
	harness.CheckError(t, c.Run(upgrade(id, job.Args(500, "--uid", "tally"), "--map-uid", "count=taly")...), 2,
		`no operator "taly"`)
	if j := c.Describe(id); j.State != api.StateRunning || j.Restarts > 0 || len(c.List()) != 1 {
		t.Errorf("after a program that cannot restore the state, the job is %s, with %d restarts", j.State, j.Restarts)
	}

	harness.CheckError(t, c.Run(upgrade(id, job.Args(500, "--mode", "broken"))...), 7, "is refused, as all are",
		"continues with the old program")
	id = c.RunningJob(t)
	if j := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1)); j.Name != "trouble-steady" {
		t.Errorf("after a program that fails, %s runs", j.Name)
	}

	// An upgrade completes only after the new job has taken a checkpoint. Without periodic
	// checkpoints that takes several seconds, so the kills below happen during the upgrade.
	rareCheckpoints := []string{"-D", "execution.checkpointing.interval=1h"}
	for i, x := range []struct {
		mode       string
		killLeader bool
		want       string
	}{
		{"broken", false, api.UpgradeFailed}, {"broken", true, api.UpgradeFailed},
		// The last case accepts either outcome, because killing the leader may fail the first
		// checkpoint of the new job.
		{"steady", false, api.UpgradeCompleted}, {"steady", true, ""},
	} {
		cmd, u := beginUpgrade(c, id, upgrade(id, job.Args(501+i, "--mode", x.mode), rareCheckpoints...))
		cmd.Signal(os.Kill)
		cmd.Await()
		if x.killLeader {
			c.AwaitUpgrade(u, "has stopped the old job", pastPhases(api.UpgradeCheck, api.UpgradeStop))
			restartLeader(c)
		}
		u = c.AwaitUpgradeEnd(u)
		id = u.Job
		if j := c.AwaitJob(id, "runs", harness.IsRunning); j.Name != "trouble-steady" || x.want != "" && u.Phase != x.want {
			t.Errorf("%+v: %s runs after %+v", x, j.Name, u)
		}
	}

	renamed := upgrade(id, job.Args(500, "--uid", "tally"), append([]string{"--map-uid", "count=tally"},
		harness.FastRecovery...)...)
	killed, u := beginUpgrade(c, id, renamed)
	killed.Signal(os.Kill)
	killed.Await()
	if id = c.Must(renamed...).LastLine(); id != u.NewJob || id != c.RunningJob(t) {
		t.Errorf("the repeated command reports that %s runs: %+v", id, u)
	}

	raceUpgrades(c, t, upgrade(id, job.Args(501, "--uid", "tally")), upgrade(id, job.Args(502, "--uid", "tally")))
	id = upgradeTwice(c, t, upgrade("trouble-steady", job.Args(503, "--uid", "tally")))

	last := upgrade(id, job.Args(400_000, "--uid", "tally"))
	id = c.Must(last...).LastLine()
	c.AwaitFinished(id)
	harness.CheckWrittenOnce(t, job.Output, job.N)
	jobs := len(c.List())
	if again := c.Must(last...); again.LastLine() != id || len(c.List()) != jobs {
		t.Errorf("repeating a completed upgrade: %v", again)
	}
}

// TestUpgradeBlueGreen is like TestUpgrade, but uses --blue-green and changes the parallelism with
// each upgrade. It kills the upgrade command, the leader, and the workers of the old and the new
// job.
func TestUpgradeBlueGreen(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 8})
	job, program, rate := harness.Numbering{Output: filepath.Join(c.Dir, "output"), N: 300_000}, harness.Trouble(t), 500
	id := c.Submit(slices.Concat(harness.FastRecovery, []string{"-p", "2", "-D", "state.backend.type=pebble",
		program}, job.Args(rate))...)
	c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	upgrade := func(ref string, flags ...string) []string {
		rate++ // different arguments make this a new upgrade
		return slices.Concat([]string{"upgrade", "--blue-green", ref, program, "-p", fmt.Sprint(1 + rate%3)}, flags,
			job.Args(rate))
	}

	harness.CheckError(t, c.Run(append(upgrade(id), "--uid", "tally")...), 5, "runs on with its old program", "count")
	harness.CheckError(t, c.Run(upgrade(id, "-p", "7")...), 4, "needs 7 slots", "without --blue-green")
	if s := c.Run(upgrade(id, "--timeout", "1ms")...); strings.Contains(s.Stderr, "NO_CHECKPOINT") {
		harness.CheckError(t, s, 6, "runs on with its old program")
	} else {
		harness.CheckError(t, s, 7, "has not caught up", "runs on with its old program")
	}
	if j := c.Describe(id); c.RunningJob(t) != id || j.Restarts > 0 {
		t.Fatalf("after three tries the job is %s, with %d restarts", j.State, j.Restarts)
	}
	// Until it replaces the old job, the new job is a standby and processes no records. The broken
	// program therefore fails only after the old job has been stopped.
	broken := append(upgrade("trouble-steady"), "--mode", "broken")
	for range 2 { // repeating the command must start a new upgrade
		harness.CheckError(t, c.Run(broken...), 7, "is refused, as all are", "continues with the old program")
		if c.RunningJob(t) == id {
			t.Errorf("job %s was not stopped for the new program", id)
		}
		id = c.RunningJob(t)
	}

	for what, fault := range map[string]func(*api.Upgrade){
		"nothing else":   func(*api.Upgrade) {},
		"the leader":     func(*api.Upgrade) { restartLeader(c) },
		"the old worker": func(u *api.Upgrade) { signalWorkers(c, u.OldJob, syscall.SIGKILL) },
		"the new worker": func(u *api.Upgrade) {
			c.AwaitUpgrade(u, "has a worker", func(u *api.Upgrade) bool {
				return signalWorkers(c, u.NewJob, syscall.SIGKILL) || u.Ended()
			})
		},
	} {
		c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
		cmd, u := beginUpgrade(c, id, upgrade(id))
		cmd.Signal(os.Kill)
		cmd.Await()
		fault(c.AwaitUpgrade(u, "has a standby", pastPhases(api.UpgradeCheck)))
		u = c.AwaitUpgradeEnd(u)
		if t.Logf("the command and %s killed: %s %v", what, u.Phase, u.Error); what == "nothing else" &&
			u.Phase != api.UpgradeCompleted {
			t.Errorf("the upgrade did not complete after its command was killed: %+v", u)
		}
		id = u.Job
	}
	c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	id = raceUpgrades(c, t, upgrade(id), upgrade(id))
	id = upgradeTwice(c, t, append(upgrade(id, "--map-uid", "count=tally"), "--uid", "tally"))
	if j := c.Describe(id); j.Follows == nil || !j.Follows.Switched || j.Parallelism != 1+rate%3 {
		t.Errorf("the new job has the parallelism %d, and follows %+v", j.Parallelism, j.Follows)
	}

	rate = 400_000
	c.AwaitFinished(c.Must(append(upgrade(id), "--uid", "tally")...).LastLine())
	harness.CheckWrittenOnce(t, job.Output, job.N)
}

// beginUpgrade starts an upgrade command in the background, and waits until the cluster has
// accepted the upgrade.
func beginUpgrade(c *harness.Cluster, id string, words []string) (*harness.Command, *api.Upgrade) {
	c.T.Helper()
	before, cmd := c.Describe(id).Upgrade, c.Begin(words...)
	return cmd, c.AwaitJob(id, "is being upgraded", func(j *api.Job) bool {
		return j.Upgrade != nil && (before == nil || j.Upgrade.ID != before.ID)
	}).Upgrade
}

// pastPhases returns a condition that holds once an upgrade has left the given phases, which must
// be the first phases of an upgrade.
func pastPhases(phases ...string) func(*api.Upgrade) bool {
	return func(u *api.Upgrade) bool { return !slices.Contains(phases, u.Phase) }
}

// restartLeader kills the only JobManager, and starts it again.
func restartLeader(c *harness.Cluster) {
	c.T.Helper()
	c.JobManagers[0].Kill(c.T)
	c.JobManagers[0].Start(c.T)
	c.AwaitSlots(1)
}

// signalWorkers sends a signal to the workers of a job, and reports whether it has any.
func signalWorkers(c *harness.Cluster, id string, s syscall.Signal) (found bool) {
	all, _ := c.Client.TaskManagers(c.T.Context()) // the list is empty while there is no leader
	for _, tm := range all {
		for _, w := range tm.Workers {
			if w.JobID == id && w.PID > 0 && syscall.Kill(w.PID, s) == nil {
				found = true
			}
		}
	}
	return found
}

// upgradeTwice runs the same upgrade command twice concurrently. It checks that both commands
// succeed and print the same job id, and returns that id.
func upgradeTwice(c *harness.Cluster, t *testing.T, words []string) string {
	t.Helper()
	a, b := c.Begin(words...), c.Begin(words...)
	first, second := a.Await(), b.Await()
	if first.Code != 0 || second.Code != 0 || first.Stdout != second.Stdout || first.LastLine() != c.RunningJob(t) {
		t.Fatalf("two identical concurrent upgrades: %v\n%v", first, second)
	}
	return first.LastLine()
}

// raceUpgrades concurrently runs two commands that upgrade one job to different programs. It checks
// that exactly one command succeeds, and returns the id of the new job.
func raceUpgrades(c *harness.Cluster, t *testing.T, one, other []string) string {
	t.Helper()
	a, b := c.Begin(one...), c.Begin(other...)
	won, lost := a.Await(), b.Await()
	if won.Code != 0 {
		won, lost = lost, won
	}
	if won.Code != 0 || lost.Code == 0 {
		t.Fatalf("want exactly one of two concurrent upgrades to succeed: %v\n%v", won, lost)
	}
	t.Logf("the refused upgrade: %v", lost)
	harness.CheckError(t, lost, lost.Code)
	harness.Until(t, "only the job of the successful upgrade runs", func() bool {
		return !slices.ContainsFunc(c.List(),
			func(j *api.Job) bool { return api.Terminal(j.State) == (j.ID == won.LastLine()) })
	})
	return won.LastLine()
}
