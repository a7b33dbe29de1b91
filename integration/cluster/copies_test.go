//go:build cluster

package cluster

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// newCopiesCluster starts four hosts with that many slots, and a count job with two subtasks and standby
// copies. The job takes checkpoints on request, so that the test knows when its copies have nothing to download.
func newCopiesCluster(t *testing.T, slots int) *gatedCluster {
	g := newGatedLayout(t)
	for i, p := range g.TaskManagers {
		p.Args[slices.Index(p.Args, "--slots")+1] = fmt.Sprint(slots)
		p.Args = append(p.Args, "--host", fmt.Sprint("127.0.0.", i+2))
		p.Env = append(p.Env, fmt.Sprint("AWS_ACCESS_KEY_ID=", p.Name))
	}
	for _, p := range slices.Concat(g.JobManagers, g.TaskManagers) {
		p.Start(t)
	}
	g.AwaitSlots(slots * len(g.TaskManagers))
	g.id = g.SubmitCount(2000, "-D", "execution.checkpointing.data-inline-threshold=1b", "-D", "state.standby-copies=1",
		"-D", "execution.checkpointing.min-pause=1h")
	g.AwaitJob(g.id, "has a checkpoint", harness.HasCheckpoint(1))
	return g
}

// awaitCurrent waits until the copies cover the job, and have its newest checkpoint.
func (g *gatedCluster) awaitCurrent(id string) *api.Job {
	g.T.Helper()
	return g.AwaitJob(id, "has current copies", func(j *api.Job) bool {
		lacks := func(c api.Copy) bool { return c.Checkpoint == 0 || c.LackingBytes > 0 }
		return harness.IsRunning(j) && len(j.Copies.Uncovered) == 0 && j.Copies.BehindMS == 0 && !slices.ContainsFunc(j.Copies.Slots, lacks)
	})
}

// awaitReason waits until all hosts of the job are uncovered for that reason.
func (g *gatedCluster) awaitReason(reason string) {
	g.T.Helper()
	g.AwaitJob(g.id, "is uncovered: "+reason, func(j *api.Job) bool {
		other := func(h api.UncoveredHost) bool { return h.Reason != reason }
		return len(j.Copies.Uncovered) == j.Parallelism && !slices.ContainsFunc(j.Copies.Uncovered, other)
	})
}

// expectNoRepeats returns a function which checks that no TaskManager has repeated a download so far.
func (g *gatedCluster) expectNoRepeats(during string) (check func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	before := maps.Clone(g.downloads)
	return func() {
		g.T.Helper()
		g.mu.Lock()
		defer g.mu.Unlock()
		for request, n := range before {
			if g.downloads[request] > n {
				g.T.Errorf("%s: %s is repeated", during, request)
			}
		}
	}
}

func copiesOf(j *api.Job) (taskManagers []string) {
	for _, c := range j.Copies.Slots {
		taskManagers = append(taskManagers, c.TaskManager)
	}
	return taskManagers
}

// processOf returns the process of a TaskManager.
func (g *gatedCluster) processOf(taskManager string) *harness.Process {
	g.T.Helper()
	all, err := g.Client.TaskManagers(g.T.Context())
	for _, tm := range all {
		for _, p := range g.TaskManagers {
			if tm.ID == taskManager && tm.PID == p.PID() {
				return p
			}
		}
	}
	g.T.Fatalf("TaskManager %s is not among %v: %v", taskManager, all, err)
	return nil
}

// cachedFiles returns the files in the caches of a job's workers on a TaskManager.
func (g *gatedCluster) cachedFiles(p *harness.Process, id string) []string {
	files, _ := filepath.Glob(filepath.Join(g.Dir, p.Name, "cache", id+"-*", "*"))
	return files
}

// TestCopiesSpareTheDownload keeps copies through checkpoints, the death of their worker, a change of leader and
// an upgrade, and then loses a host with the leader, while the bucket serves no file.
func TestCopiesSpareTheDownload(t *testing.T) {
	g := newCopiesCluster(t, 1)
	g.awaitReason("building")
	g.Must("checkpoint", g.id) // a download that hangs delays no checkpoint
	blockAgain := g.allow()
	j := g.awaitCurrent(g.id)
	copies := copiesOf(j)
	if copies[0] == copies[1] || slices.Contains(slotsOf(j), copies[0]) || slices.Contains(slotsOf(j), copies[1]) {
		t.Fatalf("the job runs on %v, and has its copies on %v", slotsOf(j), copies)
	}
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"a checkpoint", func() {}},
		{"the death of a worker", func() {
			pid := j.Copies.Slots[0].WorkerPID
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			g.AwaitJob(g.id, "has another worker", func(j *api.Job) bool { return !slices.Contains([]int{0, pid}, j.Copies.Slots[0].WorkerPID) })
		}},
		{"a change of leader", func() {
			g.JobManagers[0].Kill(t)
			g.JobManagers[0].Start(t)
			g.awaitCurrent(g.id)
		}},
	} {
		check := g.expectNoRepeats(step.name)
		step.do()
		g.Must("checkpoint", g.id)
		if j = g.awaitCurrent(g.id); !slices.Equal(copiesOf(j), copies) || j.Restarts > 0 {
			t.Errorf("after %s the copies are on %v instead of %v, and the job has had %d restarts", step.name, copiesOf(j), copies, j.Restarts)
		}
		check()
	}

	check := g.expectNoRepeats("an upgrade")
	next := g.Must("upgrade", g.id, harness.Binary(t, "./integration/cluster/jobs/count")).LastLine()
	g.Must("checkpoint", next)
	if j = g.awaitCurrent(next); !slices.Equal(copiesOf(j), copies) {
		t.Errorf("after an upgrade the copies are on %v instead of %v", copiesOf(j), copies)
	}
	check()

	blockAgain()
	lost := g.processOf(slotsOf(j)[1])
	g.JobManagers[0].Kill(t)
	lost.Kill(t)
	g.JobManagers[0].Start(t)
	j = g.AwaitJob(next, "runs with all its state", func(now *api.Job) bool {
		return now.Incarnation > j.Incarnation && harness.IsRunning(now) && now.Fetch == nil
	})
	if slotsOf(j)[1] != copies[1] {
		t.Errorf("the job runs on %v, and its copies were on %v", slotsOf(j), copies)
	}
	g.allow()
	j = g.awaitCurrent(next)
	spare := g.processOf(copies[0])
	if len(g.cachedFiles(spare, next)) == 0 || !slices.Equal(copiesOf(j), []string{copies[0], copies[0]}) {
		t.Errorf("the new copies are on %v, with the files %v", copiesOf(j), g.cachedFiles(spare, next))
	}
	g.EndInput(g.id)
	if result := g.AwaitFinished(next).Result; !strings.HasSuffix(result.ClosingLine, harness.CountResult) {
		t.Errorf("the job has the result %+v", result)
	}
}

