//go:build cluster && servers

package robustness

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/app/localcluster"
)

// nemesis is a kind of fault.
type nemesis struct {
	name     string
	smoke    bool                // the fault is part of the short default run of TestChaos
	possible func(*cluster) bool // reports whether this machine can cause the fault; nil means yes
	failures int                 // how many failures of the job the fault may cause
	cause    string              // a regular expression for the first line of each of these failures
	// inject causes the fault and returns when it is over. For a lasting fault it calls outlast before
	// the repair. The result reports whether the fault hit its target: a partition, for example,
	// counts only if it blocked some traffic.
	inject func(h *chaosRun) bool
}

// These are the causes that Weir reports. Each shows how a fault was detected.
const (
	causeProcessEnded = `TaskManager \S+ was lost: .*its process has ended`
	causeNoHeartbeat  = `TaskManager \S+ was lost: .*no heartbeat for`
	causeNotBack      = `TaskManager \S+ was lost: .*did not come back in`
	causeNotAdopted   = `no TaskManager has reported|has not registered with the new leader|was lost with the leader`
	causeKilled       = `signal: killed`
	causeEmptied      = causeKilled + `|its files in the data folder \S+ were deleted`
	causeNoPings      = `has not responded for \S+ \(twice heartbeat.timeout\)`
	causeSilentLink   = `has been silent for \S+ \(twice heartbeat.timeout\)`
	causeStore        = `could not use the checkpoint store for \S+ \(jobmanager.stall-timeout\)`
	causeSickHost     = `this host is sick`

	causeHostOrLeaderLost = causeProcessEnded + "|" + causeNotAdopted
)

func hasHosts(c *cluster) bool  { return c.hosts != nil }
func hasDisk(c *cluster) bool   { return c.disk != nil }
func hasMounts(c *cluster) bool { return c.mounts != nil }

