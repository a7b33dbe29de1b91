//go:build cluster

package cluster

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
)

// checkIntact stops a running count job with a savepoint, and checks that the job has had no
// restart and no failed checkpoint. It also checks that a job started from that savepoint has the
// correct result.
func checkIntact(c *harness.Cluster, id string) {
	c.T.Helper()
	path := c.Must("stop", id, "-p", filepath.Join(c.Dir, "intact")).LastLine()
	if j := c.Describe(id); j.Restarts > 0 || j.Checkpoints.Failed > 0 {
		c.T.Errorf("the job was affected: %d restarts, %+v", j.Restarts, j.Checkpoints)
	}
	c.CountFrom(path)
}

// parseLocation returns the field "location" from the JSON output of a command.
func parseLocation(t *testing.T, s harness.Result) string {
	t.Helper()
	var o struct{ Location string }
	if err := json.Unmarshal([]byte(s.Stdout), &o); err != nil || o.Location == "" {
		t.Fatalf("no location: %v (%v)", s, err)
	}
	return o.Location
}

// TestSavepointVerbs tests the commands savepoint, stop, cancel, checkpoint and rescale. It checks
// their output, and that jobs started from the resulting snapshots have the correct result.
func TestSavepointVerbs(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 2, Slots: 4})
	folder := filepath.Join(c.Dir, "savepoints")
	for _, kind := range []string{"canonical", "native"} {
		t.Run("savepoint "+kind, func(t *testing.T) {
			id := c.StartCount(50_000)
			path := parseLocation(t, c.Must("savepoint", id, folder, "--type", kind, "-o", "json"))
			if !strings.HasPrefix(path, folder+"/savepoint-"+id[:6]+"-") {
				t.Errorf("unexpected savepoint path %s", path)
			}
			c.Must("snapshot", "verify", path)
			if d := harness.JSONObject(t, c.Must("snapshot", "describe", path,
				"-o", "json").Stdout); d["self-contained"] != true || d["type"] != "savepoint-"+kind {
				t.Errorf("unexpected description of the savepoint: %v", d)
			}
			c.FinishCountAfter(id, 0)
			for _, backend := range []string{"heap", "pebble"} {
				c.CountFrom(path, "-D", "state.backend.type="+backend)
			}
			// In the default restore mode, NO_CLAIM, the restored jobs must not delete the
			// savepoint.
			c.Must("snapshot", "verify", path)
			c.Must("savepoint", "-d", path)
			harness.CheckError(t, c.Run("snapshot", "verify", path), 3, "SNAPSHOT_NOT_FOUND")
			harness.CheckError(t, c.Run("run", "-s", path, harness.Bench(t), "--", "--workload", "count", "--n", "1",
				"--keys", "1"), 3, path)
		})
	}
	t.Run("stop", func(t *testing.T) {
		id := c.StartCount(50_000, "-D", "execution.checkpointing.savepoint-dir="+folder)
		s := c.Must("stop", id, "-o", "json")
		if o := harness.JSONObject(t, s.Stdout); o["state"] != "FINISHED" || !strings.Contains(s.Stderr, "weir start") {
			t.Errorf("stop: %v", s)
		}
		path := parseLocation(t, s)
		// A request with the same trigger id must return the result of the first operation.
		if again := c.Must("stop", id, "--trigger-id", harness.JSONObject(t, s.Stdout)["request-id"].(string)); again.LastLine() != path {
			t.Errorf("stop with the same trigger id: %v", again)
		}
		harness.CheckError(t, c.Run("stop", id), 4, "FINISHED")
		c.CountFrom(path+"/_metadata", "--restore-mode", "legacy")
	})
	t.Run("stop --drain", func(t *testing.T) {
		id := c.StartCount(50_000)
		s := c.Follow(c.Run("stop", "--drain", id).Stderr,
			advice.NameSavepointFolder("stop", id, "--drain", "--savepointPath"), "DIR", folder)
		if !strings.Contains(s.Stderr, "it was drained") {
			t.Errorf("stop --drain: %v", s)
		}
		c.Must("snapshot", "verify", s.LastLine())
	})
	t.Run("cancel -s", func(t *testing.T) {
		id := c.StartCount(17_000)
		path := c.Follow(c.Run("cancel", "-s", id).Stderr,
			advice.NameSavepointFolder("cancel", id, "--withSavepoint"), "DIR", folder).LastLine()
		if j := c.AwaitJob(id, "is CANCELED",
			func(j *api.Job) bool { return j.State == api.StateCanceled }); j.LastCheckpoint == nil {
			t.Errorf("the cancelled job has no retained checkpoint")
		}
		c.CountFrom("file://"+path, "--restore-mode", "claim")
		// The job has claimed the savepoint, and has therefore deleted it.
		harness.CheckError(t, c.Run("snapshot", "verify", path), 3, "SNAPSHOT_NOT_FOUND")
	})
	t.Run("retained", func(t *testing.T) {
		// Later checkpoints must not subsume this one before the job is cancelled.
		id := c.StartCount(50_000, "-D", "execution.checkpointing.num-retained=1000")
		path := c.Must("checkpoint", id, "--full").LastLine()
		c.Must("cancel", id)
		c.CountFrom(path, "--map-uid", "count=count")
		c.Must("snapshot", "verify", path)
	})
	t.Run("rescale", func(t *testing.T) {
		id := c.StartCount(50_000)
		c.Must("rescale", id, "-p", "3")
		if j := c.AwaitJob(id, "runs", harness.IsRunning); j.Parallelism != 3 {
			t.Errorf("parallelism %d", j.Parallelism)
		}
		c.Must("rescale", id, "count=2")
		c.FinishCount(id)
	})
	t.Run("rescale as advised", func(t *testing.T) {
		id := c.StartCount(100, "-D", "job.autoscaler.stabilization.interval=0s", "-D", "job.autoscaler.metrics.window=2s")
		j := c.AwaitJob(id, "has advice", func(j *api.Job) bool { return j.Autoscaling != nil && j.Autoscaling.Command != "" })
		c.Follow(j.Autoscaling.Command, advice.RescaleAsAdvised(id, advicetest.Any))
		for _, a := range j.Autoscaling.Operators {
			if !slices.ContainsFunc(c.Describe(id).Vertices, func(v api.Vertex) bool { return v.Parallelism == a.Advised }) {
				t.Errorf("no vertex has the parallelism of %+v", a)
			}
		}
		c.FinishCount(id)
	})
	t.Run("mistakes", func(t *testing.T) {
		id := c.StartCount(10_000)
		harness.CheckError(t, c.Run("savepoint", id), 2, "execution.checkpointing.savepoint-dir", "weir savepoint")
		harness.CheckError(t, c.Run("stop", id), 2, "execution.checkpointing.savepoint-dir")
		for _, refused := range []harness.Result{c.Run("savepoint", id), c.Run("savepoint", id, "--type", "native")} {
			c.Must("snapshot", "verify", c.Follow(refused.Stderr, advice.NameSavepointFolder("savepoint", advicetest.Any), "DIR", folder).LastLine())
		}
		harness.CheckError(t, c.Run("savepoint", id, "oss://bucket/x"), 2, "oss")
		harness.CheckError(t, c.Run("savepoint", id, "/proc/none"), 4, "/proc/none")
		harness.CheckError(t, c.Run("rescale", id, "cuont=2"), 2, "cuont")
		harness.CheckError(t, c.Run("savepoint", "-d", filepath.Join(c.Dir, "none")), 3, "none")
		harness.CheckError(t, c.Run("run", "-s", filepath.Join(c.Dir, "none"), harness.Bench(t),
			"--", "--workload", "count", "--n", "1", "--keys", "1"), 3, "none")
		harness.CheckError(t, c.Run("savepoint", id, folder, "--trigger-id", "no/id"), 2, "trigger id")
		checkIntact(c, id)
	})
}
