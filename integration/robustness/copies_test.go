//go:build cluster && servers

package robustness

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/app/localcluster"
)

// standby is a TaskManager that runs subtasks, and another one that only keeps copies, also of these.
type standby struct {
	host, keeper *harness.Process
	worker       localcluster.Worker // of keeper
}

// copyNemeses lists the faults for a job with standby copies. Each begins when the job is covered, and
// aims at chaosRun.standby. A lost host comes back with an empty disk.
var copyNemeses = []nemesis{
	{name: "host lost, copy intact", failures: 1, cause: causeProcessEnded, inject: func(h *chaosRun) bool {
		h.moveToCopies()
		return true
	}},
	{name: "copy's host lost", inject: func(h *chaosRun) bool {
		defer h.expectUnharmed()()
		heal := h.loseHost(h.standby.keeper)
		h.outlast()
		heal()
		return true
	}},
	{name: "copy's worker killed", smoke: true, inject: func(h *chaosRun) bool {
		return h.injureCopy(localcluster.Killed)
	}},
	{name: "copy's worker stopped", inject: func(h *chaosRun) bool { return h.injureCopy(localcluster.Frozen) }},
	{name: "copy's worker stopped, host lost", failures: 2, cause: causeProcessEnded + "|" + causeNoPings, inject: func(h *chaosRun) bool {
		defer h.injure(h.standby.worker, localcluster.Frozen)()
		heal := h.loseHost(h.standby.host)
		h.outlast()
		heal()
		return true
	}},
	{name: "copy deleted, host lost", possible: hasDisk, failures: 1, cause: causeProcessEnded, inject: func(h *chaosRun) bool {
		files := h.spoilCopies(func(path string, _ int64) error { return os.Remove(path) })
		h.moveToCopies()
		return files > 0
	}},
	{name: "copy's bytes flipped, host lost", smoke: true, possible: hasDisk, failures: 1, cause: causeProcessEnded, inject: func(h *chaosRun) bool {
		return h.moveToDamagedCopies(func(path string, _ int64) error { harness.Rot(h.t, path); return nil })
	}},
	{name: "copy truncated, host lost", possible: hasDisk, failures: 1, cause: causeProcessEnded, inject: func(h *chaosRun) bool {
		return h.moveToDamagedCopies(func(path string, size int64) error { return os.Truncate(path, h.rng.Int64N(size)) })
	}},
	{name: "host and copy's host lost", failures: 1, cause: causeProcessEnded, inject: func(h *chaosRun) bool {
		healKeeper, healHost := h.loseHost(h.standby.keeper), h.loseHost(h.standby.host)
		h.sleep(h.randomDuration(0, 3))
		healKeeper() // the job needs the slots of two hosts
		h.outlast()
		healHost()
		return true
	}},
	{name: "second host lost while copies are rebuilt", possible: hasMounts, failures: 2, cause: causeProcessEnded, inject: func(h *chaosRun) bool {
		resume := h.interruptRebuild()
		second, _ := h.pickWorker()
		heal := h.loseHost(second)
		resume()
		h.outlast()
		heal()
		return true
	}},
	{name: "second host lost before copies are rebuilt", failures: 2, cause: causeProcessEnded, inject: func(h *chaosRun) bool {
		heal := h.loseHost(h.standby.host)
		h.awaitLeft(h.standby.host)
		heal()
		h.sleep(h.randomDuration(0, 5))
		second, _ := h.pickWorker()
		heal = h.loseHost(second)
		h.outlast()
		heal()
		return true
	}},
	// Without the first host, the workers that run subtasks keep the copies of each other.
	{name: "second host lost, copies without free slots", failures: 2, cause: causeProcessEnded, inject: func(h *chaosRun) bool {
		healFirst := h.loseHost(h.standby.host)
		h.awaitLeft(h.standby.host)
		h.AwaitJob(h.id, "has rebuilt its copies", harness.HasCopies(h.running().LastCheckpoint.ID+1))
		second, _ := h.pickWorker()
		healSecond := h.loseHost(second)
		healFirst()
		h.outlast()
		healSecond()
		return true
	}},
	{name: "leader killed while copies are rebuilt", possible: hasMounts, failures: 1, cause: causeProcessEnded, inject: func(h *chaosRun) bool {
		resume := h.interruptRebuild()
		heal := h.killLeader()
		resume()
		h.outlast()
		heal()
		return true
	}},
	{name: "host and leader lost, copy intact", failures: 1, cause: causeHostOrLeaderLost, inject: func(h *chaosRun) bool {
		defer h.killLeader()()
		h.moveToCopies()
		return true
	}},
	{name: "copy's host and leader lost", inject: func(h *chaosRun) bool {
		defer h.killLeader()()
		heal := h.loseHost(h.standby.keeper)
		h.outlast()
		heal()
		return true
	}},
	{name: "host, copy's host and leader lost", failures: 1, cause: causeHostOrLeaderLost, inject: func(h *chaosRun) bool {
		defer h.killLeader()()
		healKeeper, healHost := h.loseHost(h.standby.keeper), h.loseHost(h.standby.host)
		healKeeper()
		h.outlast()
		healHost()
		return true
	}},
}

