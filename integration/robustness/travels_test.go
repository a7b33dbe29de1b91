//go:build cluster && servers

package robustness

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/snapshot/manifest"
	"github.com/weirstream/weir/savepoint"
)

// This file has the steps of TestOperations in which the job's state goes to another folder or back in
// time. sites_test.go and recovery_test.go have those with a second cluster.

// travel is such a step.
type travel struct {
	name string
	run  func(*user)
}

// travels lists these steps. Each seed takes two, so the first three seeds have all of them, and the
// first nine have each with each HA store.
var travels = []travel{
	{"a second cluster shares the folders", (*user).shareFolders},
	{"an upgrade to another folder", (*user).changeFolder},
	{"a drill on a copy of the storage folder", (*user).drillOnCopy},
	{"back to an older savepoint", (*user).goBack},
	{"the storage folder is moved", (*user).moveStorage},
	{"a drill with weir recover", (*user).drillRecovery},
}

const (
	stepsPerTravel    = 4 // the number of ordinary steps for each travel
	travelsPerJourney = 3 // one of so many travels is a journey
)

// travel runs a travel with a healthy job.
func (u *user) travel(next travel) {
	u.awaitHealthy()
	began := time.Now()
	u.T.Logf("== %s", next.name)
	next.run(u)
	u.T.Logf("== %s: done after %.1f s", next.name, time.Since(began).Seconds())
}

// awaitHealthy runs commands until a working program runs, and waits for its output.
func (u *user) awaitHealthy() {
	for !u.running() || u.programOf(u.job).flaw != "" || u.poison != nil {
		u.executeStep(&step{commands: []*command{u.nextCommand()}})
	}
	u.awaitOutput()
}

// folders returns the folders that the cluster must leave empty when all snapshots are deleted.
func (u *user) folders() []string {
	return append([]string{u.savepointDir, u.checkpointDir}, u.otherDirs...)
}

// jobCheckpointDir returns the checkpoint folder that new programs get.
func (u *user) jobCheckpointDir() string { return u.folders()[len(u.folders())-1] }

// freeze notes folders that nothing may change until the end of the test.
func (u *user) freeze(folders ...string) {
	u.frozenDirs = append(u.frozenDirs, folders...)
	maps.Copy(u.frozen, harness.DigestsOf(u.T, folders...))
}

func (u *user) checkFrozen() {
	if changes := u.frozen.Changes(harness.DigestsOf(u.T, u.frozenDirs...)); len(changes) > 0 {
		u.T.Fatalf("the cluster has changed files that are not its own: %q", changes)
	}
}

// remove deletes a whole folder atomically, as the loss of a volume does.
func (u *user) remove(folder string) {
	u.T.Log("removing ", folder)
	aside := u.newFolder()
	if err := os.Rename(folder, aside); err != nil && !errors.Is(err, os.ErrNotExist) {
		u.T.Fatal(err)
	}
	if err := os.RemoveAll(aside); err != nil {
		u.T.Fatal(err)
	}
}

// forget tells the model that the cluster no longer has the snapshots and skipped records in a folder.
func (u *user) forget(folder string) {
	u.skips -= len(skippedIn(u.T, folder))
	for _, paths := range []map[string]bool{u.savepoints, u.claimed} {
		maps.DeleteFunc(paths, func(path string, _ bool) bool { return below(path, folder) })
	}
}

// awaitSelfContained waits until the running job says that it needs only its checkpoint folder.
func (u *user) awaitSelfContained() {
	if u.awaitOutput(); len(u.job.Needs) > 0 && u.job.StartedFrom.Mode == api.RestoreLegacy {
		u.executeStep(&step{commands: []*command{u.upgrade("")}})
		u.awaitOutput()
	}
	u.job = u.AwaitJob(u.job.ID, "needs no other folder", func(j *api.Job) bool {
		if len(j.Needs) > 0 { // the checkpoint interval may be an hour
			_, _ = u.Client.Checkpoint(u.T.Context(), j.ID, api.CheckpointRequest{}) // the loop retries
			closedWithin(nil, 4*harness.PollInterval)
		}
		return len(j.Needs) == 0
	})
}

// restartJob kills a worker, so that the job must restore its newest checkpoint.
func (u *user) restartJob() {
	u.kill(killWorker)
	u.settle()
	u.awaitOutput()
}

// changeFolder upgrades the job to another checkpoint folder, and removes the old one as soon as the
// job says that it does not need it.
func (u *user) changeFolder() {
	old := u.jobCheckpointDir()
	folder := u.newFolder()
	if u.oneIn(2) {
		folder = filepath.Join(u.storage, filepath.Base(folder))
	}
	u.otherDirs = append(u.otherDirs, folder)
	for !below(u.job.LastCheckpoint.Path, folder) { // a fault may prevent the upgrade
		o := u.upgrade("")
		o.alone = true
		u.perform(o)
		u.awaitOutput()
	}
	u.awaitSelfContained()
	u.forget(old)
	u.remove(old)
	u.checkSnapshots()
	u.restartJob()
}

// moveStorage ends all processes, moves the storage folder, and starts them again.
func (u *user) moveStorage() {
	u.Close()
	from, to := u.storage, filepath.Join(u.newFolder(), "storage")
	if err := errors.Join(os.Mkdir(filepath.Dir(to), 0o700), os.Rename(from, to)); err != nil {
		u.T.Fatal(err)
	}
	u.freeze(from)
	if u.location != "" {
		u.location += "-moved"
	}
	u.relocate(to)
	u.start()
	u.settle()
	held := filepath.Dir(u.lineage.Snapshot)
	u.noteHeld()
	u.checkHeld(u)
	u.checkSnapshots()
	u.perform(u.nextCommand())
	u.awaitHealthy()
	harness.Until(u.T, "weir recover no longer takes the held job for running", func() bool {
		m, err := manifest.Read(u.T.Context(), held) // the folder may be deleted
		running := err == nil && m.State == ""
		return !running || !below(held, to)
	})
	u.checkFrozen()
}

