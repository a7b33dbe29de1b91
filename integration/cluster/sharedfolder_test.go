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

	"github.com/weirstream/weir/client/api"
)

// onOwnDisk starts two JobManagers and a TaskManager whose shared folder is a small file system, which only they see.
// shell runs a script there, with the folder as $0, and reports whether it has succeeded.
func onOwnDisk(t *testing.T) (c *Cluster, shell func(script string) bool) {
	if err := exec.Command("unshare", "--mount", "true").Run(); err != nil {
		t.Skipf("only root can mount a file system: %v", err)
	}
	c = newCluster(t, layout{jobManagers: 2, taskManagers: 1, inStorage: true, late: true})
	mounts := c.process("mounts", []string{"--mount", "sh", "-ec", `mkdir "$0"; mount -t tmpfs -o size=100m shared "$0"; echo mounted; exec sleep infinity`, c.storage()})
	mounts.program = "unshare"
	mounts.start(t)
	t.Cleanup(func() { mounts.kill(t) })
	until(t, "the folder is mounted", func() bool { return mounts.text() == "mounted\n" })
	enter := []string{"nsenter", "--mount", "--target", fmt.Sprint(mounts.pid())}
	for _, p := range slices.Concat(c.managers, c.tasks) {
		p.under = enter
		p.start(t)
	}
	c.awaitSlots(1)
	return c, func(script string) bool { return under(enter, "sh", "-ec", script, c.storage()).Run() == nil }
}

// TestSharedFolderFails: the folder with records and checkpoints can't be used until the leader has stepped down.
// /readyz says why. Afterwards the job goes on, and writes each number once.
func TestSharedFolderFails(t *testing.T) {
	t.Parallel()
	for name, f := range map[string]struct{ fault, repair, cause string }{
		"full":      {`cat /dev/zero >>"$0/filler"`, `rm "$0/filler"`, "no space left on device"},
		"read-only": {`mount -o remount,ro "$0"`, `mount -o remount,rw "$0"`, "read-only file system"},
		"away":      {`test -e "$0/ha"; mount -t tmpfs empty "$0"`, `umount --lazy "$0"`, "the folder is away"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, shell := onOwnDisk(t)
			output := filepath.Join(c.dir, "output")
			args := []string{trouble(t), "--", "--n", "100000", "--output", output, "--rate"}
			id := c.submit(slices.Concat(often, args, []string{"200"})...)
			c.jobUntil(id, "has a checkpoint", hasCheckpoint(1))
			leader, before := c.leads(), c.receipt(0)
			until(t, "the leader has stepped down, and says why", func() bool {
				shell(f.fault) // again and again: files may be open for writing, or be deleted and make room
				return strings.Contains(c.managers[leader].text(), "the leadership is lost") && strings.Contains(c.notReady(leader), f.cause)
			})
			until(t, "the folder is repaired", func() bool { return shell(f.repair) })
			c.receipt(before.Epoch)
			j := c.jobUntil(id, "runs", hasCheckpoint(1))
			j = c.jobUntil(id, "has a new checkpoint", hasCheckpoint(j.LastCheckpoint.ID+1))
			t.Logf("%d restarts", j.Restarts)
			c.finished(c.must(slices.Concat([]string{"upgrade", id}, args, []string{"1000000"})...).lastLine())
			eachOnce(t, output, 100_000)
			until(t, "both JobManagers are ready", func() bool { return c.notReady(0)+c.notReady(1) == "" })
		})
	}
}

// notReady returns why a JobManager is not ready, or "".
func (c *Cluster) notReady(i int) string {
	r, err := http.Get("http://" + c.rest[i] + "/readyz?verbose")
	if err != nil {
		c.t.Fatalf("%v:\n%s", err, c.managers[i].text())
	}
	defer r.Body.Close()
	if r.StatusCode == http.StatusOK {
		return ""
	}
	b, _ := io.ReadAll(r.Body)
	return r.Status + string(b)
}

// TestSharedFolderRestored: the folder is replaced by a backup in which a cancelled job still runs. No JobManager leads
// from there, also not one that has never led, until the operator accepts the loss.
func TestSharedFolderRestored(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{jobManagers: 2, taskManagers: 1, inStorage: true, late: true})
	leader, standby := c.managers[0], c.managers[1]
	leader.start(t)
	c.tasks[0].start(t)
	c.awaitSlots(1)
	id := c.submit(slices.Concat(often, []string{trouble(t), "--", "--rate", "200"})...)
	c.jobUntil(id, "has a checkpoint", hasCheckpoint(1))
	before := c.receipt(0)
	leader.kill(t)
	until(t, "there is a backup", func() bool { return exec.Command("cp", "-aT", c.storage(), c.storage()+".backup").Run() == nil })
	leader.start(t)
	c.receipt(before.Epoch)
	c.must("cancel", id)
	standby.start(t)
	until(t, "the standby has copied the mark", func() bool {
		_, err := os.Stat(filepath.Join(c.dir, standby.name, "mark-weir.json"))
		return err == nil
	})
	standby.kill(t)
	restore := func() {
		succeeds(t, "sh", "-ec", `cp -a "$0.backup" "$0.next"; until mv -T "$0" "$(mktemp -d "$0.XXXX")" && mv -T "$0.next" "$0"; do :; done`, c.storage())
	}
	refuses := func(p *process) {
		t.Helper()
		code := p.await(t)
		complaint(t, said{stderr: p.text(), code: code}, 4, "STORE_WENT_BACK", "mark-weir.json.forgotten")
	}
	restore()
	refuses(leader)
	restore() // without the leader's refusal in the mark
	standby.start(t)
	refuses(standby)
	mark := filepath.Join(c.storage(), "mark-weir.json")
	succeeds(t, "mv", mark, mark+".forgotten")
	standby.start(t)
	c.jobUntil(id, "runs from the checkpoint of the backup", func(j *api.Job) bool { return runs(j) && j.Checkpoints.RestoredFrom != nil })
}

// TestTwoClustersInOneFolder: both run the same program. One forgets its job, and the other can still deploy it.
func TestTwoClustersInOneFolder(t *testing.T) {
	t.Parallel()
	a := newCluster(t, layout{taskManagers: 1, inStorage: true, late: true, settings: []string{"high-availability.cluster-id=a"}})
	b := newCluster(t, layout{taskManagers: 1, inStorage: true, late: true, settings: []string{"high-availability.cluster-id=b", "jobstore.max-capacity=1"}})
	succeeds(t, "sh", "-ec", `mkdir "$0"; ln -s "$0" "$1"`, a.storage(), b.storage())
	for _, c := range []*Cluster{a, b} {
		c.managers[0].start(t)
		c.awaitSlots(0)
	}
	complaint(t, begin(t, "-m", a.storage(), "list").await(), 6, "2 clusters, a, b", "-m HOST:PORT")
	waiting := a.submit(trouble(t), "--", "--n", "10")
	other := filepath.Join(b.dir, "other")
	succeeds(t, "sh", "-ec", `cp "$0" "$1"; echo >>"$1"`, trouble(t), other)
	b.tasks[0].start(t)
	for _, program := range []string{trouble(t), other} {
		b.finished(b.submit(program, "--", "--n", "10"))
	}
	until(t, "the first job is forgotten", func() bool { return strings.Contains(b.managers[0].text(), "another cluster") })
	a.tasks[0].start(t)
	a.finished(waiting)
	if all := a.list(); len(all) != 1 {
		t.Errorf("a cluster has jobs of the other: %+v", all)
	}
}
