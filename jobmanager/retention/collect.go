package retention

import (
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
)

// Plan is the garbage collection work that is due. Its parts are independent of each other. The
// caller executes it and calls Collect again, until the plan is empty.
type Plan struct {
	Put       []*metapb.Retention
	Forget    []string // job ids of the retention entries to delete
	Deletions []Deletion
	Unpin     []Pin
	// Expire and Unlist hold the paths of scheduled savepoints to mark as expired, and to remove from
	// their schedules.
	Expire, Unlist []string
	// Leftovers are the folders of failed scheduled savepoints without metadata. They are unlisted
	// once their files are deleted.
	Leftovers []string
}

// Empty reports whether there is nothing to do.
func (p Plan) Empty() bool {
	return len(p.Put)+len(p.Forget)+len(p.Deletions)+len(p.Unpin)+len(p.Expire)+len(p.Unlist)+len(p.Leftovers) == 0
}

// Pin keeps a checkpoint from being deleted while another job needs it. Owner is the id of the job
// that took the checkpoint, and By is the id of the job that needs it.
type Pin struct{ Owner, By string }

// pinPrefix starts the name of each pin that a job holds on a checkpoint. Operations such as
// savepoints also pin checkpoints, under their trigger id. The names cannot collide, because a
// trigger id never contains a colon.
const pinPrefix = "job:"

// PinOf returns the name under which a job pins another job's checkpoint.
func PinOf(job string) string { return pinPrefix + job }

// PinnedBy returns the jobs that have pinned a checkpoint.
func PinnedBy(p *metapb.CheckpointPointer) (jobs []string) {
	for _, pin := range p.Pins {
		if by, ok := strings.CutPrefix(pin, pinPrefix); ok {
			jobs = append(jobs, by)
		}
	}
	return jobs
}

// Collect plans which retention entries to persist or remove, which files to delete and which pins
// to release. It reads from the store only if a job has claimed or pinned a snapshot, or if a
// scheduled savepoint may have to be deleted.
func Collect(c Cluster, store Store) Plan {
	var p Plan
	var found *Roots
	roots := func() *Roots {
		if found == nil {
			found = Find(c, store)
		}
		return found
	}
	for _, j := range c.Jobs {
		if e := c.entryFor(j); e != nil {
			p.Put = append(p.Put, e)
		}
		for _, pointer := range j.Pointers {
			for _, by := range PinnedBy(pointer) {
				if j.managed() && !c.Incomplete && !c.protectsFor(by) && !roots().needsPin(j, pointer.Path, by) {
					p.Unpin = append(p.Unpin, Pin{j.Record.JobId, by})
				}
			}
		}
	}
	if len(p.Put) > 0 || c.Incomplete {
		return p
	}
	for _, e := range c.Entries {
		deleted := func(path string) bool {
			switch c.claimOn(store, path) {
			case metapb.Retention_CLAIM_RELEASED:
				status := store.Read(path).Status
				return status == Deleting || status == Missing && !c.awaitsRelease(store, path)
			case metapb.Retention_CLAIM_DELETED:
				return true
			}
			return false
		}
		if e := withoutDeleted(e, deleted); e != nil {
			p.Put = append(p.Put, e)
		}
	}
	if len(p.Put) > 0 {
		return p
	}
	for _, e := range c.Entries {
		switch {
		case e.Claim == metapb.Retention_CLAIM_RELEASED && c.awaitsRelease(store, e.Snapshot):
		case e.Claim == metapb.Retention_CLAIM_RELEASED:
			p.deleteClaimed(e, store, roots)
		case slices.ContainsFunc(c.Jobs, func(j Job) bool { return j.Record.JobId == e.JobId }):
			// Keep the entry while the job is in the job history. Without the entry, the job's
			// claim on its snapshot would be treated as new and take effect again.
		case len(e.Checkpoints) == 0:
			p.Forget = append(p.Forget, e.JobId)
		}
	}
	for _, s := range c.Schedules {
		p.collectScheduled(c, s, store, roots)
	}
	return p
}

