//go:build cluster

package released

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestReleasedCopied starts a current cluster on a copy of each release's data at another path. The
// releases before 0.3 did not record their location, so the cluster must infer that it has changed.
func TestReleasedCopied(t *testing.T) {
	t.Parallel()
	for _, archive := range storedArchives(t) {
		name := filepath.Base(filepath.Dir(archive))
		_, kind, _ := strings.Cut(name, "-")
		t.Run(name, func(t *testing.T) {
			copied := filepath.Join(harness.Folder(t), "copy")
			unpackStored(t, archive, copied)
			c := storedCluster(t, harness.Weir(t), kind, copied)
			for _, path := range storedSnapshots(t, copied) {
				c.Must("snapshot", "verify", path)
			}
			lockStoredDir(t)
			t.Cleanup(c.Close) // the daemons must end before another test gets the original
			unpackStored(t, archive, storedDir)
			original := harness.DigestsOf(t, storedDir)
			c.Start()
			held := checkHeld(c, copied)
			for _, path := range storedSnapshots(t, storedDir) {
				harness.CheckError(t, c.Run("snapshot", "delete", "--yes", path), 4, "another cluster")
			}
			checkResults(t, runHeld(c, held, copied))
			deleteAll(c, copied)
			if changes := original.Changes(harness.DigestsOf(t, storedDir)); len(changes) > 0 {
				t.Errorf("the cluster on the copy has changed the original: %q", changes)
			}
		})
	}
}

// checkHeld checks that the cluster holds the job that was running and no other, and returns its id.
func checkHeld(c *harness.Cluster, copied string) string {
	c.T.Helper()
	jobs := c.List()
	held := slices.DeleteFunc(slices.Clone(jobs), func(j *api.Job) bool { return !j.Held })
	if len(jobs) != 3 || len(held) != 1 || slices.ContainsFunc(jobs, func(j *api.Job) bool { return !api.Terminal(j.State) }) {
		c.T.Fatalf("want three jobs that have ended, one of them held: %v", c.Must("list", "-a"))
	}
	id := held[0].ID
	if old := weirpb.MinorOf(held[0].WeirVersion) < weirpb.MinorOf(weirpb.OldestVersion); held[0].Outdated != old {
		c.T.Errorf("a held job of %s is outdated: %t", held[0].WeirVersion, !old)
	}
	c.Must("cancel", id)
	harness.CheckError(c.T, c.Run("upgrade", id, "--mode", "last-state", harness.Binary(c.T, everyState), "--", "--out",
		filepath.Join(c.Dir, "refused")), 4, "is held", "weir start "+id)
	if j := c.Describe(id); !j.Held || j.LastCheckpoint == nil || !strings.HasPrefix(j.LastCheckpoint.Path, copied+"/") {
		c.T.Fatalf("held=%t, with the checkpoint %+v", j.Held, j.LastCheckpoint)
	}
	return id
}

// runHeld releases a job, waits until it has finished, and returns the folder of its results. The request
// brings a program because the archives have none, and arguments because the job's own name the original.
func runHeld(c *harness.Cluster, id, copied string) (out string) {
	c.T.Helper()
	out = filepath.Join(c.Dir, "results")
	upload, err := c.Client.Upload(c.T.Context(), harness.Binary(c.T, everyState), "everystate", nil)
	if err != nil {
		c.T.Fatal(err)
	}
	s, err := c.Client.Start(c.T.Context(), id, api.StartRequest{Upload: upload, Args: []string{"--out", out, "--rate", "5000"}})
	if err != nil || !strings.HasPrefix(s.StartedFrom, copied+"/") {
		c.T.Fatalf("the release has started %+v: %v", s, err)
	}
	c.AwaitFinished(s.JobID)
	if c.Describe(id).Held {
		c.T.Error("the job is still held")
	}
	return out
}

// deleteAll deletes the checkpoints that the cluster lists below its storage folder.
func deleteAll(c *harness.Cluster, copied string) {
	c.T.Helper()
	deleted := 0
	harness.Until(c.T, "the copy's checkpoints are deleted", func() bool {
		all, err := c.Client.Snapshots(c.T.Context())
		left := slices.DeleteFunc(all.Snapshots, func(s api.Snapshot) bool {
			_, gone := os.Stat(s.Path)
			return s.Type != "checkpoint" || !strings.HasPrefix(s.Path, copied+"/") || gone != nil
		})
		for _, s := range left {
			if c.Run("snapshot", "delete", "--yes", s.Path).Code == 0 {
				deleted++
			}
		}
		return err == nil && len(left) == 0
	})
	if deleted == 0 {
		c.T.Error("the copy has no checkpoint to delete")
	}
}
