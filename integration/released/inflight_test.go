//go:build cluster

package released

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/savepoint"
)

const backlog = "./integration/released/backlog"

// TestReleasedStoredInFlight restores a checkpoint with full buffers of each release. The consumers
// would need minutes for these records, so they are in flight again at a rescale, and in the checkpoint
// from which the job then finishes.
func TestReleasedStoredInFlight(t *testing.T) {
	t.Parallel()
	if *store {
		writeInFlight(t)
		return
	}
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 2, Slots: 2})
	program := harness.Binary(t, backlog)
	for _, commit := range Commits() {
		dir := filepath.Join(c.Dir, commit[:7])
		unpackStored(t, inFlightArchive(commit), dir)
		stored, out := storedSnapshots(t, dir)[0], filepath.Join(dir, "results")
		requireInFlight(t, stored)
		id := c.Submit("-p", "3", "-s", stored, "-D", "execution.checkpointing.aligned-checkpoint-timeout=0s",
			program, "--", "--out", out, "--pause", "20ms")
		c.Must("wait", id, "--for=running")
		c.Must("rescale", id, "-p", "1")
		again := c.Must("checkpoint", id).LastLine()
		c.Must("cancel", id)
		requireInFlight(t, again)
		// With this storage, the JobManager sends the records to the workers.
		c.Must("run", "-p", "2", "-s", again, "-D", "execution.checkpointing.storage=jobmanager", program, "--", "--out", out)
		if got, want := strings.Join(harness.Published(t, out), ""), "400000 40000200000\n"; got != want {
			t.Errorf("%s: count and sum are %q, want %q", commit[:7], got, want)
		}
	}
}

func inFlightArchive(commit string) string {
	return filepath.Join("testdata", commit[:7]+"-inflight", "checkpoint.tar.gz")
}

func requireInFlight(t *testing.T, path string) {
	t.Helper()
	s, err := savepoint.Open(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var n uint64
	for _, o := range s.Describe().Operators {
		n += o.InFlight
	}
	if t.Logf("%s has %d records in flight", path, n); n == 0 {
		t.FailNow()
	}
}

// writeInFlight runs backlog of the release in one process, and archives its second checkpoint.
func writeInFlight(t *testing.T) {
	t.Helper()
	archive := inFlightArchive(Newest())
	if _, err := os.Stat(archive); err == nil {
		t.Fatalf("%s already exists, and the data of a release must not be overwritten", archive)
	}
	job := exec.CommandContext(t.Context(), releasedBinary(t, Newest(), backlog),
		"--out", t.TempDir(), "--pause", "1ms", "--checkpoints", storedDir)
	job.Stderr = t.Output()
	lockStoredDir(t)
	if err := job.Start(); err != nil {
		t.Fatal(err)
	}
	var found []string
	harness.Until(t, "the second checkpoint", func() bool {
		found, _ = filepath.Glob(filepath.Join(storedDir, "*", "chk-2", "_metadata"))
		return len(found) > 0
	})
	err := job.Process.Kill()
	_ = job.Wait() // it reports the kill
	second := filepath.Dir(found[0])
	if err := errors.Join(err, os.RemoveAll(filepath.Join(second, "..", "chk-1"))); err != nil {
		t.Fatal(err)
	}
	requireInFlight(t, second)
	packStored(t, archive)
}