// needsPin reports whether a pin on the checkpoint at path must stay. The job owner took the
// checkpoint, and the parameter by is the id of the job that pinned it.
//
// Successors of the pinning job can need the same files without having a pin of their own. So the
// pin stays as long as any job other than the owner needs the files. A job that replaces the owner
// in an upgrade does not count, because the owner's checkpoint is retained for that job anyway.
func (r *Roots) needsPin(owner Job, path, by string) bool {
	return slices.ContainsFunc(r.NeededBy(path, false), func(user string) bool {
		upgrades := slices.ContainsFunc(r.cluster.Protections, func(h Protection) bool {
			return h.Job == user && h.Folder == owner.Folder
		})
		succeeds := slices.ContainsFunc(r.cluster.Jobs, func(j Job) bool {
			return j.Record.JobId == user && j.Record.RestoreMode == metapb.RestoreMode_RESTORE_MODE_CLAIM &&
				parent(j.Record.RestoreFrom) == owner.Folder
		})
		return user == by || user != owner.Record.JobId && !upgrades && !succeeds
	})
}

// claimOn returns the state of this cluster's claim on the snapshot at path. If several jobs have
// claimed the snapshot, it returns the most advanced state.
func (c Cluster) claimOn(store Store, path string) (claim metapb.Retention_Claim) {
	for _, e := range c.Entries {
		if sameSnapshot(store, e.Snapshot, path) {
			claim = max(claim, e.Claim)
		}
	}
	return claim
}

// sameSnapshot reports whether two paths refer to the same snapshot. It compares the identities of
// the parent folders, because the snapshot's own folder may be gone.
func sameSnapshot(store Store, a, b string) bool {
	return a != "" && a[len(parent(a)):] == b[len(parent(b)):] && store.Identity(parent(a)) == store.Identity(parent(b))
}

// withoutDeleted returns a copy of the retention entry e that omits the checkpoints for which the
// function deleted returns true. It returns nil if there are no such checkpoints.
func withoutDeleted(e *metapb.Retention, deleted func(path string) bool) *metapb.Retention {
	left := slices.DeleteFunc(slices.Clone(e.Checkpoints), deleted)
	if len(left) == len(e.Checkpoints) {
		return nil
	}
	e = proto.CloneOf(e)
	e.Checkpoints = left
	return e
}

// Disposed is called when the user deletes the checkpoint at path. It returns the retention entry
// that listed the checkpoint, with the checkpoint removed, or nil if no entry lists it. Once the
// returned entry is persisted, the checkpoint's files are no longer protected. The caller must
// therefore have renamed or deleted the checkpoint's _metadata before.
func (c Cluster) Disposed(store Store, path string) *metapb.Retention {
	entries := slices.Clone(c.Entries)
	for _, j := range c.Jobs {
		if e := c.entryFor(j); e != nil {
			entries = slices.Insert(entries, 0, e)
		}
	}
	for _, e := range entries {
		if e := withoutDeleted(e, func(retained string) bool { return sameSnapshot(store, retained, path) }); e != nil {
			return e
		}
	}
	return nil
}

// deleteClaimed plans the next step in deleting the claimed snapshot that the retention entry e
// names. If the snapshot is already gone, it marks the claim as finished.
func (p *Plan) deleteClaimed(e *metapb.Retention, store Store, roots func() *Roots) {
	s := store.Read(e.Snapshot)
	// Another snapshot may have replaced the claimed one at this path, which shows in a different
	// id. Claims from release 0.1 have no id to compare. For those, assume a replacement if the
	// path is a symbolic link.
	replaced := s.Status >= Intact && (e.SnapshotId != "" && s.ID != e.SnapshotId || e.SnapshotId == "" && s.Link)
	if s.Status == Missing || replaced {
		e = proto.CloneOf(e)
		e.Claim = metapb.Retention_CLAIM_DELETED
		p.Put = append(p.Put, e)
		return
	}
	if d, ok := roots().Deletable(e.Snapshot, s); ok && (d.Rename || d.Last || len(d.Names) > 0) {
		p.Deletions = append(p.Deletions, d)
	}
}