// nemeses lists the faults that TestChaos chooses from for any job. See also copyNemeses.
var nemeses = []nemesis{
	{name: "leader killed", smoke: true, inject: func(h *chaosRun) bool {
		old, epoch := h.Leader()
		heal := h.injure(h.JobManagers[old], localcluster.Killed)
		h.outlast()
		h.awaitNewLeader(old, epoch)
		heal()
		return true
	}},
	{name: "leader stopped", smoke: true, inject: func(h *chaosRun) bool {
		old, epoch := h.Leader()
		heal := h.injure(h.JobManagers[old], localcluster.Frozen)
		h.outlast()
		h.awaitNewLeader(old, epoch)
		heal()
		h.awaitStandby(old)
		return true
	}},
	{name: "leader stopped briefly", inject: func(h *chaosRun) bool {
		old, _ := h.Leader()
		heal := h.injure(h.JobManagers[old], localcluster.Frozen)
		h.sleep(h.randomDuration(0.5, 3))
		heal()
		return true
	}},
	{name: "leader without etcd", smoke: true, inject: func(h *chaosRun) bool {
		old, epoch := h.Leader()
		before := h.heldTraffic(old)
		h.applyPartition(partitions[h.rng.IntN(len(partitions))], old)
		h.outlast()
		h.awaitNewLeader(old, epoch)
		hit := h.heldTraffic(old) > before
		h.applyPartition(partition{}, old)
		h.awaitStandby(old)
		return hit
	}},
	{name: "leaders killed, one after the other", inject: func(h *chaosRun) bool {
		for range 2 + h.rng.IntN(3) {
			old, epoch := h.Leader()
			heal := h.injure(h.JobManagers[old], localcluster.Killed)
			h.awaitNewLeader(old, epoch)
			heal()
		}
		return true
	}},
	{name: "all JobManagers killed", inject: func(h *chaosRun) bool {
		for _, p := range h.JobManagers {
			p.Kill(h.t)
		}
		h.sleep(h.randomDuration(0, 3))
		for _, p := range h.JobManagers {
			p.Start(h.t)
		}
		return true
	}},
	{name: "standby killed", inject: func(h *chaosRun) bool {
		old, _ := h.Leader()
		n := (old + 1 + h.rng.IntN(len(h.JobManagers)-1)) % len(h.JobManagers)
		heal := h.injure(h.JobManagers[n], localcluster.Killed)
		h.outlast()
		heal()
		return true
	}},
	{name: "TaskManager killed", smoke: true, failures: 1, cause: causeProcessEnded, inject: func(h *chaosRun) bool {
		p, _ := h.pickWorker()
		heal := h.injure(p, localcluster.Killed)
		h.outlast()
		heal()
		return true
	}},
	{name: "five TaskManagers killed in a row", failures: 5, cause: causeProcessEnded, inject: func(h *chaosRun) bool {
		for range 5 {
			p := h.TaskManagers[h.rng.IntN(len(h.TaskManagers))]
			heal := h.injure(p, localcluster.Killed)
			h.sleep(h.randomDuration(0, 1))
			heal()
		}
		return true
	}},
	{name: "TaskManager stopped", failures: 1, cause: causeNoHeartbeat, inject: func(h *chaosRun) bool {
		p, _ := h.pickWorker()
		heal := h.injure(p, localcluster.Frozen)
		h.outlast()
		heal()
		return true
	}},
	{name: "worker killed", smoke: true, failures: 1, cause: causeKilled, inject: func(h *chaosRun) bool {
		_, worker := h.pickWorker()
		h.injure(worker, localcluster.Killed)
		h.outlast()
		return true
	}},
	{name: "worker stopped", failures: 1, cause: causeNoPings, inject: func(h *chaosRun) bool {
		_, worker := h.pickWorker()
		heal := h.injure(worker, localcluster.Frozen)
		h.outlast()
		heal()
		return true
	}},
	{name: "worker stopped briefly", inject: func(h *chaosRun) bool {
		_, worker := h.pickWorker()
		heal := h.injure(worker, localcluster.Frozen)
		h.sleep(h.randomDuration(1, 4))
		heal()
		return true
	}},
	{name: "TaskManager and leader killed", failures: 1, cause: causeHostOrLeaderLost, inject: func(h *chaosRun) bool {
		p, _ := h.pickWorker()
		old, _ := h.Leader()
		p.Kill(h.t)
		h.JobManagers[old].Kill(h.t)
		h.outlast()
		p.Start(h.t)
		h.JobManagers[old].Start(h.t)
		return true
	}},
	{name: "TaskManager without JobManagers", failures: 1, cause: causeNoHeartbeat + "|" + causeNotBack, inject: func(h *chaosRun) bool {
		victim, _ := h.pickWorker()
		row := h.rpcProxies[slices.Index(h.TaskManagers, victim)]
		there, back := h.rng.IntN(3) != 0, h.rng.IntN(3) != 0
		before, after := int64(0), int64(0)
		for _, p := range row {
			before += p.Held()
			p.Silence(there || !back, back)
		}
		h.outlast()
		for _, p := range row {
			after += p.Held()
			p.Heal()
		}
		return after > before
	}},
	{name: "TaskManager can't reconnect", failures: 1, cause: causeNotBack, inject: func(h *chaosRun) bool {
		victim, _ := h.pickWorker()
		row := h.rpcProxies[slices.Index(h.TaskManagers, victim)]
		n := 0
		for _, p := range row {
			n += p.Cut(true)
		}
		h.outlast()
		for _, p := range row {
			p.Heal()
		}
		return n > 0
	}},
	{name: "link silent", possible: hasHosts, failures: 1, cause: causeSilentLink, inject: func(h *chaosRun) bool {
		return h.silenceLink(h.outlast)
	}},
	{name: "link silent briefly", smoke: true, possible: hasHosts, inject: func(h *chaosRun) bool {
		return h.silenceLink(func() { h.sleep(h.randomDuration(1, 2.5)) })
	}},
	{name: "function fails on one host", failures: 2, cause: causeSickHost, inject: func(h *chaosRun) bool {
		p, _ := h.pickWorker()
		err := os.WriteFile(h.sickFile(p), nil, 0o600)
		h.outlast()
		return errors.Join(err, os.Remove(h.sickFile(p))) == nil
	}},
	{name: "data folder emptied, worker killed", failures: 1, cause: causeEmptied, inject: func(h *chaosRun) bool {
		p, worker := h.pickWorker()
		h.injure(worker, localcluster.Frozen) // so that it does not fail twice
		harness.Until(h.t, "the data folder is empty", func() bool {
			return runTool("find", filepath.Join(h.Dir, p.Name), "-mindepth", "1", "-delete") == nil
		})
		_, _ = worker.Injure(localcluster.Killed) // its TaskManager may have been faster
		h.outlast()
		return true
	}},
	{name: "mount hangs on a TaskManager", failures: 1, cause: causeStore, inject: func(h *chaosRun) bool {
		p, _ := h.pickWorker()
		h.mounts[p].hang()
		h.outlast()
		h.mounts[p].heal()
		return true
	}},
	{name: "mount hangs on the leader", inject: func(h *chaosRun) bool { return h.breakLeadersMount((*mount).hang) }},
	{name: "leader can't write", inject: func(h *chaosRun) bool { return h.breakLeadersMount((*mount).refuseWrites) }},
	{name: "checkpoint store hangs for all", inject: func(h *chaosRun) bool {
		h.hangStore(func() { h.sleep(h.randomDuration(50, 70)) }) // beyond the deadline for one host
		return true
	}},
	{name: "connections reset", smoke: true, inject: func(h *chaosRun) bool {
		n := 0
		for _, row := range h.rpcProxies {
			for _, p := range row {
				n += p.Cut(true)
			}
		}
		for _, row := range h.rpcProxies {
			for _, p := range row {
				p.Heal()
			}
		}
		return n > 0
	}},
	{name: "etcd member killed", smoke: true, inject: func(h *chaosRun) bool {
		p := h.etcd.members[h.rng.IntN(len(h.etcd.members))]
		heal := h.injure(p, localcluster.Killed)
		h.outlast()
		heal()
		return true
	}},
	{name: "etcd member stopped", inject: func(h *chaosRun) bool {
		p := h.etcd.members[h.etcd.leader()]
		heal := h.injure(p, localcluster.Frozen)
		h.outlast()
		heal()
		return true
	}},
	{name: "etcd without quorum", inject: func(h *chaosRun) bool {
		n := h.rng.IntN(3)
		for i := range 2 {
			h.etcd.members[(n+i)%3].Kill(h.t)
		}
		h.sleep(h.randomDuration(1, 8))
		for i := range 2 {
			h.etcd.members[(n+i)%3].Start(h.t)
		}
		return true
	}},
	{name: "checkpoint store refuses", smoke: true, inject: func(h *chaosRun) bool {
		// Create files with the names of the next checkpoints' folders, so that creating those
		// folders fails. Moving the parent folder away would not affect processes that have it
		// open.
		dir, next := filepath.Join(h.Dir, "ha", "checkpoints", h.id), uint64(0)
		if j, err := h.Client.Job(h.t.Context(), h.id); err == nil && j.LastCheckpoint != nil {
			next = j.LastCheckpoint.ID + 1
		}
		var planted []string
		plant := func() error {
			for i := range uint64(500) {
				name := filepath.Join(dir, fmt.Sprintf("chk-%d", next+i))
				f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL, 0o600)
				if errors.Is(err, fs.ErrExist) {
					continue // this checkpoint is already in progress
				}
				if err != nil {
					return err
				}
				f.Close()
				planted = append(planted, name)
			}
			return nil
		}
		removePlanted := func() (err error) {
			for _, name := range planted {
				if gone := os.Remove(name); !errors.Is(gone, fs.ErrNotExist) {
					err = errors.Join(err, gone)
				}
			}
			return err
		}
		return h.failCheckpoint(plant, func() error { return nil }, removePlanted)
	}},
	{name: "checkpoint store full", smoke: true, possible: hasDisk, inject: func(h *chaosRun) bool {
		return h.failCheckpoint(h.disk.fill, h.disk.fill, h.disk.empty)
	}},
	{name: "checkpoint store frozen", possible: hasDisk, inject: func(h *chaosRun) bool {
		if err := h.disk.freeze(h.randomDuration(1, 12)); err != nil {
			h.t.Error(err)
		}
		return true
	}},
}

