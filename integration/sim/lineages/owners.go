package lineages

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/proto/metapb"
)

// This file has the oracle's checks of I56. A folder belongs to the site that has written it first, or
// has received it in its storage folder. No other site may change it, whether or not it is needed.

func (w *world) owns(folder string) bool { return w.owners[w.real(folder)] == w.number }

// checkChange is called before the cluster writes, renames or deletes something in a folder.
func (w *world) checkChange(folder, what string) {
	if folder = w.real(folder); w.owners[folder] == 0 {
		w.owners[folder] = w.number
	} else if !w.owns(folder) {
		w.fail("I56", "the cluster in %s changes %s in %s, which belongs to another one", w.storage, what, folder)
	}
}

// excused reports whether the cluster is not to blame that an object is missing. A job may start from
// a snapshot of another site, which does not know that, and a torn copy may never have had the object.
func (w *world) excused(f file) bool {
	by := w.deletedBy[w.realFile(f)]
	return by != w.number && (by != 0 || w.torn)
}

// lostOrigin reports whether another site has deleted the only snapshot that has the state of a job.
func (w *world) lostOrigin(f *facts) bool {
	by := w.deletedBy[file{Folder: w.real(f.from)}]
	return !f.checkpointed && by != 0 && by != w.number
}

// checkCancel is called with each action of an upgrade. If the old job had lost its origin before the
// check, the upgrade may cancel it only while it is down, and with a warning (I36).
func (g *upgrader) checkCancel(a lineage.Action) {
	old := g.facts[g.u.OldJob]
	if a.Kind == lineage.Check {
		g.lostBeforeCheck = g.lostOrigin(old)
	}
	if !g.lostBeforeCheck || old.checkpointed || g.u.Cancel || !a.Upgrade.GetCancel() {
		return
	}
	warns := func(note string) bool {
		return strings.HasPrefix(note, "warning: ") && strings.Contains(note, old.from)
	}
	if g.runs(old.id) {
		g.fail("I36", "upgrade %s cancels %s, which runs and has the only copy of its state", g.u.TriggerId, old.id)
	} else if !slices.ContainsFunc(a.Upgrade.Notes, warns) {
		g.fail("I36", "upgrade %s cancels %s, and does not warn that %s is gone", g.u.TriggerId, old.id, old.from)
	}
}

// inheritOracle tells the oracle that its jobs are those of an earlier site. arrived has the snapshots
// in the storage folder.
func (t transfer) inheritOracle(arrived []*snapshot) {
	for _, at := range keys(t.disposed) {
		t.disposed[t.path(at)] = true
	}
	for _, s := range arrived {
		if j := t.jobs[s.job]; j != nil && !j.Result.GetCleaned() && !slices.ContainsFunc(j.Pointers,
			func(p *metapb.CheckpointPointer) bool { return p.CheckpointId == s.metadata.CheckpointId }) {
			s.orphaned = true
		}
	}
	for id, f := range t.facts {
		s := t.jobs[id]
		if s != nil && s.Result == nil && s.Intent == nil && f.output != nil {
			f.held, f.output.waits = true, true
		}
		f.inherited, f.disturbed = true, true
		// These leave files that the cluster keeps on purpose: it does not own a snapshot that was claimed
		// through the mount, and it keeps what the checkpoints in other folders may list.
		t.untidy = t.untidy || t.torn || f.from != t.real(f.from) || f.from != "" && below(f.dir, volumes)
	}
	for _, x := range t.lineages {
		u := lineage.InProgress(x)
		if u == nil {
			continue
		}
		t.Counts["travels-in-upgrades"]++
		newest, next := t.facts[x.JobId], t.facts[u.NewJob]
		if next != nil && next.output != nil { // a standby is promoted before its lineage records that
			newest = next
		}
		newest.held = true
		if u.WithoutState && next != nil && next.checkpointed {
			for _, s := range arrived { // the upgrade may have given up the old state already
				s.released = s.released || s.job == u.OldJob
			}
		}
	}
	if slices.ContainsFunc(arrived, func(s *snapshot) bool { return s.deleting }) {
		t.Counts["travels-in-deletions"]++
	}
}