// protectsFor reports whether a start or an upgrade protects files on behalf of the job.
func (c Cluster) protectsFor(job string) bool {
	return slices.ContainsFunc(c.Protections, func(h Protection) bool { return h.Job == job && h.Installed == "" && !h.Outdated })
}

// Settled reports whether the job's retention entry is up to date, so that the job may be removed
// from the job history.
func (c Cluster) Settled(j Job) bool { return c.entryFor(j) == nil }

// entryFor returns the retention entry to persist for a job, or nil if the persisted one is up to
// date.
func (c Cluster) entryFor(j Job) *metapb.Retention {
	before := &metapb.Retention{JobId: j.Record.JobId}
	if i := slices.IndexFunc(c.Entries, func(e *metapb.Retention) bool { return e.JobId == j.Record.JobId }); i >= 0 {
		before = c.Entries[i]
	}
	e := proto.CloneOf(before)
	if !j.managed() && j.inherits() && len(j.Pointers) > 0 && e.Folder == "" {
		e.Folder, e.ReferencedFolders = j.Folder, c.referenced(j)
		for _, p := range j.Pointers {
			e.Checkpoints = append(e.Checkpoints, p.Path)
		}
	}
	if claim := j.claim(); e.Claim == metapb.Retention_CLAIM_NONE && claim != e.Claim {
		e.Claim, e.Snapshot, e.SnapshotId = claim, j.Record.RestoreFrom, j.Record.RestoreId
	}
	if proto.Equal(e, before) {
		return nil
	}
	return e
}

// claim returns the state of the job's claim on the snapshot that it started from. (A job that
// restores in CLAIM mode takes ownership of the snapshot.) The claim takes effect only with the
// job's first checkpoint, because until then the snapshot is the only copy of the state. If the job
// ends before that, the claim never takes effect.
func (j Job) claim() metapb.Retention_Claim {
	r := j.Record
	if r.RestoreFrom == "" || r.RestoreMode != metapb.RestoreMode_RESTORE_MODE_CLAIM || !j.Checkpointed() {
		return metapb.Retention_CLAIM_NONE
	}
	// The job is from release 0.1, which has already deleted the claimed snapshot: either when the
	// job released the snapshot, or together with the job's checkpoints. If a snapshot exists at
	// that path now, it is a different one.
	if r.RestoreId == "" && (r.SourceReleased || !j.managed() && len(j.Pointers) == 0) {
		return metapb.Retention_CLAIM_DELETED
	}
	return metapb.Retention_CLAIM_RELEASED
}

// Claimed reports whether a job has claimed the snapshot at path and is responsible for deleting
// it.
func (c Cluster) Claimed(store Store, path string) bool {
	return slices.ContainsFunc(c.StartedFrom(store, path), func(j *metapb.JobRecord) bool {
		return j.RestoreMode == metapb.RestoreMode_RESTORE_MODE_CLAIM && !j.SourceReleased
	})
}

// Active reports whether files can become deletable at any time. That is so if a job that still has a
// JobMaster may reference files of other jobs, or has a pinned checkpoint: the last user of that may
// be in another cluster, whose deletions this one does not notice.
func (c Cluster) Active() bool {
	pinned := func(p *metapb.CheckpointPointer) bool { return len(PinnedBy(p)) > 0 }
	return slices.ContainsFunc(c.Jobs, func(j Job) bool {
		return j.managed() && (j.inherits() || slices.ContainsFunc(j.Pointers, pinned))
	})
}

// jobObjects matches the names under which a job writes into its checkpoint folder.
var jobObjects = regexp.MustCompile(`^((shared|taskowned)/|chk-[0-9]+/(_metadata$|inflight-))`)

// WrittenByJob reports whether an object in a job's checkpoint folder was written by the job. Users
// may store other objects there, including savepoints, and those are never deleted with the job.
func WrittenByJob(name string) bool {
	return jobObjects.MatchString(name) && !strings.Contains(name, "/savepoint-")
}
