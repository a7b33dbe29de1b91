package cluster

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/servers"
)

// counting submits workload count, slow enough to be disturbed.
func (c *Cluster) counting(settings ...string) string {
	c.t.Helper()
	return c.countingAt(100_000, settings...)
}

// countingAt is counting with so many records a second.
func (c *Cluster) countingAt(rate int, settings ...string) string {
	c.t.Helper()
	args := append([]string{"-D", "restart-strategy.exponential-delay.initial-backoff=100ms"}, settings...)
	return c.submit(append(args, bench(c.t), "--", "--workload", "count", "--n", fmt.Sprint(records), "--keys", fmt.Sprint(keys), "--parallelism", "2",
		"--checkpoint-ms", "200", "--rate", strconv.Itoa(rate))...)
}

// counted demands the right result of it, after a restart from a checkpoint.
func (c *Cluster) counted(id string, incarnation uint64) {
	c.t.Helper()
	j := c.finished(id)
	if j.Incarnation <= incarnation || j.Checkpoints.RestoredFrom == nil {
		c.t.Errorf("the job was not restored: incarnation %d, %d before, restored from %+v", j.Incarnation, incarnation, j.Checkpoints.RestoredFrom)
	}
	if j = c.describe(id); j.Result == nil || !strings.HasSuffix(j.Result.ClosingLine, closing) {
		c.t.Errorf("result %+v", j.Result)
	}
}

// TestJobManagerComesBack kills the only JobManager; it is started on the same folder.
func TestJobManagerComesBack(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{taskManagers: 2})
	id := c.counting()
	follow := c.begin("wait", id, "-o", "json")
	j := c.jobUntil(id, "has a checkpoint", hasCheckpoint(1))
	before := c.receipt(0)
	c.managers[0].kill(t)
	c.managers[0].start(t)
	c.adopted(c.receipt(before.Epoch).Takeover, subtasks(j))
	c.exact(id, 0)
	if s := follow.await(); s.code != 0 || !strings.Contains(s.stdout, closing) {
		t.Errorf("a wait across the kill: %v", s)
	}
	// Once more, without a running job: what has ended is remembered.
	c.managers[0].signal(t, syscall.SIGTERM)
	if code := c.managers[0].await(t); code != 0 {
		t.Errorf("SIGTERM ends the JobManager with exit code %d:\n%s", code, c.managers[0].text())
	}
	c.managers[0].start(t)
	c.awaitSlots(2)
	if j := c.describe(id); j.State != api.StateFinished || j.Result == nil || !strings.HasSuffix(j.Result.ClosingLine, closing) {
		t.Errorf("after a restart the job is %s, result %+v", j.State, j.Result)
	}
}

// TestStandbyTakesOver kills the leader of two JobManagers with an external etcd.
func TestStandbyTakesOver(t *testing.T) {
	t.Parallel()
	standbyTakesOver(t, layout{jobManagers: 2, taskManagers: 2, external: true})
}

// TestStandbyTakesOverInStorage does the same with nothing but a shared folder.
func TestStandbyTakesOverInStorage(t *testing.T) {
	t.Parallel()
	standbyTakesOver(t, layout{jobManagers: 2, taskManagers: 2, inStorage: true})
}

// TestJobManagerMoves kills the only JobManager, and starts one with other addresses and another data folder. TaskManagers and commands find it in the storage
// folder, and no subtask restarts.
func TestJobManagerMoves(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{taskManagers: 1, slots: 2, inStorage: true})
	id := c.counting()
	j := c.jobUntil(id, "has a checkpoint", hasCheckpoint(1))
	before := c.receipt(0)
	follow := begin(t, "-m", c.storage(), "wait", id, "-o", "json")
	c.managers[0].kill(t)
	ports := servers.Addresses(t, 2)
	moved := c.process("jobmanager-moved", []string{"jobmanager", "--rest", ports[0], "--rpc", ports[1], "--data", filepath.Join(c.dir, "moved"),
		"-D", "high-availability.type=storage", "-D", "high-availability.storageDir=" + c.storage()})
	c.managers = append(c.managers, moved)
	moved.start(t)
	var err error
	if c.client, err = client.New(client.Options{Address: ports[0], Wait: patience}); err != nil {
		t.Fatal(err)
	}
	c.adopted(c.receipt(before.Epoch).Takeover, subtasks(j))
	if s := begin(t, "-m", c.storage(), "cancel", id).await(); s.code != 0 {
		t.Errorf("cancel: %v", s)
	}
	if s := follow.await(); s.code != 7 || !strings.Contains(s.stdout, api.StateCanceled) {
		t.Errorf("a wait that knows the folder alone: %v", s)
	}
}

