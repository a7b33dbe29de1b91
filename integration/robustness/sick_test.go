//go:build cluster && servers

package robustness

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// Each test of this file shortens only the deadline that it is about, so that a slow machine lets no
// other one expire. The cause of the job's failure shows which deadline has fired.
const (
	shortHeartbeat = "heartbeat.timeout=7s"
	shortStall     = "jobmanager.stall-timeout=10s"
)

// oneRestart has the settings with which the job ends if a fault counts as more than one failure.
var oneRestart = []string{"restart-strategy.type=fixed-delay", "restart-strategy.fixed-delay.attempts=1"}

// newSickRun starts the job of three pipelines on two of three TaskManagers.
func newSickRun(t *testing.T, l layout, settings ...string) *chaosRun {
	t.Parallel()
	l.jobManagers, l.taskManagers, l.directEtcd = max(1, l.jobManagers), 3, true
	l.settings = slices.Concat(l.settings, settings, fastRecovery, []string{"high-availability.etcd.lease-duration=5min"})
	h := newChaosRun(t, l, 40, 0)
	if l.separateHosts && h.hosts == nil {
		t.Skip("the test needs network namespaces")
	}
	return h
}

// survive injects the named fault. The job must have exactly the failures that the fault allows.
func (h *chaosRun) survive(name string) {
	h.t.Helper()
	x := nemeses[slices.IndexFunc(nemeses, func(x nemesis) bool { return x.name == name })]
	if n := h.inject(x); n != x.failures {
		h.t.Errorf("%s: %d failures, want %d", name, n, x.failures)
	}
}

func TestPipelinesLoseHost(t *testing.T) {
	h := newSickRun(t, layout{settings: oneRestart})
	h.survive("TaskManager killed")
}

func TestSilentTaskManager(t *testing.T) {
	h := newSickRun(t, layout{}, shortHeartbeat)
	h.survive("TaskManager stopped")
	h.survive("TaskManager can't reconnect")
}

func TestSilentLink(t *testing.T) {
	h := newSickRun(t, layout{separateHosts: true, settings: oneRestart}, shortHeartbeat)
	h.survive("link silent")
	h.finish()
}

func TestFrozenWorker(t *testing.T) {
	h := newSickRun(t, layout{settings: oneRestart}, shortHeartbeat)
	h.survive("worker stopped")
	h.finish()
}

// TestEmptiedDataFolder leaves the job no spare TaskManager, so the one whose folder was emptied has
// to start a worker again.
func TestEmptiedDataFolder(t *testing.T) {
	h := newSickRun(t, layout{settings: oneRestart})
	workers := h.workersOf(h.running())
	var used []*harness.Process
	for i, p := range h.TaskManagers {
		if workers[i] == 0 {
			p.Terminate(t)
		} else {
			used = append(used, p)
		}
	}
	h.TaskManagers = used
	h.survive("data folder emptied, worker killed")
}

func TestHangingMount(t *testing.T) {
	h := newSickRun(t, layout{mounted: "checkpoints", settings: oneRestart}, shortStall)
	h.survive("mount hangs on a TaskManager")
	h.finish()
}

// TestDrainWithHangingMount drains a TaskManager that can't take the checkpoint for the move.
func TestDrainWithHangingMount(t *testing.T) {
	h := newSickRun(t, layout{mounted: "checkpoints", settings: oneRestart}, shortStall)
	j := h.running()
	h.mounts[h.TaskManagerOf(j)].hang()
	h.Must("cluster", "drain", j.Vertices[0].Subtasks[0].TaskManagerID, "--timeout", harness.Patience.String())
	h.mustPublish()
	h.checkFailures(nemesis{failures: 1, cause: causeStore})
}

// TestKilledLeader checks that a standby does not wait for the lease, which outlasts the test.
func TestKilledLeader(t *testing.T) {
	h := newSickRun(t, layout{jobManagers: 2})
	old, _ := h.Leader()
	h.AwaitStandby(1-old, old)
	h.survive("leader killed")
}

// TestLeaderWithoutStore checks that a leader that alone can't write checkpoints steps down, and that
// the job does not restart. The lease outlasts the test, so it can't be what ends the leadership.
func TestLeaderWithoutStore(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]string{"refused": "leader can't write", "hanging": "mount hangs on the leader"} {
		t.Run(name, func(t *testing.T) {
			h := newSickRun(t, layout{jobManagers: 2, mounted: "checkpoints"}, shortStall)
			old, _ := h.Leader()
			h.AwaitStandby(1-old, old)
			h.survive(fault)
			if log := h.JobManagers[old].Output(); !regexp.MustCompile(`stepping down.*jobmanager.stall-timeout`).MatchString(log) {
				t.Errorf("the leader does not say which deadline made it step down:\n%s", log)
			}
		})
	}
}

// TestStoreHangsForAll checks that a store that hangs for everybody is named, and that nothing has moved
// when the job has waited for it well beyond the deadline for one host.
func TestStoreHangsForAll(t *testing.T) {
	h := newSickRun(t, layout{jobManagers: 2, mounted: "checkpoints"}, shortStall)
	h.inject(nemesis{name: "checkpoint store hangs for all", inject: func(h *chaosRun) bool {
		h.hangStore(func() {
			h.AwaitJob(h.id, "has waited for the store beyond the deadline", func(j *api.Job) bool {
				return slices.ContainsFunc(j.Waits, func(w api.Wait) bool {
					return w.Kind == api.KindCheckpointStore && w.DurationMS > 15_000
				})
			})
			if r := h.Must("describe", h.id); !strings.Contains(r.Stdout, "checkpoint store") {
				t.Errorf("describe does not name the store: %v", r)
			}
		})
		return true
	}})
}

// TestSickHostIsNotPoison checks that a job leaves a host on which a function fails, without blaming
// a record. A record that fails everywhere is named, after it has failed on two hosts.
func TestSickHostIsNotPoison(t *testing.T) {
	h := newSickRun(t, layout{separateHosts: true})
	sick, _ := h.pickWorker()
	if err := os.WriteFile(h.sickFile(sick), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	h.AwaitJob(h.id, "has left the sick host", func(j *api.Job) bool {
		if r := h.Must("describe", h.id); j.Poison != nil || strings.Contains(r.Stdout, "weir skip") {
			t.Fatalf("a sound record is called poison: %+v\n%v", j.Poison, r)
		}
		return harness.IsRunning(j) && h.workersOf(j)[slices.Index(h.TaskManagers, sick)] == 0
	})
	h.mustPublish()
	h.checkFailures(nemesis{failures: 2, cause: causeSickHost})
	h.Must("cancel", h.id)
	harness.Until(t, "all slots are free", func() bool {
		o, err := h.Client.Overview(t.Context())
		return err == nil && o.SlotsAvailable == o.SlotsTotal
	})

	id := h.Submit("-p", "1", harness.Trouble(t), "--", "--mode", "panic")
	j := h.AwaitJob(id, "names a record", func(j *api.Job) bool { return j.Poison != nil })
	hosts := map[string]bool{j.Vertices[0].Subtasks[0].Host: true} // its failure may not be listed yet
	for _, f := range j.Failures {
		hosts[f.Host] = true
	}
	if delete(hosts, ""); len(hosts) < 2 {
		t.Errorf("the record is named after failures on one host: %+v", j.Failures)
	}
	if r := h.Must("describe", id); !strings.Contains(r.Stdout, "weir skip") {
		t.Errorf("describe does not say how to skip the record: %v", r)
	}
}