// relocate tells the model that the cluster has a new location, with the storage folder to.
func (u *user) relocate(to string) {
	from := u.storage
	moved := func(path string) string {
		if below(path, from) {
			return to + path[len(from):]
		}
		return path
	}
	// For all that the cluster knows, the folders outside are still in use at the old location.
	var inside []string
	for _, folder := range u.otherDirs {
		if below(folder, from) {
			inside = append(inside, moved(folder))
		} else {
			u.forget(folder)
			u.freeze(folder)
		}
	}
	if len(u.otherDirs) > 0 && !below(u.jobCheckpointDir(), from) {
		inside = append(inside, moved(u.checkpointDir))
	}
	u.storage, u.checkpointDir, u.savepointDir, u.otherDirs = to, moved(u.checkpointDir), moved(u.savepointDir), inside
	maps.DeleteFunc(u.claimed, func(path string, _ bool) bool { return !below(path, from) })
	for _, paths := range []map[string]bool{u.savepoints, u.claimed, u.damaged} {
		for path, value := range maps.Clone(paths) {
			delete(paths, path)
			paths[moved(path)] = value
		}
	}
}

// release returns the command that starts a held job. It warns that the job may still run at the
// earlier location. It does not, so the oracle accepts no repeated result.
func (u *user) release() *command {
	return &command{args: []string{"start", "--held"}, starts: true, alone: true, warns: "earlier location"}
}

// goBack ends the job, and starts one from a savepoint after which results were published.
func (u *user) goBack() {
	first := u.programOf(u.job)
	from := u.awaitScheduled()
	if from == "" || u.oneIn(3) {
		from = u.must("savepoint", u.job.ID, "--type", oneOf(u, "canonical", "native")).LastLine()
	}
	if isScheduled(from) { // the schedule would delete it
		copied := u.newFolder()
		u.must("snapshot", "copy", from, copied)
		from = copied
	}
	takenAt := u.takenAt(from)
	u.awaitOutput()
	if u.oneIn(2) {
		u.executeStep(&step{commands: []*command{u.upgrade("")}})
	}
	u.awaitOutput()
	u.awaitOutput() // the previous one may have seen only the results that the savepoint covers
	u.executeStep(&step{commands: []*command{oneOf(u, u.cancel(), &command{args: []string{"stop", u.ref()}, ends: true})}})
	for ended := u.job.ID; u.job.ID == ended; { // a fault may prevent the start
		var o *command
		if u.version = first.version; u.oneIn(2) && u.programOf(u.job).version <= first.version+1 {
			o = u.startFrom(from)
		} else {
			o = u.submitFrom(from)
		}
		o.once, o.goesBack, o.warns = true, true, "again"
		u.perform(o)
	}
	w := u.awaitRepeats(takenAt)
	if len(w.used) == 0 {
		u.T.Fatalf("no result is repeated, but the command says:\n%s", w.text)
	}
}

// takenAt returns when a snapshot was triggered.
func (u *user) takenAt(snapshot string) time.Time {
	d, err := savepoint.Describe(u.T.Context(), snapshot)
	if err != nil {
		u.T.Fatal(err)
	}
	return d.TriggeredAt
}

// awaitRepeats waits until a job that has gone back to a snapshot of the time takenAt has new
// results, and checks its state. It returns the warning of the start.
func (u *user) awaitRepeats(takenAt time.Time) *warning {
	u.awaitOutput()
	o := u.programOf(u.job).output
	w := o.warnings[len(o.warnings)-1]
	if w.from.Add(fileClockLag).Before(takenAt.Truncate(time.Second)) {
		u.T.Fatalf("the snapshot covers the results up to %v, but the command says:\n%s", takenAt, w.text)
	}
	u.T.Logf("%d results are repeated, as announced", len(w.used))
	u.checkState()
	return w
}

func isScheduled(path string) bool { return strings.Contains(filepath.Base(path), "-scheduled-") }

// awaitScheduled waits for a new scheduled savepoint of the running job, and returns its path. It returns
// "" if the seed has no schedule.
func (u *user) awaitScheduled() string {
	if !u.scheduled {
		return ""
	}
	since := u.programOf(u.job).output.since
	j := u.AwaitJob(u.job.ID, "has a scheduled savepoint", func(j *api.Job) bool {
		s := j.Schedule
		return s != nil && s.NewestAt != nil && s.NewestAt.After(since) && strings.Contains(s.Newest, "savepoint-"+j.ID[:6])
	})
	return j.Schedule.Newest
}

// checkSchedule checks that the running job takes scheduled savepoints, and that its lineage keeps no
// more of them than it should.
func (u *user) checkSchedule() {
	if u.awaitScheduled() == "" {
		return
	}
	u.awaitNone("scheduled savepoints beyond the retention", func() (kept []string) {
		for _, s := range u.snapshots() {
			if isScheduled(s.Path) && u.lineages[s.JobID] == u.lineage.ID && len(s.NeededBy) == 0 && s.Owner != api.SnapshotOfUnknown {
				kept = append(kept, s.Path)
			}
		}
		return kept[min(len(kept), scheduledRetention):]
	})
}

// whole reports whether a snapshot has all its files, undamaged.
func whole(t testing.TB, path string) bool {
	v, err := savepoint.Verify(t.Context(), path)
	return err == nil && len(v.Problems) == 0
}
