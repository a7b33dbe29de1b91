//go:build cluster

package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/exit"
)

// slowedJob is a job that has run fast, and then has become slow with minutes of work in its buffers.
type slowedJob struct {
	*harness.Cluster
	numbers harness.Numbering
	id      string
}

const slowedRate = 100_000

var becomeSlow = []string{"--slow-from", "150000"}

func startSlowedJob(t *testing.T) *slowedJob {
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	s := &slowedJob{Cluster: c, numbers: harness.Numbering{Output: filepath.Join(c.Dir, "the output"), N: 250_000}}
	s.id = c.Submit(slices.Concat(harness.FastRecovery, []string{
		"-p", "1", "-D", "execution.checkpointing.savepoint-dir=" + filepath.Join(c.Dir, "savepoints"), harness.Trouble(t),
	}, s.numbers.Args(slowedRate, becomeSlow...))...)
	c.AwaitJob(s.id, "has become slow", func(j *api.Job) bool {
		return harness.IsRunning(j) && j.Vertices[1].Subtasks[0].Metrics != nil && j.Vertices[1].Subtasks[0].Metrics.ReadRecords > 150_000
	})
	return s
}

// upgrade returns the arguments of an upgrade with these flags, and these further arguments of the program.
func (s *slowedJob) upgrade(flags string, args ...string) []string {
	return slices.Concat([]string{"upgrade", s.id, harness.Trouble(s.T)}, strings.Fields(flags), s.numbers.Args(slowedRate, args...))
}

// beginUntil starts a command, and returns its stderr once that has all the texts.
func (s *slowedJob) beginUntil(args []string, texts ...string) (cmd *harness.Command, stderr string) {
	log := filepath.Join(s.T.TempDir(), "stderr")
	cmd = s.Shell("exec weir " + exit.Quote(args...) + " 2>" + exit.Quote(log))
	harness.Until(s.T, "the command says that it waits", func() bool {
		b, _ := os.ReadFile(log) // the shell may not have created it yet
		stderr = string(b)
		return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(stderr, text) })
	})
	return cmd, stderr
}

// TestUpgradeOfSlowedJob follows the hint of an upgrade that has expired, and of one that still waits.
func TestUpgradeOfSlowedJob(t *testing.T) {
	t.Parallel()
	s := startSlowedJob(t)

	harness.CheckError(t, s.Run(s.upgrade("--from-checkpoint", "--step", "new")...), 5, "records in flight", "runs on with its old program")

	// The new program is as slow as the old one, and inherits its records in flight.
	typed := s.upgrade("--mode savepoint --blue-green --timeout 4000ms", becomeSlow...)
	expired := s.Shell("weir " + exit.Quote(typed...)).Await()
	harness.CheckError(t, expired, 6, "runs on with its old program")
	s.AwaitJob(s.id, "has given up the savepoint", func(j *api.Job) bool { return len(j.OperationWaits) == 0 })
	s.id = s.Follow(expired.Stderr, advice.UpgradeFromCheckpoint().AddedTo(typed), "4000ms", "5m").LastLine()

	typed = s.upgrade("--mode last-state")
	waiting, printed := s.beginUntil(typed, "The stop has been waiting for", "count[0] on host", "waits at most", "--from-checkpoint")
	if out := s.Must("describe", s.id).Stdout; !strings.Contains(out, "at count[0] on host") || !strings.Contains(out, "--from-checkpoint") {
		t.Errorf("describe does not show the wait:\n%s", out)
	}
	s.id = s.Follow(printed, advice.UpgradeFromCheckpoint().AddedTo(typed)).LastLine()
	if r := waiting.Await(); r.Code != 4 {
		t.Errorf("the superseded upgrade: %v", r)
	}

	s.AwaitFinished(s.id)
	harness.CheckWrittenOnce(t, s.numbers.Output, s.numbers.N)
	if all, err := s.NewClient(s.REST...).Lineages(t.Context()); err != nil || len(all) != 1 || all[0].Job != s.id {
		t.Errorf("lineages: %+v, %v", all, err)
	}
}

// TestWaitsOfSlowedJob follows the hints of a savepoint and of a stateless upgrade.
func TestWaitsOfSlowedJob(t *testing.T) {
	t.Parallel()
	s := startSlowedJob(t)

	waiting, printed := s.beginUntil([]string{"savepoint", s.id, "--trigger-id", "mine"}, "count[0] on host", "--withdraw")
	s.Follow(printed, advice.Withdraw("savepoint", s.id, "mine"))
	waiting.Await()

	typed := s.upgrade("--mode stateless --timeout 1000ms", "--n", "10")
	expired := s.Shell("weir " + exit.Quote(typed...)).Await()
	s.AwaitFinished(s.Follow(expired.Stderr, advice.UpgradeByCancel().AddedTo(typed), "1000ms", "5m").LastLine())
}
