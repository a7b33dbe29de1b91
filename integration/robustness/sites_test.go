//go:build cluster && servers

package robustness

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// This file has the steps of TestOperations in which a second cluster runs beside the first. No
// command there may change a file that the first one needs, or publish a result (I56).

// site is a cluster with its folders.
type site struct {
	*cluster
	storage                     string // high-availability.storageDir
	checkpointDir, savepointDir string // the cluster's settings
	location                    string // high-availability.location, or ""
}

// newSite returns a cluster that is not started. Its folders are below its storage folder, unless
// the caller changes them before start.
func newSite(t testing.TB, l layout) *site {
	c := newCluster(t, l)
	c.Env = []string{"HOME=" + c.Dir, "TMPDIR=" + c.Dir} // killed commands leave temporary files
	return &site{
		cluster: c, storage: c.Storage(),
		checkpointDir: filepath.Join(c.Storage(), "checkpoints"), savepointDir: filepath.Join(c.Storage(), "savepoints"),
	}
}

// smallLayout is the layout of a second cluster that suffers no faults.
func (u *user) smallLayout() layout {
	l := u.layout
	l.jobManagers, l.taskManagers = 1, 1
	return l
}

// configure puts the site's folders and location into the command lines of its JobManagers.
func (s *site) configure() {
	for _, p := range s.JobManagers {
		for key, value := range map[string]string{
			"high-availability.storageDir=": s.storage, "execution.checkpointing.dir=": s.checkpointDir,
			"execution.checkpointing.savepoint-dir=": s.savepointDir, "high-availability.location=": s.location,
		} {
			if i := slices.IndexFunc(p.Args, func(arg string) bool { return strings.HasPrefix(arg, key) }); i >= 0 {
				p.Args[i] = key + value
			} else if value != "" {
				p.Args = append(p.Args, "-D", key+value)
			}
		}
	}
}

func (s *site) start() {
	s.configure()
	s.Start()
}

func below(path, folder string) bool { return strings.HasPrefix(path+"/", folder+"/") }

// at returns a user for the commands at another site. It has its own view of jobs and snapshots.
func (u *user) at(s *site) *user {
	return &user{site: s, name: "second", rand: u.rand, weir: u.weir, visits: u.visits}
}

// expect runs a command, and fails the test unless it has one of the exit codes.
func (u *user) expect(codes []int, args ...string) harness.Result {
	s := u.runCommand(u.T.Context(), "", args...)
	if !slices.Contains(codes, s.Code) {
		u.T.Fatalf("weir %s: want an exit code in %v: %v", strings.Join(args, " "), codes, s)
	}
	return s
}

// undisturbedBy checks that the cluster and its snapshots are the same after others has run, except
// for what the running job changes.
func (u *user) undisturbedBy(others func()) {
	before, kept := u.job, []string{}
	for _, s := range u.snapshots() {
		if _, claimed := u.claimed[s.Path]; s.Owner == api.SnapshotOfUser && !claimed && !isScheduled(s.Path) {
			kept = append(kept, s.Path)
		}
	}
	digests := harness.DigestsOf(u.T, kept...)
	others()
	if changes := digests.Changes(harness.DigestsOf(u.T, kept...)); len(changes) > 0 {
		u.T.Fatalf("the second cluster has changed the user's snapshots: %q", changes)
	}
	name := u.lineage.Name
	if u.settle(); u.job.ID != before.ID || !u.running() || u.lineage.Name != name {
		u.T.Fatalf("a command for the second cluster has reached the first: job %s of %q is %s", u.job.ID, u.lineage.Name, u.job.State)
	}
	harness.Until(u.T, "the job's newest checkpoint is whole", func() bool {
		last := u.AwaitJob(u.job.ID, "is known", func(j *api.Job) bool { return j.LastCheckpoint != nil }).LastCheckpoint
		if whole(u.T, last.Path) {
			return true
		}
		if j, err := u.Client.Job(u.T.Context(), u.job.ID); err == nil && j.LastCheckpoint.ID == last.ID {
			u.T.Fatalf("the second cluster has damaged %s", last.Path)
		}
		return false
	})
	u.checkIntegrity()
	u.checkSnapshots()
	u.checkOutputs()
}

// deleteAt asks the cluster of other to delete the snapshots in the folders of u. It must refuse.
func (u *user) deleteAt(other *user) {
	all := slices.DeleteFunc(u.snapshots(), func(s api.Snapshot) bool {
		return !slices.ContainsFunc(u.folders(), func(folder string) bool { return below(s.Path, folder) })
	})
	refused := 0
	for i, s := range all {
		// The first cluster may have deleted the snapshot in the meantime. If it is a checkpoint of a
		// held job, a copy then succeeds in removing it from that job's list.
		switch r := other.expect([]int{0, 3, 4}, deletionOf(s, i)...); {
		case r.Code == 0 && !u.hasSubsumed(s):
			u.T.Fatalf("the second cluster has deleted %s", s.Path)
		case strings.Contains(r.Stderr, "another cluster"):
			refused++
		}
	}
	u.T.Logf("the second cluster has refused to delete %d of %d snapshots", refused, len(all))
}