// arrived checks that a complete copy is whole without the folder that it was made from. It also removes
// the orphans of the jobs that were not cleaned up from the model, because no cluster searches for them.
func (w *world) arrived(from site) {
	listed := map[file]bool{}
	for _, s := range values(w.snapshots) {
		if !below(s.path, w.storage) {
			continue
		}
		for _, f := range w.listed(s, s.path) {
			listed[f] = true
			if !s.orphaned && !s.deleting && from.storage != w.storage && below(f.Folder, from.storage) {
				w.fail("I56", "%s is a complete copy, and needs %s/%s", s.path, f.Folder, f.Name)
			}
		}
	}
	maps.DeleteFunc(w.files, func(f file, _ bool) bool {
		if !below(f.Folder, w.checkpointDir) || listed[f] {
			return false
		}
		s := w.jobs[f.Folder[len(w.checkpointDir)+1:]]
		return s != nil && !s.Result.GetCleaned()
	})
	w.changed = true
}

// checkHeld checks, when a leader has loaded its jobs, that weir start --held would continue each job
// that ran at the earlier site.
func (l *leader) checkHeld() {
	for _, f := range values(l.facts) {
		if f.held && f.output != nil && f.output.waits && !slices.ContainsFunc(values(l.facts), func(other *facts) bool {
			return other.output == f.output && l.held(other.id)
		}) {
			l.fail("I56", "%s ran at the earlier site, and neither it nor a job that it continues is held", f.id)
		}
	}
}

// checkRecoverable checks that a deletion which the collector has planned spares the snapshot from which
// weir recover would continue a held job, unless a user has let another job claim that snapshot.
func (l *leader) checkRecoverable(d retention.Deletion) {
	deleted := func(f file) bool { return f.Folder == l.real(d.Base) && slices.Contains(d.Names, f.Name) }
	for _, id := range keys(l.jobs) {
		if !l.held(id) {
			continue
		}
		s := l.newestWhole(id)
		if s == nil || s.offered {
			continue
		}
		if s.path == l.real(d.Path) || slices.ContainsFunc(l.listed(s, s.path), deleted) {
			l.fail("I34", "the deletion of %s destroys %s, the newest whole snapshot of the held job %s", d.Path, s.path, id)
		}
	}
}

// checkReleasable checks the result of the start of a job that was held.
func (l *leader) checkReleasable(id string, err error) {
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "JOB_REPLACED" && l.held(id) && l.facts[id].output.waits {
		l.fail("I56", "%s is held, and can't be released: %v", id, err)
	}
}

// checkAccepted checks that only a start ends the wait of a held job, and that no job writes where only
// the users of another site have asked for.
func (w *world) checkAccepted(f *facts, in intent) {
	if f.dir != w.checkpointDir && f.dir != w.volume() {
		w.fail("I56", "%s of the cluster in %s writes its checkpoints to %s", f.id, w.storage, f.dir)
	}
	for _, before := range []*facts{w.facts[in.after], w.facts[in.replaces]} {
		if before == nil || before.output == nil || !before.output.waits {
			continue
		}
		if before.output.waits = false; !in.start {
			w.fail("I56", "%s takes the place of the held job %s, and no user has released that", f.id, before.id)
		} else if in.after != "" && f.origin != nil {
			w.Counts["releases"]++
		}
	}
}

// checkSelfContained checks that a checkpoint of the job rec lists nothing outside the job's
// execution.checkpointing.dir. With LEGACY it may, and so may one that can't be full, if weir describe
// shows the folder.
func (w *world) checkSelfContained(rec *metapb.JobRecord, s *snapshot) {
	f := w.facts[rec.JobId]
	if f.claims && !f.checkpointed && f.origin != nil && !below(f.origin.path, f.dir) {
		w.Counts["claims-from-outside"]++
	}
	for _, x := range s.files {
		for _, c := range w.clusters { // a cluster keeps what it sees listed in its checkpoint folder
			c.untidy = c.untidy || c != w && c.owns(x.Folder) && c.checkpointDir == f.dir
		}
		switch {
		case x.Folder == "":
		case below(x.Folder, f.dir):
			w.Counts["inherited-files"]++
		case f.released: // release 0.1 has not recorded the folders that its origin lists
		case !slices.ContainsFunc(history.Needs(rec), func(folder string) bool { return below(x.Folder, folder) }):
			w.fail("I56", "%s needs %s/%s, and the job's description does not say so", s.path, x.Folder, x.Name)
		case rec.RestoreMode != metapb.RestoreMode_RESTORE_MODE_LEGACY && !s.neverFull:
			w.fail("I56", "%s needs %s/%s, which is outside %s", s.path, x.Folder, x.Name, f.dir)
		}
	}
}