// injure injures a process, and returns the function that heals it.
func (h *chaosRun) injure(v localcluster.Victim, how localcluster.Injury) func() {
	return h.healer(v.Injure(how))
}

// healer returns heal as a function that fails the test. err is the error of the injury.
func (h *chaosRun) healer(heal func() error, err error) func() {
	if err != nil {
		h.t.Fatal(err)
	}
	return func() {
		if err := heal(); err != nil {
			h.t.Fatal(err)
		}
	}
}

// pickWorker picks a random worker of the job, and returns it with its TaskManager.
func (h *chaosRun) pickWorker() (*harness.Process, localcluster.Worker) {
	workers := h.mustWorkersOf(h.running())
	i := slices.Sorted(maps.Keys(workers))[h.rng.IntN(len(workers))]
	if workers[i] == 0 {
		h.t.Fatalf("the job has no worker on %s", h.TaskManagers[i].Name)
	}
	h.t.Logf("    on %s", h.TaskManagers[i].Name)
	return h.TaskManagers[i], localcluster.Worker(workers[i])
}

// silenceLink drops the packets between two workers, in one or both directions, until wait returns.
func (h *chaosRun) silenceLink(wait func()) bool {
	all := slices.Sorted(maps.Keys(h.workersOf(h.running()))) // these TaskManagers all exchange records
	if len(all) < 2 {
		return false
	}
	a, b, both := all[0], all[1], h.rng.IntN(2) == 0
	h.t.Logf("    from %s to %s, and back: %v", h.TaskManagers[a].Name, h.TaskManagers[b].Name, both)
	drop := func(lost bool) {
		h.hosts.dropFrames(a, b, lost)
		if both {
			h.hosts.dropFrames(b, a, lost)
		}
	}
	agent := h.TaskManagers[a].PID()
	before := retransmissions(h.t, agent)
	drop(true)
	wait()
	harness.Until(h.t, "a packet is lost", func() bool { return retransmissions(h.t, agent) > before })
	drop(false)
	return true
}