// TestDamagedCopies: copies whose files are deleted or cut are restored, and flipped bytes change no result.
func TestDamagedCopies(t *testing.T) {
	g := newCopiesCluster(t, 1)
	g.allow()
	j := g.awaitCurrent(g.id)
	spare := g.processOf(copiesOf(j)[0])
	for _, damage := range []func(path string) error{
		os.Remove,
		func(path string) error { return os.Truncate(path, 10) },
		func(string) error { return os.RemoveAll(filepath.Join(g.Dir, spare.Name, "workers")) },
	} {
		for _, path := range g.cachedFiles(spare, g.id) {
			if err := damage(path); err != nil && !os.IsNotExist(err) {
				t.Fatal(err)
			}
		}
		g.Must("checkpoint", g.id)
		g.awaitCurrent(g.id)
	}
	if j = g.Describe(g.id); j.Restarts > 0 {
		t.Errorf("%d restarts", j.Restarts)
	}
	files := g.cachedFiles(spare, g.id)
	for _, path := range files {
		content, err := os.ReadFile(path)
		if err == nil && len(content) > 10 {
			content[10] ^= 0x40
			err = os.WriteFile(path, content, 0o600)
		}
		if err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
	}
	g.processOf(slotsOf(j)[0]).Kill(t)
	now := g.AwaitJob(g.id, "runs again", func(now *api.Job) bool { return now.Incarnation > j.Incarnation && harness.IsRunning(now) })
	if slotsOf(now)[0] != copiesOf(j)[0] {
		t.Errorf("the job runs on %v, and its copies were on %v", slotsOf(now), copiesOf(j))
	}
	if j = g.FinishCount(g.id); len(files) == 0 || j.Restarts != 1 {
		t.Errorf("%d restarts with the damaged files %v", j.Restarts, files)
	}
}

// TestCopiesFollowTheJob takes copies through a rescale and a drain, and sees them go with their job.
func TestCopiesFollowTheJob(t *testing.T) {
	g := newCopiesCluster(t, 1)
	g.allow()
	g.awaitCurrent(g.id)
	g.Must("rescale", g.id, "-p", "4")
	g.awaitReason("no-free-slot")
	g.Must("rescale", g.id, "-p", "2")
	j := g.awaitCurrent(g.id)
	copies := copiesOf(j)
	g.Must("cluster", "drain", slotsOf(j)[0])
	j = g.awaitCurrent(g.id)
	if slotsOf(j)[0] != copies[0] || j.Restarts > 0 {
		t.Errorf("after %d restarts the job runs on %v, and its copies were on %v", j.Restarts, slotsOf(j), copies)
	}
	worker, spare := j.Copies.Slots[0].WorkerPID, g.processOf(copiesOf(j)[0])
	cache := filepath.Dir(slices.Max(g.cachedFiles(spare, g.id)))
	g.Must("cancel", g.id)
	harness.Until(t, "the copies and their worker are gone", func() bool {
		_, err := os.Stat(cache)
		return os.IsNotExist(err) && syscall.Kill(worker, 0) != nil
	})
}

// TestCopiesDownloadOnce: copies download each uploaded byte once, also if the subtasks of a worker share packs
// and have their copies on several hosts.
func TestCopiesDownloadOnce(t *testing.T) {
	g := newCopiesCluster(t, 4)
	g.allow()
	g.Must("rescale", g.id, "-p", "8", "--no-fetch")
	g.Must("checkpoint", g.id)
	g.awaitCurrent(g.id)
	g.mu.Lock()
	older := maps.Clone(g.uploaded)
	g.mu.Unlock()
	for range 4 {
		g.Must("checkpoint", g.id)
		g.awaitCurrent(g.id)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.uploaded, func(path string, _ int64) bool { return older[path] > 0 })
	for path, size := range g.uploaded {
		const opening = 2 // a reader of a pack begins with its last byte
		if g.downloaded[path] > size+opening {
			t.Errorf("%d bytes were downloaded of %s, which has %d", g.downloaded[path], path, size)
		}
	}
	if len(g.uploaded) < 4 {
		t.Errorf("the copies have only downloaded %v", g.uploaded)
	}
}
