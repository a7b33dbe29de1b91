//go:build cluster && servers

package cluster

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
)

// newClusterOnTmpfs starts two JobManagers and a TaskManager in a private mount namespace, with a
// small tmpfs as their storage folder. The returned function runs a shell script in that namespace,
// with the folder as $0, and reports whether the script has succeeded.
func newClusterOnTmpfs(t *testing.T) (c *harness.Cluster, shell func(script string) bool) {
	if err := exec.Command("unshare", "--mount", "true").Run(); err != nil {
		t.Skipf("only root can mount a file system: %v", err)
	}
	// During an upgrade the folder has up to four copies of the program: among the objects, beside the
	// checkpoints of each of the two jobs, and as the upload. One more leaves room for other files.
	program, err := os.Stat(harness.Trouble(t))
	if err != nil {
		t.Fatal(err)
	}
	c = harness.NewCluster(t, harness.Layout{JobManagers: 2, TaskManagers: 1, InStorage: true, Late: true})
	mounts := c.NewProcess("mounts", []string{"--mount", "sh",
		"-ec", `mkdir "$0"; mount -t tmpfs -o size="$1" shared "$0"; echo mounted; exec sleep infinity`,
		c.Storage(), fmt.Sprint(5 * program.Size())})
	mounts.Program = "unshare"
	mounts.Start(t)
	t.Cleanup(func() { mounts.Kill(t) })
	harness.Until(t, "the folder is mounted", func() bool { return mounts.Output() == "mounted\n" })
	enter := []string{"nsenter", "--mount", "--target", fmt.Sprint(mounts.PID())}
	for _, p := range slices.Concat(c.JobManagers, c.TaskManagers) {
		p.Under = enter
		p.Start(t)
	}
	c.AwaitSlots(1)
	return c, func(script string) bool {
		return harness.CommandUnder(enter, "sh", "-ec", script, c.Storage()).Run() == nil
	}
}

// TestSharedFolderFails makes the storage folder, which holds the HA metadata and the checkpoints,
// full, read-only or unavailable. The leader must step down, and /readyz must report the cause.
// After the folder is repaired, the job must continue and write each number exactly once.
func TestSharedFolderFails(t *testing.T) {
	t.Parallel()
	for name, f := range map[string]struct{ fault, repair, cause string }{
		"full":      {`cat /dev/zero >>"$0/filler"`, `rm "$0/filler"`, "no space left on device"},
		"read-only": {`mount -o remount,ro "$0"`, `mount -o remount,rw "$0"`, "read-only file system"},
		"away":      {`test -e "$0/ha"; mount -t tmpfs empty "$0"`, `umount --lazy "$0"`, "the folder is unavailable"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, shell := newClusterOnTmpfs(t)
			output := filepath.Join(c.Dir, "output")
			args := []string{harness.Trouble(t), "--", "--n", "100000", "--output", output, "--rate"}
			id := c.Submit(slices.Concat(harness.FastRecovery, args, []string{"200"})...)
			c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
			leader, epoch := c.Leader()
			harness.Until(t, "the leader has stepped down, and says why", func() bool {
				// Repeat the fault on each poll: a remount fails while files are open for writing,
				// and a full disk has free space again when Weir deletes a file.
				shell(f.fault)
				return strings.Contains(c.JobManagers[leader].Output(), "the leadership is lost") &&
					strings.Contains(notReadyReason(c, leader), f.cause)
			})
			harness.Until(t, "the folder is repaired", func() bool { return shell(f.repair) })
			c.AwaitTakeover(epoch)
			j := c.AwaitJob(id, "runs", harness.HasCheckpoint(1))
			j = c.AwaitJob(id, "has a new checkpoint", harness.HasCheckpoint(j.LastCheckpoint.ID+1))
			t.Logf("%d restarts", j.Restarts)
			c.AwaitFinished(c.Must(slices.Concat([]string{"upgrade", id}, args, []string{"1000000"})...).LastLine())
			harness.CheckWrittenOnce(t, output, 100_000)
			harness.Until(t, "both JobManagers are ready",
				func() bool { return notReadyReason(c, 0)+notReadyReason(c, 1) == "" })
		})
	}
}

// notReadyReason returns the response of /readyz of JobManager i, or "" if that JobManager is
// ready.
func notReadyReason(c *harness.Cluster, i int) string {
	r, err := http.Get("http://" + c.REST[i] + "/readyz?verbose")
	if err != nil {
		c.T.Fatalf("%v:\n%s", err, c.JobManagers[i].Output())
	}
	defer r.Body.Close()
	if r.StatusCode == http.StatusOK {
		return ""
	}
	b, _ := io.ReadAll(r.Body)
	return r.Status + string(b)
}