// hasSubsumed reports whether a JobManager has logged that it no longer retains the checkpoint s.
func (u *user) hasSubsumed(s api.Snapshot) bool {
	logged := regexp.MustCompile(fmt.Sprintf(`job=%s .*"chk-%d subsumed"`, s.JobID, s.Checkpoint))
	return s.Type == "checkpoint" &&
		slices.ContainsFunc(u.JobManagers, func(p *harness.Process) bool { return logged.MatchString(p.Output()) })
}

// shareFolders starts a second cluster with the same checkpoint and savepoint folders, which tries to
// delete what it finds there.
func (u *user) shareFolders() {
	u.must("savepoint", u.job.ID)
	u.undisturbedBy(func() {
		s := newSite(u.T, u.smallLayout())
		defer s.Close()
		s.checkpointDir, s.savepointDir, s.TaskManagers = u.jobCheckpointDir(), u.savepointDir, nil
		s.start()
		other := u.at(s)
		listed := other.snapshots()
		if len(listed) == 0 {
			u.T.Fatal("the second cluster lists no snapshot")
		}
		for _, s := range listed {
			if s.Problem == "" && s.Owner != api.SnapshotOfUnknown {
				u.T.Fatalf("the second cluster takes a snapshot for its own: %+v", s)
			}
		}
		u.deleteAt(other)
	})
}

// drillOnCopy starts a cluster on a lagging copy of the storage folder, and runs destructive commands
// there.
func (u *user) drillOnCopy() {
	s := newSite(u.T, u.smallLayout())
	defer s.Close()
	r, lag := newReplica(u.T, u.storage, s.storage, u.rand.Uint64()), oneOf(u, 2, 10, 40)
	r.follow(u.T, lag, u.awaitOutput)
	u.copyMetadata(r, lag, s)
	// The copy's configuration may still name the original's folders.
	if u.oneIn(2) {
		s.checkpointDir, s.savepointDir = u.checkpointDir, u.savepointDir
	}
	u.T.Logf("%d changes have not arrived in the copy; its checkpoint folder is %s", len(r.pending), s.checkpointDir)
	u.undisturbedBy(func() {
		s.configure()
		other := u.at(s)
		s.JobManagers[0].Start(u.T)
		s.TaskManagers[0].Start(u.T)
		// This command does not wait for the copy's leader, so a standby could forward it.
		harness.Until(u.T, "the copy responds", func() bool {
			if !s.JobManagers[0].Running() {
				u.T.Fatalf("the JobManager on the copy has ended:\n%s", s.JobManagers[0].Output())
			}
			return other.runCommand(u.T.Context(), "", "cancel", u.job.ID).Code == 0
		})
		s.AwaitTaskManagers(1)
		u.checkHeld(other)
		u.deleteAt(other)
		if u.lineage.Name != "" {
			other.expect([]int{0, 4}, "uninstall", installName)
		}
		for i, snapshot := range other.snapshots() {
			if below(snapshot.Path, s.storage) {
				other.expect([]int{0, 3, 4, 5}, deletionOf(snapshot, i)...) // it may lack files
			}
		}
		u.deleteAt(other)
		if live := other.liveJobs(); len(live) > 0 {
			u.T.Fatalf("job %s runs on the copy", live[0].ID)
		}
	})
}

func (s *site) pauseJobManagers() {
	for _, p := range s.JobManagers {
		p.Signal(s.T, syscall.SIGSTOP)
	}
}

func (s *site) resumeJobManagers() {
	for _, p := range s.JobManagers {
		p.Signal(s.T, syscall.SIGCONT)
	}
}

// copyMetadata gives the site s a consistent copy of the HA metadata, as a backup of it would be.
// The other files of r stay behind.
func (u *user) copyMetadata(r *replica, lag int, s *site) {
	u.pauseJobManagers()
	defer u.resumeJobManagers()
	r.lastScan(u.T, lag)
	r.deliver(u.T, func(c change) bool { return below(c.name, "/ha") || filepath.Dir(c.name) == "/" })
	switch u.layout.ha {
	case "embedded":
		data := filepath.Join(u.JobManagers[0].Name, "etcd")
		newReplica(u.T, filepath.Join(u.Dir, data), filepath.Join(s.Dir, data), 0)
	case "":
		s.etcd.cli() // the member must have started before it is replaced
		s.etcd.restore(u.etcd.save())
	}
	if err := os.RemoveAll(r.staging()); err != nil {
		u.T.Fatal(err)
	}
}

// checkHeld checks that the cluster of at holds the current job, and does not let a deployment tool
// start it.
func (u *user) checkHeld(at *user) {
	if j := at.Describe(u.job.ID); !j.Held || j.State != api.StateCanceled {
		u.T.Fatalf("at another location the job is %s, held=%t", j.State, j.Held)
	}
	args := []string{"upgrade", u.job.ID, "--mode", "last-state"}
	if u.lineage.Name != "" {
		args = []string{"upgrade", "--install", installName, "--mode", oneOf(u, "savepoint", "last-state", "stateless")}
	}
	if r := at.expect([]int{4}, append(args, u.programArgs(u.newProgram(""))...)...); !strings.Contains(r.Stderr, "JOB_HELD") {
		u.T.Fatalf("the upgrade of a held job: %v", r)
	}
}
