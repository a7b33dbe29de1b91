package lineages

import (
	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/proto/metapb"
)

// Some runs start with a cluster of release 0.1, which persists no lineages, retention entries or
// snapshot ids. The simulated users avoid that release's known bugs, so it leaves consistent state.

func (l *leader) submitAsReleased(rec *metapb.JobRecord, from api.Restore, in intent) error {
	s := newStart(lineage.Facts{Record: rec})
	err := l.compare(s, from)
	if err == nil && s.Snapshot.Report != nil {
		err = s.Snapshot.Report.Err()
	}
	if err != nil {
		return err
	}
	return l.changeLineage(false, func(c *change) error {
		*c = change{lineage.Change{Job: s.Record}, in}
		return nil
	})
}

// recordAsReleased returns the entry with which a job's core runs under release 0.1. The core would
// cancel a follower of that release. In this model a follower publishes nothing and never switches,
// so the core is given a standby instead. The HA store keeps the original for the next leader.
func recordAsReleased(rec *metapb.JobRecord) *metapb.JobRecord {
	rec = proto.CloneOf(rec)
	rec.Standby = rec.Follows != ""
	return rec
}

// asStored returns the metadata that the cluster writes. Release 0.1 did not record the folder.
func (w *world) asStored(m *metapb.CheckpointMetadata) *metapb.CheckpointMetadata {
	if w.release {
		m = proto.CloneOf(m)
		m.Folder = ""
	}
	return m
}

// deleteAsReleased models how release 0.1 deletes a claimed snapshot and its own files, when the
// claiming job no longer needs it.
func (w *world) deleteAsReleased(at string) {
	s := w.snapshots[w.real(at)]
	for _, f := range s.files {
		if f.Folder == "" {
			delete(w.files, file{Folder: s.base(s.path), Name: f.Name})
		}
	}
	delete(w.snapshots, s.path)
}

// forgottenAsReleased tells the oracle that release 0.1 has forgotten a job, and with it the job's
// claim and install name.
func (w *world) forgottenAsReleased(id string) {
	w.facts[id].unknown = true
	if s := w.facts[id].origin; s != nil {
		s.due = false
	}
	if name := nameOf(w.jobs[id].Record); w.installed[name] == id {
		delete(w.installed, name)
	}
}

// upgradeAsReleased models the command weir upgrade of release 0.1, which drives the steps from the
// client. It may be interrupted between any two steps, and ends if the cluster is upgraded meanwhile.
func (w *world) upgradeAsReleased(old, next, program string, follow bool) error {
	if follow {
		return w.call(func(l *leader) error { return l.follow(old, next, program) })
	}
	if w.facts[old] != nil {
		w.facts[old].disturbed = true
	}
	stop := &metapb.Operation{
		Kind: metapb.Operation_KIND_STOP, TriggerId: api.UpgradeTrigger(next) + "1",
		Type: metapb.SnapshotType_SNAPSHOT_TYPE_CHECKPOINT,
	}
	if err := w.operate(old, stop); err != nil || !w.faulty || w.chance(0.1) {
		return err
	}
	return w.call(func(l *leader) error {
		if !l.release {
			return errConflict
		}
		return l.startAgain(old, startRequest{id: next, program: program, from: api.Restore{Mode: api.RestoreClaim}})
	})
}

// follow models a request with "follow": true. In this model, a follower of release 0.1 never
// reaches its switch.
func (l *leader) follow(old, next, program string) error {
	m := l.masters[old]
	if !l.release || m == nil || m.core.Following() {
		return errConflict
	}
	rec := l.successorOf(m.core.Record(), next, program)
	rec.Follows = old
	return l.submit(lineage.Request{Record: rec}, api.Restore{}, intent{})
}