// breakLeadersMount applies a lasting fault to the leader's mount of the storage folder. It reports
// whether another JobManager has taken over.
func (h *chaosRun) breakLeadersMount(fault func(*mount)) bool {
	old, _ := h.Leader()
	m := h.mounts[h.JobManagers[old]]
	fault(m)
	h.outlast()
	m.heal()
	next, _ := h.Leader()
	return next != old
}

// hangStore blocks the storage folder for all daemons until wait returns. It checks that neither the
// job nor the leadership moves.
func (h *chaosRun) hangStore(wait func()) {
	workers := h.workersOf(h.running())
	_, epoch := h.Leader()
	for _, m := range h.mounts {
		m.hang()
	}
	wait()
	for _, m := range h.mounts {
		m.heal()
	}
	if now := h.workersOf(h.running()); !maps.Equal(now, workers) {
		h.violate("the job has moved from the workers %v to %v", workers, now)
	}
	if _, now := h.Leader(); now != epoch {
		h.violate("the leader has changed")
	}
}

// failCheckpoint makes a checkpoint fail. It calls breakStore, calls keepBroken repeatedly until a
// checkpoint has failed, and then calls repair. It returns false if breakStore fails.
func (h *chaosRun) failCheckpoint(breakStore, keepBroken, repair func() error) bool {
	before := -1
	failed := func() bool {
		j, err := h.Client.Job(h.t.Context(), h.id)
		if err != nil {
			return false
		}
		if api.Terminal(j.State) {
			h.t.Fatalf("the job is %s: it takes no more checkpoints that could fail", j.State)
		}
		if before < 0 || j.Checkpoints.Failed < before { // a new leader counts from zero
			before = j.Checkpoints.Failed
		}
		return j.Checkpoints.Failed > before
	}
	harness.Until(h.t, "the job's status is available", func() bool { failed(); return before >= 0 })
	if err := localcluster.OnForkThread(breakStore); err != nil {
		h.t.Error(err)
		return false
	}
	harness.Until(h.t, "a checkpoint fails", func() bool {
		if err := localcluster.OnForkThread(keepBroken); err != nil {
			h.t.Error(err)
		}
		return failed()
	})
	if err := localcluster.OnForkThread(repair); err != nil {
		h.t.Error(err)
	}
	return true
}
