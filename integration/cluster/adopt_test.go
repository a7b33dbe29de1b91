//go:build cluster

package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// newHACluster starts a cluster with three JobManagers and an external etcd, so that a test can
// kill the leader twice.
func newHACluster(t testing.TB, taskManagers int, settings ...string) *harness.Cluster {
	return harness.NewCluster(t, harness.Layout{JobManagers: 3, TaskManagers: taskManagers, Etcd: true, Settings: settings})
}

// TestAdopt kills the leader while a job is running, and then kills the next leader too. It checks
// that each new leader takes over the job without restarting a subtask.
func TestAdopt(t *testing.T) {
	t.Parallel()
	c := newHACluster(t, 2)
	id := c.SubmitCount(70_000)
	j := c.AwaitJob(id, "has checkpoints", harness.HasCheckpoint(2))
	follow := c.Begin("wait", id, "-o", "json")
	c.CheckFailover(j)
	c.AwaitCheckpoints(id, 2)
	c.CheckAdopted(c.KillLeader(), j)
	c.AwaitCheckpoints(id, 2)
	s := c.Must("cluster", "leader", "-o", "json")
	var l api.Leader
	if err := json.Unmarshal([]byte(s.Stdout), &l); err != nil || l.Takeover == nil || l.Takeover.Restarted != 0 {
		t.Errorf("weir cluster leader: %v, %v", err, s)
	}
	c.FinishCountAfter(id, 0)
	if s := follow.Await(); s.Code != 0 || !strings.Contains(s.Stdout, harness.CountResult) {
		t.Errorf("weir wait, while the leaders were killed: %v", s)
	}
}

// TestAdoptFrozen suspends the leader with SIGSTOP until its lease has expired and a standby has
// taken over. It checks that the old leader steps down when it is resumed, and that the job
// finishes without a restart.
func TestAdoptFrozen(t *testing.T) {
	t.Parallel()
	c := newHACluster(t, 2)
	id := c.SubmitCount(35_000, "-D", "execution.checkpointing.num-retained=50")
	j := c.AwaitJob(id, "has checkpoints", harness.HasCheckpoint(1))
	leader, epoch := c.Leader()
	c.JobManagers[leader].Signal(t, syscall.SIGSTOP)
	rest := c.Without(leader)
	c.CheckAdopted(rest.AwaitTakeover(epoch), j)
	rest.AwaitCheckpoints(id, 2)
	c.JobManagers[leader].Signal(t, syscall.SIGCONT)
	c.JobManagers[leader].AwaitLog(t, "the leadership is lost", "stops leading")
	rest.FinishCountAfter(id, 0)
}

// TestAdoptBackpressured kills the leader while backpressure delays the barriers of a checkpoint.
// Subtasks that are aligning these barriers must unblock their channels, and must not restart.
func TestAdoptBackpressured(t *testing.T) {
	t.Parallel()
	c := newHACluster(t, 2)
	id := c.StartCount(20_000, "-D", "execution.checkpointing.unaligned.enabled=false")
	c.SlowDownSink(id)
	j := c.AwaitJob(id, "has backpressured sources and a stuck checkpoint", func(j *api.Job) bool {
		free := func(s api.Subtask) bool { return s.Metrics == nil || s.Metrics.BackpressuredRatio < 0.5 }
		h := j.Checkpoints.History
		return !slices.ContainsFunc(j.Vertices[0].Subtasks, free) &&
			h[0].Status == api.CheckpointInProgress && time.Since(h[0].TriggeredAt) > time.Second
	})
	c.CheckAdopted(c.KillLeader(), j)
	c.FinishCountAfter(id, 0)
}

// TestAdoptRescale kills the leader during a rescale. It checks that the next leader completes the
// rescale, however far it had progressed, and that no record is counted twice.
func TestAdoptRescale(t *testing.T) {
	t.Parallel()
	c := newHACluster(t, 3)
	id := c.SubmitCount(50_000)
	c.AwaitJob(id, "has checkpoints", harness.HasCheckpoint(1))
	leader, _ := c.Leader()
	change := c.Begin("rescale", id, "-p", "1")
	c.JobManagers[leader].AwaitLog(t, "operation begins")
	r := c.KillLeader()
	t.Logf("takeover: %+v", r)
	if s := change.Await(); s.Code != 0 {
		t.Errorf("weir rescale, while the leader was killed: %v", s)
	}
	if j := c.AwaitJob(id, "runs", harness.IsRunning); j.Parallelism != 1 {
		t.Errorf("parallelism %d after the rescale", j.Parallelism)
	}
	c.FinishCount(id)
}

// TestAdoptNothing kills a TaskManager together with the leader. The subtasks of that TaskManager
// are lost, so the next leader must adopt no subtask: it cancels the surviving ones and restarts
// the whole region.
func TestAdoptNothing(t *testing.T) {
	t.Parallel()
	c := newHACluster(t, 3, harness.ShortTimeouts...)
	id := c.SubmitCount(50_000)
	j := c.AwaitJob(id, "has checkpoints", harness.HasCheckpoint(1))
	victim := c.TaskManagerOf(j)
	index, epoch := c.Leader()
	leader := c.JobManagers[index]
	// Suspend the leader first, so that it does not notice the death of the TaskManager, and no
	// standby takes over before that death.
	leader.Signal(t, syscall.SIGSTOP)
	victim.Kill(t)
	leader.Kill(t)
	r := c.AwaitTakeover(epoch)
	if r.Adopted != 0 || r.Restarted != harness.Subtasks(j) {
		t.Errorf("want all subtasks restarted and none adopted, got %+v", r)
	}
	c.FinishCountAfter(id, 1)
}

// BenchmarkAdoptGap measures how long the output pauses when the leader is killed.
func BenchmarkAdoptGap(b *testing.B) {
	c := newHACluster(b, 2)
	out := filepath.Join(c.Dir, "progress")
	id := c.Submit("-p", "2", harness.Trouble(b), "--", "--mode", "beat", "--rate", "2000", "--n", "100000000",
		"--output", out)
	j := c.AwaitJob(id, "has checkpoints", func(j *api.Job) bool { return harness.IsRunning(j) })
	harness.Until(b, "the sink has written a timestamp",
		func() bool { text, err := os.ReadFile(out + "-0"); return err == nil && len(text) > 0 })
	c.CheckAdopted(c.KillLeader(), j)
	c.Must("cancel", id)
	for i := range 2 {
		// Each subtask of the sink normally receives one record per millisecond.
		gap := harness.LongestPause(b, fmt.Sprintf("%s-%d", out, i))
		b.ReportMetric(float64(gap.Milliseconds()), fmt.Sprintf("ms-gap-%d", i))
	}
}