func standbyTakesOver(t *testing.T, l layout) {
	c := newCluster(t, l)
	id := c.counting()
	j := c.jobUntil(id, "has a checkpoint", hasCheckpoint(1))
	leader := c.leads()
	standby := 1 - leader
	c.forwards(standby, leader, id)
	if s := begin(t, "-m", c.rest[standby], "list", "-o", "name").await(); s.code != 0 || s.stdout != id+"\n" {
		t.Errorf("list at the standby: %v", s)
	}
	before := c.receipt(0)
	alone, err := client.New(client.Options{Address: c.rest[leader], Wait: patience}) // it is told of the leader alone
	if err != nil {
		t.Fatal(err)
	}
	until(t, "JobManagers tell of each other", func() bool {
		r, err := http.Get("http://" + c.rest[leader] + "/overview")
		if err != nil {
			return false
		}
		r.Body.Close()
		return strings.Contains(r.Header.Get(api.JobManagersHeader), c.rest[standby])
	})
	if _, err := alone.Job(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	c.managers[leader].kill(t)
	// The one that is dead is named first: the command finds the other.
	s := begin(t, "-m", c.rest[leader]+","+c.rest[standby], "wait", id, "--for=running", "--timeout", "50s").await()
	if s.code != 0 {
		t.Errorf("wait with the dead and the new leader: %v", s)
	}
	c.adopted(c.receipt(before.Epoch).Takeover, subtasks(j))
	if j, err := alone.Job(t.Context(), id); err != nil || j.Restarts != 0 {
		t.Errorf("who knew the dead leader alone is told %+v, %v", j, err)
	}
	c.exact(id, 0)
	if now := c.leads(); now != standby {
		t.Errorf("JobManager %d leads, want %d", now, standby)
	}
	// The one that was killed comes back as the standby.
	c.managers[leader].start(t)
	c.standsBy(leader, standby)
	c.forwards(leader, standby, id)
}

// standsBy waits until a JobManager names another one as the leader.
func (c *Cluster) standsBy(standby, leader int) {
	c.t.Helper()
	until(c.t, "JobManager "+c.rest[standby]+" stands by", func() bool { return servers.LeaderNamedBy(c.rest[standby]) == c.rest[leader] })
}

// leads is the number of the JobManager that leads.
func (c *Cluster) leads() int {
	c.t.Helper()
	var address string
	until(c.t, "there is a leader", func() bool {
		l, err := c.client.Leader(c.t.Context())
		address = l.RESTAddress
		return err == nil && address != ""
	})
	for i, rest := range c.rest {
		if rest == address {
			return i
		}
	}
	c.t.Fatalf("the leader is at %s, where no JobManager of the cluster is", address)
	return 0
}

// forwards demands that the standby answers as the leader does, to clients that follow no redirect.
func (c *Cluster) forwards(standby, leader int, id string) {
	c.t.Helper()
	plain := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	for _, at := range []int{standby, leader} {
		r, err := plain.Get("http://" + c.rest[at] + "/v1/jobs/" + id + "/status")
		if err != nil {
			c.t.Fatal(err)
		}
		b, err := io.ReadAll(r.Body)
		r.Body.Close()
		if err != nil || r.StatusCode != http.StatusOK || !strings.HasPrefix(string(b), `{"status":"`) {
			c.t.Errorf("JobManager %d answers %s: %s (%v)", at, r.Status, b, err)
		}
	}
}