// awaitCovered waits until the job is covered by copies that have its newest checkpoint. If it lacks a
// host for that, all blocks are ended, as an operator would do after a repair.
func (h *chaosRun) awaitCovered() {
	covered, from := harness.IsCovered(h.running().LastCheckpoint.ID), time.Now()
	var copies *api.Copies
	for ; time.Since(from) < harness.Patience; h.sleep(5 * harness.PollInterval) {
		j := h.status()
		if j == nil {
			continue
		}
		if copies = j.Copies; covered(j) {
			h.covered = j
			if h.maxPause > 0 && time.Since(from) > h.maxPause {
				h.violate("not covered for %v", time.Since(from).Round(time.Second))
			}
			return
		}
		lacksHost := func(u api.UncoveredHost) bool { return u.Reason == "no-host" || u.Reason == "no-free-slot" }
		if copies != nil && slices.ContainsFunc(copies.Uncovered, lacksHost) {
			h.unblockHosts()
		}
	}
	h.covered = nil
	h.violate("the job is not covered again: %+v", copies)
}

func (h *chaosRun) unblockHosts() {
	blocked, err := h.Client.Blocklist(h.t.Context())
	for _, b := range blocked {
		h.t.Logf("    %s is unblocked: %s", b.Host, b.Reason)
		err = errors.Join(err, h.Client.Unblock(h.t.Context(), b.Host))
	}
	if err != nil { // a host may be listed twice, or the leader may have changed
		h.t.Logf("    unblock hosts: %v", err)
	}
}

// pickStandby waits until the job is covered, and sets h.standby at random. If all TaskManagers run
// subtasks, it first drains one. It reports whether there is a target.
func (h *chaosRun) pickStandby() bool {
	if j := h.running(); len(h.workersOf(j)) == len(h.TaskManagers) {
		id := j.Vertices[0].Subtasks[h.rng.IntN(h.parallelism)].TaskManagerID
		h.t.Logf("%s %s is drained and opened again", time.Now().Format("15:04:05.000"), id)
		h.Must("cluster", "drain", id)
		h.Must("cluster", "drain", id, "--undo")
	}
	if h.awaitCovered(); h.covered == nil {
		return false
	}
	workers := h.workersOf(h.covered)
	var all []standby
	for _, c := range h.covered.Copies.Slots {
		if keeper := h.hostIndex(c.Host); workers[keeper] == 0 {
			host := h.hostIndex(hostsOf(h.covered)[c.Subtask])
			all = append(all, standby{h.TaskManagers[host], h.TaskManagers[keeper], localcluster.Worker(c.WorkerPID)})
		}
	}
	if len(all) > 0 {
		h.standby = all[h.rng.IntN(len(all))]
	}
	return len(all) > 0
}

// hostIndex returns the index of the TaskManager with this value of --host.
func (h *chaosRun) hostIndex(host string) int {
	return slices.IndexFunc(h.TaskManagers, func(p *harness.Process) bool { return slices.Contains(p.Args, host) })
}

// hostsOf maps the index of each slot of a running job to its host.
func hostsOf(j *api.Job) map[int]string {
	hosts := map[int]string{}
	for _, v := range j.Vertices {
		for _, s := range v.Subtasks {
			hosts[s.Index] = s.Host
		}
	}
	return hosts
}

// loseHost kills a TaskManager and takes its disk away. It returns the function that starts it again.
func (h *chaosRun) loseHost(p *harness.Process) func() {
	h.t.Logf("    %s %s is lost", time.Now().Format("15:04:05.000"), p.Name)
	return h.healer(p.LoseHost())
}

// killLeader returns the function that starts the killed leader again.
func (h *chaosRun) killLeader() func() {
	old, _ := h.Leader()
	return h.injure(h.JobManagers[old], localcluster.Killed)
}

// awaitLeft waits until the job runs without a TaskManager.
func (h *chaosRun) awaitLeft(p *harness.Process) {
	h.AwaitJob(h.id, "runs without "+p.Name, func(j *api.Job) bool {
		return harness.IsRunning(j) && h.workersOf(j)[slices.Index(h.TaskManagers, p)] == 0
	})
}

