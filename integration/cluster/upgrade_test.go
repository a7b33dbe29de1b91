package cluster

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client/api"
)

// TestUpgrade: the program of one job is replaced again and again while it writes numbers: by one that can't have its state, by one
// that fails, by one with a renamed operator while the command is killed, and by two commands at once. In the end each number was
// written once.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	const numbers = 600_000
	c := newCluster(t, layout{taskManagers: 1, slots: 2})
	output, program := filepath.Join(c.dir, "output"), trouble(t)
	args := func(rate int, more ...string) []string {
		return append([]string{"--", "--n", fmt.Sprint(numbers), "--output", output, "--rate", fmt.Sprint(rate)}, more...)
	}
	id := c.submit(slices.Concat(often, []string{program}, args(2_000))...)
	c.jobUntil(id, "has a checkpoint", hasCheckpoint(1))
	upgrade := func(job string, more ...string) []string { return append([]string{"upgrade", job, program}, more...) }

	complaint(t, c.run(upgrade(id, args(2_000, "--uid", "tally")...)...), 5, "runs on with its old program", "count")
	complaint(t, c.run(upgrade(id, append([]string{"--map-uid", "count=taly"}, args(2_000, "--uid", "tally")...)...)...), 2, `no operator "taly"`)
	if j := c.describe(id); j.State != api.StateRunning || j.Restarts > 0 || len(c.list()) != 1 {
		t.Errorf("after a program that can't have its state the job is %s, with %d restarts", j.State, j.Restarts)
	}

	s := c.run(upgrade(id, args(2_000, "--mode", "broken")...)...)
	complaint(t, s, 7, "is refused, as all are", "goes on with the old program")
	id = c.running(t)
	if j := c.jobUntil(id, "has a checkpoint", hasCheckpoint(1)); j.Name != "trouble-steady" {
		t.Errorf("after a program that fails, %s runs", j.Name)
	}

	renamed := upgrade(id, append([]string{"--map-uid", "count=tally"}, args(2_000, "--uid", "tally")...)...)
	killed := c.begin(renamed...)
	until(t, "the old job is stopped", func() bool {
		j, err := c.client.Job(t.Context(), id)
		return err == nil && j.State == api.StateFinished
	})
	_ = killed.cmd.Process.Kill() // it may have ended
	killed.await()
	if next := c.must(renamed...).lastLine(); next != c.running(t) {
		t.Errorf("the command says that %s runs", next)
	}
	id = c.running(t)

	id = c.oneOfTwo(t, upgrade(id, args(2_001, "--uid", "tally")...), upgrade(id, args(2_002, "--uid", "tally")...))

	last := upgrade("trouble-steady", args(400_000, "--uid", "tally")...)
	a, b := c.begin(last...), c.begin(last...)
	first, second := a.await(), b.await()
	if first.code != 0 || first.stdout != second.stdout || second.code != 0 {
		t.Errorf("two at once: %v\n%v", first, second)
	}
	c.finished(first.lastLine())
	writtenOnce(t, output, numbers)
	last[1] = id
	if again := c.must(last...); again.lastLine() != first.lastLine() || strings.Contains(again.stderr, "stopped") {
		t.Errorf("the same again: %v", again)
	}
}

