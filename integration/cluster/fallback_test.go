//go:build cluster

package cluster

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/savepoint"
)

// TestFallbackOfTwoPhaseSinks damages the newest checkpoints of a job with a two-phase-commit file
// sink, while the JobManager is down. Restoring an older checkpoint would publish output twice, so
// the job must fail instead. The error must name the affected sink and an older checkpoint from
// which the user can start the job. With execution.checkpointing.fallback=always, the job must fall
// back to that checkpoint automatically.
func TestFallbackOfTwoPhaseSinks(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	program := harness.Trouble(t)
	run := func(output string, settings ...string) (id string, newest *api.Checkpoint, good string) {
		args := append([]string{"-D", "execution.checkpointing.num-retained=50",
			"-D", "execution.checkpointing.interval=100ms"}, settings...)
		id = c.Submit(append(args, program, "--", "--n", "400000", "--rate", "5000", "--output", output)...)
		j := c.AwaitJob(id, "has checkpoints", harness.HasCheckpoint(8))
		c.JobManagers[0].Kill(t)
		// Kill the worker too. Otherwise the next leader would adopt the job and read no
		// checkpoint.
		c.KillWorker(j, c.TaskManagers[0])
		newest = j.LastCheckpoint
		metadata, _ := checkpointFiles(t, filepath.Dir(newest.Path))
		for n, path := range metadata {
			switch {
			case n >= newest.ID-2:
				flipBit(t, path)
			case n == newest.ID-3:
				good = filepath.Dir(path)
			}
		}
		c.JobManagers[0].Start(t)
		return id, newest, good
	}
	output := filepath.Join(c.Dir, "asks")
	id, _, good := run(output)
	if s := c.Run("wait", id, "--timeout", "50s"); s.Code != 7 || !strings.Contains(s.Stderr, "without consent") {
		t.Fatalf("wait for a job that should refuse to fall back: %v", s)
	}
	before := harness.Published(t, output)
	if len(before) != len(slices.Compact(slices.Clone(before))) {
		t.Error("the output has duplicates, although no fallback was allowed")
	}
	text := c.Must("describe", id).Stdout
	j := c.Describe(id)
	for _, part := range []string{"what out published", "weir start " + id + " -s " + good + " ",
		"execution.checkpointing.fallback=always", "cannot be read"} {
		if !strings.Contains(j.LastFailure.Cause, part) {
			t.Errorf("the failure does not say %q: %s", part, j.LastFailure.Cause)
		}
	}
	if !strings.Contains(text, "without consent") {
		t.Errorf("weir describe does not show the failure:\n%s", text)
	}
	// The user accepts duplicates by starting a job from the older checkpoint.
	again := c.Follow(j.LastFailure.Cause, advice.GoBack(id, good)).LastLine()
	c.AwaitFinished(again)
	after := harness.Published(t, output)
	if distinct := slices.Compact(slices.Clone(after)); len(distinct) != 400000 {
		t.Errorf("%d distinct results, want 400000", len(distinct))
	}
	if len(after) == 400000 {
		t.Error("the output has no duplicates, so the damaged checkpoints had published nothing")
	}
	// With fallback=always, the job falls back automatically.
	output = filepath.Join(c.Dir, "always")
	id, newest, _ := run(output, "-D", "execution.checkpointing.fallback=always")
	j = c.AwaitJob(id, "is restored", func(j *api.Job) bool {
		return harness.IsRunning(j) && j.Checkpoints.RestoredFrom != nil
	})
	if j.Checkpoints.RestoredFrom.ID != newest.ID-3 {
		t.Errorf("restored from %+v, want %d", j.Checkpoints.RestoredFrom, newest.ID-3)
	}
	c.AwaitFinished(c.Resume(id, program, "--", "--n", "400000", "--rate", "400000", "--output", output))
	if distinct := slices.Compact(harness.Published(t, output)); len(distinct) != 400000 {
		t.Errorf("%d distinct results after the fallback, want 400000", len(distinct))
	}
}

// TestDamagedRunAsks is like TestFallbackOfTwoPhaseSinks, but leaves _metadata intact and damages
// the state files that only the newest checkpoint uses. The damage is detected when a subtask reads
// such a file. The job must fail with the same advice, and a start from the suggested checkpoint
// must lose no record.
func TestDamagedRunAsks(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	program, output := harness.Trouble(t), filepath.Join(c.Dir, "output")
	id := c.Submit("-D", "execution.checkpointing.num-retained=50", "-D", "execution.checkpointing.interval=200ms",
		"-D", "execution.checkpointing.data-inline-threshold=0",
		"-D", "state.backend.type=heap", program, "--", "--n", "400000", "--rate", "5000", "--output", output)
	j := c.AwaitJob(id, "has checkpoints", harness.HasCheckpoint(5))
	c.JobManagers[0].Kill(t)
	c.KillWorker(j, c.TaskManagers[0])
	newest := j.LastCheckpoint
	older := map[string]bool{}
	runs := func(n uint64) map[string]string {
		return runFiles(c, filepath.Join(filepath.Dir(newest.Path), fmt.Sprintf("chk-%d", n)))
	}
	for name := range runs(newest.ID - 1) {
		older[name] = true
	}
	damaged := map[string]bool{}
	metadata, _ := checkpointFiles(t, filepath.Dir(newest.Path))
	for n := range metadata { // more checkpoints may have completed before the kill
		if n < newest.ID {
			continue
		}
		for name, path := range runs(n) {
			if !older[name] && !damaged[name] {
				flipBit(t, path)
				damaged[name] = true
			}
		}
	}
	if len(damaged) == 0 {
		t.Fatalf("checkpoint %d has no new state file", newest.ID)
	}
	c.JobManagers[0].Start(t)
	if s := c.Run("wait", id, "--timeout", "50s"); s.Code != 7 || !strings.Contains(s.Stderr, "without consent") {
		t.Fatalf("wait for a job that should refuse to fall back: %v", s)
	}
	good := filepath.Join(filepath.Dir(newest.Path), fmt.Sprintf("chk-%d", newest.ID-1))
	for _, part := range []string{"what out published", "weir start " + id + " -s " + good + " ", ".sst",
		"execution.checkpointing.fallback=always"} {
		if cause := c.Describe(id).LastFailure.Cause; !strings.Contains(cause, part) {
			t.Errorf("the failure does not say %q: %s", part, cause)
		}
	}
	before := harness.Published(t, output)
	if len(before) != len(slices.Compact(slices.Clone(before))) {
		t.Error("the output has duplicates, although no fallback was allowed")
	}
	c.AwaitFinished(c.Submit("-s", good, program, "--", "--n", "400000", "--rate", "400000", "--output", output))
	if distinct := slices.Compact(harness.Published(t, output)); len(distinct) != 400000 {
		t.Errorf("%d distinct results, want 400000", len(distinct))
	}
}

// runFiles returns the paths of the state files (sorted runs) that a checkpoint uses, by file name.
func runFiles(c *harness.Cluster, checkpoint string) map[string]string {
	c.T.Helper()
	s, err := savepoint.Open(c.T.Context(), checkpoint)
	if err != nil {
		c.T.Fatal(err)
	}
	defer s.Close()
	all := map[string]string{}
	for _, op := range s.Metadata().Operators {
		for _, sub := range op.Subtasks {
			for _, r := range sub.Runs {
				for _, f := range r.Files {
					all[f.Name] = filepath.Join(s.Base(), f.Name)
				}
			}
		}
	}
	return all
}
