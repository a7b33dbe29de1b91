//go:build cluster

package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
)

// checkShows checks that the output of a command has a text.
func checkShows(t *testing.T, r harness.Result, text string) {
	t.Helper()
	if !strings.Contains(r.Stdout+r.Stderr, text) {
		t.Errorf("want %q: %v", text, r)
	}
}

// TestHintsOfLimits follows the commands that the web UI shows below the bottleneck of a job.
func TestHintsOfLimits(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	n := harness.Numbering{Output: filepath.Join(c.Dir, "out"), N: 200_000}
	slow := n.Output + ".absent"
	if err := os.WriteFile(slow, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	submit := func(args ...string) string {
		return c.Submit(slices.Concat(harness.FastRecovery, []string{harness.Trouble(t)}, args)...)
	}
	followLimit := func(id string, hint advice.Hint) harness.Result {
		return c.Follow(c.AwaitLimit(id, hint).Command, hint)
	}

	id := submit(n.Args(1_000_000, "--keys", "1")...)
	followLimit(id, advice.MoreSubtasks(id, "count", 2))
	checkShows(t, followLimit(id, advice.Top(id)), "count") // one subtask has the only key
	if err := os.Remove(slow); err != nil {
		t.Fatal(err)
	}
	c.AwaitFinished(id)
	harness.CheckWrittenOnce(t, n.Output, n.N)

	id = submit("--", "--mode", "broken")
	checkShows(t, followLimit(id, advice.Events(id)), "is refused, as all are")
	c.Must("cancel", id)

	id = submit("--", "--mode", "spin")
	checkShows(t, followLimit(id, advice.Profile(id)), "count")
}

// TestHintsOfMistakes follows the hints that a user gets on a new cluster, until a job has run.
func TestHintsOfMistakes(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Settings: []string{"execution.checkpointing.savepoint-dir=" + harness.Folder(t)}})
	n := harness.Numbering{Output: filepath.Join(c.Dir, "out"), N: 200_000}
	slow := n.Output + ".absent"
	if err := os.WriteFile(slow, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	checkShows(t, c.Follow(c.Must("list").Stderr, advice.Help("run").For("how to start one")), "weir run")
	program := harness.Trouble(t) // without the argument, it is correct
	checkShows(t, c.Follow(c.Run("run", program, "--", "--mode", "twice").Stderr, advice.PlanAlone(program)), "count")

	// A second JobManager finds its port in use.
	other := []string{"jobmanager", "--rest", c.REST[0], "--rpc", "127.0.0.1:0", "--data", filepath.Join(c.Dir, "other")}
	rest := servers.Addresses(t, 1)[0]
	flags := advicetest.Command(t, harness.Begin(t, other...).Await().Stderr,
		advice.OtherPort("--rest", "127.0.0.1:PORT"), "127.0.0.1:PORT", rest)
	second := c.NewProcess("other", append(other, strings.Fields(flags)...))
	second.Start(t)
	defer second.Close()
	c.Must("list", "-m", rest)

	// The job needs two slots, and the cluster has one.
	id := c.Submit(slices.Concat(harness.FastRecovery, []string{"-p", "2", harness.Trouble(t)}, n.Args(1_000_000))...)
	for _, command := range []string{"savepoint", "stop"} { // they wait for the job to run
		trigger := c.Must(command, id, "--detached").LastLine()
		c.Follow(c.Run(command, id, "--trigger-id", trigger, "--timeout", "10ms").Stderr, advice.Withdraw(command, id, trigger))
		checkShows(t, c.Run(command, id, "--trigger-id", trigger), "WITHDRAWN")
	}

	line := advicetest.Command(t, c.AwaitLimit(id, advice.StartTaskManager()).Command, advice.StartTaskManager().For(""), " N", " 1")
	added := c.NewProcess("added", append(strings.Fields(line)[1:], "--jobmanager", c.RPC[0], "--data", filepath.Join(c.Dir, "added")))
	added.Start(t)
	defer added.Close()
	c.AwaitJob(id, "runs", harness.IsRunning)

	checkShows(t, c.Follow(c.Run("describe", "other").Stderr, advice.List()), id[:8])
	checkShows(t, c.Follow(c.Run("checkpoint", strings.Repeat("f", len(id))).Stderr, advice.ListAll()), id[:8])
	checkShows(t, c.Follow(c.Run("cluster", "drain", "tm-").Stderr, advice.TaskManagers()), "127.0.0.1") // there are two
	checkShows(t, c.Follow(c.Run("skip", id).Stderr, advice.Describe(id).For(advicetest.Any)), "RUNNING")
	for _, args := range [][]string{{"checkpoint", id}, {"rescale", id, "count=1"}, {"savepoint", id}} {
		started := c.Must(append(args, "--detached")...)
		c.Follow(started.Stderr, advice.AwaitOperation(args, started.LastLine()))
	}
	if err := os.Remove(slow); err != nil {
		t.Fatal(err)
	}
	c.AwaitFinished(id)
	harness.CheckWrittenOnce(t, n.Output, n.N)
}
