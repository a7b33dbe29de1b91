package lineage

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/proto/metapb"
)

// keptUpgrades is the number of upgrades that a lineage remembers, so that a client can still find
// its upgrade after later ones have begun.
const keptUpgrades = 8

// DefaultTimeout limits each phase of an upgrade.
const DefaultTimeout = 5 * time.Minute

// DerivedID returns a job id that is computed deterministically from the given values.
func DerivedID(from ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(from, "\n")))
	return hex.EncodeToString(sum[:16])
}

// RestartID returns the id of the job that a rollback starts.
func RestartID(u *metapb.Upgrade) string { return DerivedID(u.NewJob, "again") }

// Last returns the last upgrade of a lineage, or nil.
func Last(l *metapb.Lineage) *metapb.Upgrade {
	if n := len(l.GetUpgrades()); n > 0 {
		return l.Upgrades[n-1]
	}
	return nil
}

// InProgress returns the upgrade of a lineage that has not ended, or nil.
func InProgress(l *metapb.Lineage) *metapb.Upgrade {
	if u := Last(l); u != nil && u.Phase < metapb.Upgrade_PHASE_COMPLETED {
		return u
	}
	return nil
}

// Upgrade returns the upgrade with the given trigger id and its lineage, or nil if there is none.
func (t Table) Upgrade(trigger string) (*metapb.Upgrade, *metapb.Lineage) {
	for _, l := range t { // at most one matches
		if i := slices.IndexFunc(l.Upgrades, func(u *metapb.Upgrade) bool { return u.TriggerId == trigger }); i >= 0 {
			return l.Upgrades[i], l
		}
	}
	return nil, nil
}

// Repeated checks whether the request r is a retry of an existing upgrade, and returns that upgrade
// or nil. This ensures that running the same command again, during or after the upgrade, does not
// upgrade the job a second time.
func (t Table) Repeated(r *metapb.Upgrade) *metapb.Upgrade {
	if u, _ := t.Upgrade(r.TriggerId); u != nil {
		return u
	}
	l := t.Of(r.OldJob)
	switch u := Last(l); {
	case u == nil || u.Digest != r.Digest:
	case InProgress(l) != nil:
		return u
	case u.OldJob == r.OldJob && l.JobId == u.NewJob && l.State == api.StateFinished && l.Snapshot == "":
		return u // the new program has reached the end of its input meanwhile
	case l.State != "" || l.JobId != u.NewJob && l.JobId != RestartID(u):
		// The lineage has changed since that upgrade.
	case u.Phase == metapb.Upgrade_PHASE_COMPLETED, u.OldJob == r.OldJob:
		return u
	}
	return nil
}

// MayUpgrade returns an error if the given job can't be upgraded now. A job that has ended can be
// upgraded in only two cases: the request comes from a deployment tool (install is true), or an
// upgrade that was begun under release 0.1 stopped the job and is now being continued.
func (t Table) MayUpgrade(old *ha.JobState, install bool) error {
	id := old.Record.JobId
	switch l := t.Of(id); {
	case l == nil:
		return api.NewError(api.ErrNotFound, "JOB_NOT_FOUND", fmt.Sprintf("job %s has left the job history", id),
			advice.ListAll().String())
	case InProgress(l) != nil:
		return upgradeRunsError(l)
	case l.JobId != id:
		return api.NewError(api.ErrConflict, "JOB_ENDED",
			fmt.Sprintf("job %s has ended, and job %s has taken its place", id, l.JobId),
			advice.Describe(l.JobId).String())
	case t.Held(old):
		return heldError(id)
	case old.Result != nil && !install && !HandedOver(old):
		return api.NewError(api.ErrConflict, "JOB_ENDED",
			fmt.Sprintf("job %q is %s, and only one that runs can be upgraded", old.Record.Name, old.Result.State),
			afterEnd(old))
	}
	return nil
}

// afterEnd returns the hint for an upgrade whose job has ended.
func afterEnd(old *ha.JobState) string {
	if _, err := LastState(old); err != nil || finishedWithoutStop(old) {
		return advice.Describe(old.Record.JobId).For("it has left no state to continue from").String()
	}
	return advice.UpgradeFromLastState(old.Record.JobId, "to continue from its last state with the new program").String()
}

// Begin returns a copy of l with the upgrade u added. The caller must have checked MayUpgrade. If
// the old job has already ended, the upgrade neither checks nor stops it.
func Begin(now time.Time, l *metapb.Lineage, u *metapb.Upgrade, old *ha.JobState) *metapb.Lineage {
	l, u = proto.CloneOf(l), proto.CloneOf(u)
	u.Phase, u.RequestedAtMs, u.PhaseSinceMs = metapb.Upgrade_PHASE_CHECK, now.UnixMilli(), now.UnixMilli()
	if u.Record != nil {
		u.Record = inLineage(l, u.Record)
	}
	if old.Result != nil {
		u.Phase, u.OldEnded, u.BlueGreen = metapb.Upgrade_PHASE_STOP, true, false
	}
	l.Upgrades = append(l.Upgrades[max(0, len(l.Upgrades)-keptUpgrades+1):], u)
	return l
}

