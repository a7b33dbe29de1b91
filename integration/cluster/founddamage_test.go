//go:build cluster

package cluster

import (
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
)

// startUnverified starts a count job that takes checkpoints and verifies them only on request.
func startUnverified(c *harness.Cluster) (id string) {
	return c.StartCount(1000, "-D", "execution.checkpointing.min-pause=1h",
		"-D", "execution.checkpointing.data-inline-threshold=0", "-D", "execution.checkpointing.num-retained=2",
		"-D", "execution.checkpointing.verification.interval=0")
}

// fullCheckpoint takes a checkpoint that shares no file with others and leaves nothing to merge. It
// returns its folder, and a file of its keyed state.
func fullCheckpoint(c *harness.Cluster, id string) (folder, file string) {
	for { // the first checkpoint may precede the first record
		folder = c.Must("checkpoint", id, "--full").LastLine()
		if files := slices.Sorted(maps.Values(runFiles(c, folder))); len(files) > 0 {
			return folder, files[0]
		}
	}
}

// TestEveryReadStartsTheRepair damages a file of a running job before each kind of read. The last is
// that of a stop, after which a restore must give exact counts.
func TestEveryReadStartsTheRepair(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	id, savepoints := startUnverified(c), filepath.Join(c.Dir, "savepoints")
	for name, read := range map[string]func(checkpoint, file string){
		"savepoint": func(_, file string) {
			harness.CheckError(t, c.Run("savepoint", id, savepoints), 4, filepath.Base(file))
		},
		"snapshot verify": func(checkpoint, _ string) {
			if s := c.Run("snapshot", "verify", checkpoint); s.Code == 0 || !strings.Contains(s.Stderr, "now verifies and repairs") {
				t.Fatal(s)
			}
		},
		"checkpoint --verify": func(checkpoint, file string) {
			if s := c.Must("checkpoint", id, "--verify"); s.LastLine() == checkpoint || !strings.Contains(s.Stderr, "repaired "+file) {
				t.Fatal(s)
			}
		},
		"largest keys": func(checkpoint, _ string) {
			if _, text := get(c, "/snapshots/largest?operator=count&path="+url.QueryEscape(checkpoint)); !strings.Contains(text, "SNAPSHOT_DAMAGED") {
				t.Fatal(text)
			}
		},
	} {
		checkpoint, file := fullCheckpoint(c, id)
		truncate(t, file)
		read(checkpoint, file)
		c.AwaitJob(id, "has repaired what "+name+" has found", func(j *api.Job) bool {
			v := j.Integrity
			return v != nil && len(v.Repaired) > 0 && v.Repaired[0].Path == file && v.FilesLeft == 0
		})
	}
	_, file := fullCheckpoint(c, id)
	flipBit(t, file)
	checkIntact(c, id)
}

// TestWaysOutOfAlerts follows the hints for a deleted checkpoint folder, and for damage that the job
// can't repair.
func TestWaysOutOfAlerts(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	alert := func(id string) string {
		c.AwaitJob(id, "has an alert", func(j *api.Job) bool { return j.Integrity != nil && j.Integrity.Alert != "" })
		return c.Must("describe", id).Stdout
	}
	t.Run("folder", func(t *testing.T) {
		id := c.StartCount(1000, "-D", "execution.checkpointing.verification.interval=0",
			"-D", "execution.checkpointing.data-inline-threshold=0")
		folder := filepath.Dir(c.Describe(id).LastCheckpoint.Path)
		for os.RemoveAll(folder) != nil { // the job adds files meanwhile
		}
		c.Follow(alert(id), advice.CreateCheckpointFolder(folder))
		c.AwaitJob(id, "is verified", func(j *api.Job) bool { return j.Integrity != nil && j.Integrity.ProvedAt != nil })
		c.Must("rescale", id, "-p", "1")
		c.FinishCount(id)
	})
	t.Run("unreadable", func(t *testing.T) {
		id := c.StartCount(1000, "-D", "execution.checkpointing.min-pause=1h", "-D", "execution.checkpointing.data-inline-threshold=0",
			"-D", "execution.checkpointing.num-retained=1", "-D", "execution.checkpointing.verification.interval=0")
		checkpoint, file := fullCheckpoint(c, id)
		truncate(t, file)
		c.KillWorker(c.Describe(id), c.TaskManagers[0])
		c.AwaitJob(id, "has failed", func(j *api.Job) bool { return j.State == api.StateFailed })
		verified := c.Shell(advicetest.Command(t, c.Describe(id).LastFailure.Cause, advice.VerifySnapshot(checkpoint))).Await()
		tables, saved := filepath.Join(c.Dir, "tables"), filepath.Join(c.Dir, "saved")
		exported := c.Follow(verified.Stderr, advice.ExportWhole(checkpoint), " TO", " "+tables)
		c.Follow(exported.Stderr, advice.ImportTables(tables, advicetest.Any), " TO", " "+saved)
		next := c.Must("start", id, "-d", "-s", saved).LastLine()
		c.EndInput(id)
		c.AwaitFinished(next) // TestSkipDamaged in cmd/weir compares the keys
	})
	t.Run("unrepaired", func(t *testing.T) {
		id := startUnverified(c)
		whole, _ := fullCheckpoint(c, id)
		n := c.Describe(id).LastCheckpoint.ID
		_, file := fullCheckpoint(c, id)
		flipBit(t, file)
		for i := range uint64(20) { // files in place of their folders make the next checkpoints fail
			if err := os.WriteFile(fmt.Sprint(filepath.Dir(whole), "/chk-", n+2+i), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		verify := c.Shell("weir checkpoint " + id + " --verify")
		c.AwaitJob(id, "has failed to repair", func(j *api.Job) bool { return j.Checkpoints.Failed > 0 })
		harness.CheckError(t, c.Run("checkpoint", id), 4)
		harness.CheckError(t, verify.Await(), 4, "can't write it again")
		harness.CheckError(t, c.Run("stop", id, "-p", c.Dir), 4, "could not be restored", "weir describe "+id)
		harness.CheckError(t, c.Run("rescale", id, "-p", "1"), 4, "could not be restored", "weir describe "+id)
		next := c.Follow(alert(id), advice.ReturnToWhole(id, n, whole)).LastLine()
		c.EndInput(id)
		if r := c.AwaitFinished(next).Result; !strings.HasSuffix(r.ClosingLine, harness.CountResult) {
			t.Errorf("the job that has returned to %s has the result %+v", whole, r)
		}
	})
}

// TestStandbyFindsDamage checks that the old job of a blue/green upgrade repairs the file that the
// standby can't load, so that the upgrade loses nothing.
func TestStandbyFindsDamage(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 4})
	id := startUnverified(c)
	_, file := fullCheckpoint(c, id)
	flipBit(t, file)
	upgrade := []string{"upgrade", id[:8], harness.Binary(t, "./integration/cluster/jobs/count"), "--blue-green"}
	s := c.Run(upgrade...)
	if !strings.Contains(s.Stderr, `upgrade: job "count", id `+id) {
		t.Errorf("the upgrade does not name its job: %v", s)
	}
	if s.Code != 0 { // the standby has given up before the repair
		c.AwaitJob(id, "is repaired", func(j *api.Job) bool { return j.Integrity != nil && j.Integrity.RepairedFiles > 0 })
		c.Must(upgrade...)
	}
	next := c.RunningJob(t)
	c.EndInput(id)
	if r := c.AwaitFinished(next).Result; next == id || !strings.HasSuffix(r.ClosingLine, harness.CountResult) {
		t.Errorf("job %s has the result %+v", next, r)
	}
}