// moveToCopies loses the host of h.standby until the job has published results. It checks that the
// subtasks of that host have gone to their copies, and that the others have stayed.
func (h *chaosRun) moveToCopies() {
	want := hostsOf(h.covered)
	for _, c := range h.covered.Copies.Slots {
		if h.TaskManagers[h.hostIndex(want[c.Subtask])] == h.standby.host {
			want[c.Subtask] = c.Host
		}
	}
	heal := h.loseHost(h.standby.host)
	h.outlast()
	if got := hostsOf(h.running()); !maps.Equal(got, want) {
		h.complain("the subtasks run on %v, want %v", got, want)
	}
	heal()
}

// expectUnharmed returns a function that checks that the job has neither moved nor failed a checkpoint
// since it was last covered, and that it is covered again.
func (h *chaosRun) expectUnharmed() (check func()) {
	before := h.covered
	return func() {
		h.awaitCovered()
		now := h.running()
		if now.Incarnation != before.Incarnation || !maps.Equal(h.workersOf(now), h.workersOf(before)) {
			h.complain("the job was deployed again: its workers %v are now %v", h.workersOf(before), h.workersOf(now))
		}
		if now.Checkpoints.Failed > before.Checkpoints.Failed {
			h.complain("%d checkpoints have failed", now.Checkpoints.Failed-before.Checkpoints.Failed)
		}
	}
}

// injureCopy injures the worker of h.standby until another one has covered the job.
func (h *chaosRun) injureCopy(how localcluster.Injury) bool {
	check := h.expectUnharmed()
	heal := h.injure(h.standby.worker, how)
	h.outlast()
	check()
	heal()
	return true
}

// filesOf returns the paths in a TaskManager's data folder that match a pattern, in which JOB is the job's id.
func (h *chaosRun) filesOf(p *harness.Process, pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(p.Data, strings.Replace(pattern, "JOB", h.id, 1)))
	if err != nil {
		h.t.Fatal(err)
	}
	return paths
}

// spoilCopies applies spoil to each file that the keeper of h.standby has of the job's state, and returns
// their number. The checkpoints must be on another file system, or these files would be theirs.
func (h *chaosRun) spoilCopies(spoil func(path string, size int64) error) (files int) {
	cached, linked := h.filesOf(h.standby.keeper, "cache/JOB-*/*"), h.filesOf(h.standby.keeper, "workers/JOB-*/state/standby-*/*")
	var spoiled []fs.FileInfo
	for _, path := range slices.Concat(cached, linked) {
		info, err := os.Stat(path)
		if err == nil && info.Mode().IsRegular() && info.Size() > 0 {
			// A second flip through another link would undo the first. A second removal is needed.
			same := func(other fs.FileInfo) bool { return os.SameFile(info, other) }
			if i := slices.IndexFunc(spoiled, same); i >= 0 && !info.ModTime().Equal(spoiled[i].ModTime()) {
				continue
			}
			spoiled, err = append(spoiled, info), spoil(path, info.Size())
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the worker removes files too
			h.t.Fatal(err)
		}
	}
	h.t.Logf("    %d files on %s", len(spoiled), h.standby.keeper.Name)
	return len(spoiled)
}

// moveToDamagedCopies damages the copies, and then loses the host of their subtasks. It reports whether
// a worker has come across the damage, which also shows that restores read copies.
//
// The job keeps running meanwhile. If it completes another checkpoint before the loss, a merge may have
// replaced all damaged files in that checkpoint. The restore then has no damage to find.
func (h *chaosRun) moveToDamagedCopies(damage func(path string, size int64) error) bool {
	warnings := func() (n int) {
		for _, path := range h.filesOf(h.standby.keeper, "logs/JOB/*") {
			text, _ := os.ReadFile(path) // a log may just have been rotated
			n += strings.Count(string(text), "the local copy of a file of keyed state is damaged")
		}
		return n
	}
	before := warnings()
	h.spoilCopies(damage)
	h.moveToCopies()
	restored := h.running().Checkpoints.RestoredFrom
	isOlder := func(c api.Copy) bool { return c.Checkpoint < restored.ID }
	h.current.mayMiss = restored != nil && slices.ContainsFunc(h.covered.Copies.Slots, isOlder)
	return warnings() > before
}

// interruptRebuild loses the host of h.standby, and brings it back. It returns when a worker there has
// begun to rebuild copies, and hangs in the checkpoint store until resume is called.
func (h *chaosRun) interruptRebuild() (resume func()) {
	p := h.standby.host
	heal := h.loseHost(p)
	h.awaitLeft(p)
	heal()
	h.AwaitTaskManagers(len(h.TaskManagers))
	h.unblockHosts()
	h.mounts[p].hang()
	h.AwaitJob(h.id, "rebuilds copies on "+p.Name, func(j *api.Job) bool {
		return j.Copies != nil && slices.ContainsFunc(j.Copies.Slots, func(c api.Copy) bool {
			return c.WorkerPID != 0 && slices.Contains(p.Args, c.Host)
		})
	})
	h.sleep(h.randomDuration(0.5, 2))
	return h.mounts[p].heal
}