// Advanced returns a copy of l in which u replaces the upgrade in progress. If rec is not nil, that
// job is added too.
func Advanced(l *metapb.Lineage, u *metapb.Upgrade, rec *metapb.JobRecord) *metapb.Lineage {
	if rec != nil {
		l = Joined(l, rec)
	} else {
		l = proto.CloneOf(l)
	}
	l.Upgrades[len(l.Upgrades)-1] = u
	return l
}

// upgradeProtections returns the files that the upgrade u protects from deletion, given the
// cluster's jobs. These are the old job's checkpoint folder and, if the old job has ended, its last
// snapshot, which may be outside the folder. The new job's folder is protected too, because its
// program is started again if it completes a checkpoint during a rollback.
func upgradeProtections(u *metapb.Upgrade, jobs []retention.Job) (all []retention.Protection) {
	for _, j := range jobs {
		p := retention.Protection{Job: u.NewJob, Folder: j.Folder}
		switch id := j.Record.JobId; {
		case id != u.OldJob && id != u.NewJob:
			continue
		case id == u.OldJob && j.Result != nil:
			left, _ := LastState(j.JobState) // an error means that the job left no state
			p.Snapshot = left.Path
		}
		all = append(all, p)
	}
	return all
}

// Protections returns what the lineages protect from deletion: the files of their upgrades, and the
// last snapshot of each lineage that has an install name (see weir upgrade --install), because the
// next installation under that name continues from it. The equal checkpoint of a savepoint is
// protected too, and so is the last snapshot of an outdated job.
//
// A lineage records the end of its job only some time after a stop has responded. Until then the
// snapshot is taken from jobs, which must have been read after t.
func (t Table) Protections(jobs []retention.Job) (all []retention.Protection) {
	for _, id := range slices.Sorted(maps.Keys(t)) {
		l := t[id]
		if u := InProgress(l); u != nil {
			all = append(all, upgradeProtections(u, jobs)...)
		}
		if l.InstallName == "" {
			continue
		}
		for _, j := range jobs {
			if l.State == "" && j.Record.JobId == l.JobId && j.Result != nil {
				l = Ended(l, j.JobState)
			}
		}
		for _, path := range []string{l.Snapshot, l.EqualCheckpoint} {
			if path != "" {
				all = append(all, retention.Protection{Job: l.JobId, Snapshot: path, Installed: l.InstallName})
			}
		}
	}
	return append(all, t.outdatedProtections(jobs)...)
}

// HandedOver reports whether an upgrade stopped the job and kept its last checkpoint for the
// successor.
func HandedOver(s *ha.JobState) bool { return successorOf(s) != "" }

// successorOf returns the id of the job that replaces s, if an upgrade has stopped s. Otherwise it
// returns "".
func successorOf(s *ha.JobState) string {
	for _, o := range s.Operations {
		parts := strings.Split(o.TriggerId, "-") // see api.UpgradeTrigger
		if o.Kind == metapb.Operation_KIND_STOP && o.State != metapb.Operation_STATE_FAILED &&
			o.Type == metapb.SnapshotType_SNAPSHOT_TYPE_CHECKPOINT &&
			len(parts) == 3 && parts[0] == "upgrade" {
			return parts[1]
		}
	}
	return ""
}

// View returns an upgrade of l as the REST API shows it.
func View(l *metapb.Lineage, u *metapb.Upgrade) *api.Upgrade {
	if u == nil {
		return nil
	}
	v := &api.Upgrade{
		ID: u.TriggerId, Phase: strings.TrimPrefix(u.Phase.String(), "PHASE_"),
		RequestedAt: time.UnixMilli(u.RequestedAtMs).UTC(), BlueGreen: u.BlueGreen, OldJob: u.OldJob, NewJob: u.NewJob,
		Job: l.JobId, Notes: append([]string{}, u.Notes...), KeptState: viewOfKept(u.KeptState, l.JobId),
	}
	v.Notes = append(v.Notes, KeptLines(v.KeptState)...) // the web UI shows only these
	if u.Failure != "" {
		v.Error = &api.Error{
			Errors: []string{u.Failure}, Hints: append([]string{}, u.Hints...), Code: u.Code, Kind: u.FailureKind,
			Advice: api.NewError(api.ErrConflict, u.Code, u.Failure, u.Hints...).Advice,
		}
	}
	return v
}