// TestUpgradeBlueGreen is TestUpgrade with --blue-green. Besides the command, the leader and a worker of each job are killed.
func TestUpgradeBlueGreen(t *testing.T) {
	t.Parallel()
	const numbers = 600_000
	c := newCluster(t, layout{taskManagers: 1, slots: 6})
	output, program, rate := filepath.Join(c.dir, "output"), trouble(t), 1000
	args := func() []string {
		return []string{"--", "--n", fmt.Sprint(numbers), "--output", output, "--rate", fmt.Sprint(rate)}
	}
	id := c.submit(slices.Concat(often, []string{"-p", "2", "-D", "state.backend.type=pebble", program}, args())...)
	c.jobUntil(id, "has a checkpoint", hasCheckpoint(1))
	upgrade := func(job string, flags ...string) []string {
		rate++ // another program
		return slices.Concat([]string{"upgrade", "--blue-green", job, program}, flags, args())
	}

	complaint(t, c.run(append(upgrade(id), "--uid", "tally")...), 5, "runs on with its old program", "count")
	complaint(t, c.run(append(upgrade(id), "--mode", "beat")...), 5, `sink "out"`, "without --blue-green")
	complaint(t, c.run(upgrade(id, "-p", "1")...), 5, `source "numbers"`, "from 2 to 1")
	complaint(t, c.run(upgrade(id, "--timeout", "1ms")...), 7, "has not caught up", "runs on with its old program")
	broken := append(upgrade(id), "--mode", "broken")
	for range 2 { // the second is a new try
		complaint(t, c.run(broken...), 7, "is refused, as all are", "with its old program")
	}
	if j := c.describe(id); c.running(t) != id || j.Restarts > 0 || len(c.list()) != 4 {
		t.Fatalf("after three tries the job is %s, with %d restarts, and there are %d jobs", j.State, j.Restarts, len(c.list()))
	}

	follower := func() *api.Job {
		jobs, _ := c.client.Jobs(t.Context()) // none without a leader
		for _, j := range jobs {
			if j.Follows != nil && j.Follows.Job == id && !api.Terminal(j.State) {
				return j
			}
		}
		return nil
	}
	killWorker := func(job string) {
		if j := c.jobUntil(job, "runs or has ended", func(j *api.Job) bool { return runs(j) || api.Terminal(j.State) }); runs(j) {
			_ = syscall.Kill(worker(t, j), syscall.SIGKILL) // it may just have ended
		}
	}
	for what, fault := range map[string]func(*command){
		"the command":    func(cmd *command) { _ = cmd.cmd.Process.Kill() },
		"the leader":     func(*command) { c.managers[0].kill(t); c.managers[0].start(t); c.awaitSlots(6) },
		"the old worker": func(*command) { killWorker(id) },
		"the new worker": func(*command) { killWorker(follower().ID) },
	} {
		words := upgrade("trouble-steady")
		cmd := c.begin(words...)
		until(t, "a job follows", func() bool { return follower() != nil })
		fault(cmd)
		s := cmd.await()
		if t.Logf("%s killed: %v", what, s); s.code != 0 {
			s = c.must(words...)
		}
		if id = c.running(t); id != s.lastLine() {
			t.Errorf("%s killed: job %s runs: %v", what, id, s)
		}
	}
	id = c.oneOfTwo(t, upgrade(id), upgrade(id))

	rate = 400_000
	last := append(upgrade(id, "--map-uid", "count=tally"), "--uid", "tally")
	a, b := c.begin(last...), c.begin(last...)
	first, second := a.await(), b.await()
	if first.code != 0 || first.stdout != second.stdout || second.code != 0 {
		t.Fatalf("two at once: %v\n%v", first, second)
	}
	c.finished(first.lastLine())
	writtenOnce(t, output, numbers)
}

// TestReleasedBlueGreen: a program of the released commit is refused as the old and as the new one.
func TestReleasedBlueGreen(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{taskManagers: 1, slots: 2})
	program := releasedBinary(t, "./examples/quiet")
	id := c.submit(slices.Concat(often, []string{"-p", "1", program, "--", "--clicks", "-1"})...)
	c.jobUntil(id, "has a checkpoint", hasCheckpoint(1))
	complaint(t, c.run("upgrade", "--blue-green", id, program), 5, `the old program "quiet" is built with`, `the new program "quiet" is built with`)
}

// oneOfTwo runs two upgrades of one job to different programs at once. One is refused; it returns the job of the other.
func (c *Cluster) oneOfTwo(t *testing.T, one, other []string) string {
	t.Helper()
	a, b := c.begin(one...), c.begin(other...)
	won, lost := a.await(), b.await()
	if won.code != 0 {
		won, lost = lost, won
	}
	if won.code != 0 || lost.code == 0 {
		t.Fatalf("two programs at once: %v\n%v", won, lost)
	}
	t.Logf("the second of two programs: %v", lost)
	complaint(t, lost, lost.code)
	until(t, "only the job of one runs", func() bool {
		return !slices.ContainsFunc(c.list(), func(j *api.Job) bool { return api.Terminal(j.State) == (j.ID == won.lastLine()) })
	})
	return won.lastLine()
}

func writtenOnce(t *testing.T, output string, numbers int) {
	t.Helper()
	written := published(t, output)
	if distinct := len(slices.Compact(slices.Clone(written))); distinct != numbers || len(written) != numbers {
		t.Errorf("%d numbers are written, %d of them distinct; want %d", len(written), distinct, numbers)
	}
}

// running is the only job that runs.
func (c *Cluster) running(t *testing.T) (id string) {
	t.Helper()
	for _, j := range c.list() {
		if !api.Terminal(j.State) {
			if id != "" {
				t.Errorf("%s and %s both run", id, j.ID)
			}
			id = j.ID
		}
	}
	return id
}
