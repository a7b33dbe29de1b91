//go:build cluster

package released

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// oldCluster is a cluster of 0.1 with its build of numbering.
type oldCluster struct {
	*harness.Cluster
	program string
}

// TestWriteTakeover brings a cluster of 0.1 into the states that its commands can leave behind, kills
// it, and archives its data. The file jobs.json lists the jobs of each state, oldest first.
func TestWriteTakeover(t *testing.T) {
	archive := filepath.Join("testdata", last01+"-takeover", "upgrades.tar.gz")
	if _, err := os.Stat(archive); err == nil {
		t.Skipf("%s already exists, and the data of a release must not be overwritten", archive)
	}
	program, weir := releasedBinary(t, last01, "./integration/released/numbering"), releasedBinary(t, last01, "./cmd/weir")
	lockStoredDir(t)
	c := oldCluster{harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 9, Memory: "2g", Late: true}), program}
	c.CLI = weir
	for _, p := range []*harness.Process{c.JobManagers[0], c.TaskManagers[0]} {
		p.Program = weir
		p.Args = append(p.Args, "--cluster-id", "stored", "--data", filepath.Join(storedDir, p.Name))
		p.Start(t)
	}
	c.AwaitSlots(9)
	jobs := map[string][]string{}
	for _, x := range []struct {
		name    string
		prepare func(out string) []string
	}{
		{"two-upgrades", c.twoUpgrades}, {"installed", c.installed}, {"no-successor", c.noSuccessor},
		{"no-checkpoint", c.noCheckpoint}, {"follower", c.follower}, {"follower-after-stop", c.followerAfterStop},
	} {
		jobs[x.name] = x.prepare(filepath.Join(storedDir, x.name))
	}
	t.Log(c.Must("list", "-a").Stdout)
	c.JobManagers[0].Kill(t)
	c.TaskManagers[0].Kill(t)
	text, err := json.Marshal(jobs)
	if err == nil {
		err = os.WriteFile(filepath.Join(storedDir, "jobs.json"), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	packStored(t, archive)
}

var everySecond = []string{"-D", "execution.checkpointing.interval=1s"}

func slowly(out string, rate int) []string {
	return []string{"--", "--out", out, "--rate", fmt.Sprint(rate)}
}

func (c oldCluster) start(out string) string {
	id := c.Submit(slices.Concat(everySecond, []string{"-p", "1", c.program}, slowly(out, 30))...)
	return c.AwaitJob(id, "has checkpoints", harness.HasCheckpoint(2)).ID
}

// twoUpgrades upgrades a job twice, so that the third job still uses state files of the first. It takes
// few checkpoints, because with many files a compaction would replace those of the first job.
func (c oldCluster) twoUpgrades(out string) []string {
	ids := []string{c.Submit(slices.Concat([]string{
		"-p", "1", "-D", "execution.checkpointing.interval=1h", "-D", "execution.checkpointing.num-retained=1",
		"-D", "execution.checkpointing.data-inline-threshold=0", c.program,
	}, slowly(out, 30))...)}
	c.AwaitJob(ids[0], "has read records", func(j *api.Job) bool {
		return harness.IsRunning(j) && j.Vertices[0].Subtasks[0].Metrics != nil &&
			j.Vertices[0].Subtasks[0].Metrics.WriteRecords > 50
	})
	for i := range 2 {
		cmd := c.Begin(slices.Concat([]string{"upgrade", ids[i], c.program}, slowly(out, 1+i))...)
		ids = append(ids, c.awaitSuccessor(ids[i]))
		c.Must("checkpoint", ids[i+1])
		if s := cmd.Await(); s.Code != 0 {
			c.T.Fatalf("upgrade of job %s: %v", ids[i], s)
		}
	}
	folder := filepath.Dir(c.Describe(ids[0]).LastCheckpoint.Path)
	if s := c.Must("snapshot", "describe", c.Describe(ids[2]).LastCheckpoint.Path, "-o", "json"); !strings.Contains(s.Stdout, folder) {
		c.T.Fatalf("the third job needs no file of the first: %v", s)
	}
	return ids
}

func (c oldCluster) awaitSuccessor(old string) (next string) {
	harness.Until(c.T, "job "+old+" has a successor", func() bool {
		jobs, _ := c.Client.Jobs(c.T.Context()) // returns no jobs while there is no leader
		for _, j := range jobs {
			if j.StartedFrom != nil && strings.Contains(j.StartedFrom.Path, old) {
				next = j.ID
			}
		}
		return next != ""
	})
	return c.AwaitJob(next, "runs", harness.IsRunning).ID
}

func (c oldCluster) installed(out string) []string {
	id := c.Must(slices.Concat([]string{"upgrade", "--install", "orders", c.program, "--mode", "last-state", "-p", "1"},
		everySecond, slowly(out, 30))...).LastLine()
	return []string{c.AwaitJob(id, "has checkpoints", harness.HasCheckpoint(2)).ID}
}

// stopFor stops the job id with the request that `weir upgrade` of 0.1 sends before it starts next.
func (c oldCluster) stopFor(id, next string) {
	op, err := c.Client.Stop(c.T.Context(), id,
		api.StopRequest{TriggerID: api.UpgradeTrigger(next) + "1", FormatType: api.FormatCheckpoint})
	if err == nil {
		_, err = c.Client.Watch(c.T.Context(), op, nil)
	}
	if err != nil {
		c.T.Fatal(err)
	}
}

func (c oldCluster) noSuccessor(out string) []string {
	id := c.start(out)
	c.stopFor(id, client.NewID())
	return []string{id}
}

func (c oldCluster) noCheckpoint(out string) []string {
	id := c.start(out)
	cmd := c.Begin(slices.Concat([]string{"upgrade", id, c.program, "-D", "execution.checkpointing.interval=1h"},
		slowly(out, 30))...)
	next := c.awaitSuccessor(id)
	cmd.Signal(os.Kill)
	cmd.Await()
	return []string{id, next}
}

// follower starts the new job of a blue/green upgrade as the command of 0.1 does.
func (c oldCluster) follower(out string) []string {
	id := c.start(out)
	//lint:ignore SA1019 released clients send it
	next, err := c.Client.Start(c.T.Context(), id, api.StartRequest{ID: client.NewID(), Follow: true})
	if err != nil {
		c.T.Fatal(err)
	}
	return []string{id, c.AwaitJob(next.JobID, "follows", func(j *api.Job) bool { return j.Follows.Checkpoint > 0 }).ID}
}

// followerAfterStop stops the old job while the worker of the new one is frozen.
func (c oldCluster) followerAfterStop(out string) []string {
	ids := c.follower(out)
	pid := harness.WorkerPID(c.T, c.AwaitJob(ids[1], "runs", harness.IsRunning))
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		c.T.Fatal(err)
	}
	c.stopFor(ids[0], ids[1])
	return ids
}
