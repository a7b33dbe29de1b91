package retention

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/proto/metapb"
)

// A scheduled savepoint is a root until its lineage has enough newer ones. It then expires, which is
// persisted, and is deleted once no job needs any of its files. The cluster deletes only savepoints
// that a schedule lists, and only while the path still holds the snapshot with the listed id.

// collectScheduled plans the next steps for the savepoints of one schedule.
func (p *Plan) collectScheduled(c Cluster, s *metapb.Schedule, store Store, roots func() *Roots) {
	held := func(e *metapb.ScheduledSavepoint) bool { return c.HeldLineages[e.JobId] }
	if slices.ContainsFunc(s.Savepoints, held) {
		return
	}
	var kept []*metapb.ScheduledSavepoint
	for _, e := range s.Savepoints {
		switch {
		case e.State == metapb.ScheduledSavepoint_STATE_PENDING:
		case c.claimOn(store, e.Path) != metapb.Retention_CLAIM_NONE: // it now belongs to that job
			p.Unlist = append(p.Unlist, e.Path)
		case c.keptForUser(store, e.Path):
			p.Unlist = append(p.Unlist, e.Path)
		case e.State == metapb.ScheduledSavepoint_STATE_KEPT:
			kept = append(kept, e)
		case e.State == metapb.ScheduledSavepoint_STATE_EXPIRED, e.State == metapb.ScheduledSavepoint_STATE_FAILED:
			p.deleteScheduled(e, store, roots)
		}
	}
	if keep := max(1, int(s.Keep)); len(kept) > keep {
		p.expire(kept, keep, store)
	}
}

// keptForUser reports whether a job has dropped values of the snapshot at path. Only the user may delete
// the snapshot then (I67).
func (c Cluster) keptForUser(store Store, path string) bool {
	return slices.ContainsFunc(c.Jobs, func(j Job) bool { return sameSnapshot(store, j.Record.GetKeptState().GetPath(), path) })
}

// expire plans the expiry of those savepoints that have at least keep newer ones. Only savepoints
// that are found intact count, so none expires in favour of one that has been lost.
func (p *Plan) expire(kept []*metapb.ScheduledSavepoint, keep int, store Store) {
	for _, e := range slices.Backward(kept) {
		if keep == 0 {
			p.Expire = append(p.Expire, e.Path)
			continue
		}
		switch s := store.Read(e.Path); {
		case s.Status == Unreadable:
		case s.Status == Intact && isListed(e, s):
			keep--
		default:
			p.Unlist = append(p.Unlist, e.Path)
		}
	}
}

// deleteScheduled plans the next step in deleting an expired or failed savepoint.
func (p *Plan) deleteScheduled(e *metapb.ScheduledSavepoint, store Store, roots func() *Roots) {
	switch s := store.Read(e.Path); {
	case s.Status == Unreadable:
	case s.Status == Missing && e.State == metapb.ScheduledSavepoint_STATE_FAILED:
		// No job can have started from a folder that has never had a _metadata.
		p.Leftovers = append(p.Leftovers, e.Path)
	case s.Status == Missing, !isListed(e, s):
		p.Unlist = append(p.Unlist, e.Path)
	case len(roots().NeededBy(e.Path, true)) == 0:
		if d, ok := roots().Deletable(e.Path, s); ok {
			p.Deletions = append(p.Deletions, d)
		}
	}
}

// isListed reports whether s, which was read at the path of e, is the savepoint that e describes. A
// symbolic link is not: the user has moved the savepoint elsewhere.
func isListed(e *metapb.ScheduledSavepoint, s Snapshot) bool {
	if e.State == metapb.ScheduledSavepoint_STATE_FAILED {
		// The copy has failed after it had written _metadata, so only a part of the id is known.
		return !s.Link && strings.HasPrefix(s.ID, fmt.Sprintf("%s/%d/", e.JobId, e.CheckpointId))
	}
	return !s.Link && s.ID == e.SnapshotId
}

// IsScheduled reports whether the snapshot at path is a savepoint that a schedule will delete.
func (c Cluster) IsScheduled(store Store, path string) bool {
	e := c.scheduledAt(store, path)
	return e != nil && (e.State == metapb.ScheduledSavepoint_STATE_PENDING || isListed(e, store.Read(path)))
}

// Listed returns the path under which a schedule lists the finished savepoint at path, if any does.
func (c Cluster) Listed(store Store, path string) []string {
	if e := c.scheduledAt(store, path); e.GetSnapshotId() != "" {
		return []string{e.Path}
	}
	return nil
}

func (c Cluster) scheduledAt(store Store, path string) *metapb.ScheduledSavepoint {
	for _, s := range c.Schedules {
		for _, e := range s.Savepoints {
			if sameSnapshot(store, e.Path, path) {
				return e
			}
		}
	}
	return nil
}
