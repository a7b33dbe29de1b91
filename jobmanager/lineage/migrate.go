package lineage

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/proto/metapb"
)

// Adopt migrates jobs from release 0.1, which had no lineages. It returns the lineages to persist
// so that every job belongs to one. In release 0.1 upgrades were run by the client. If such an
// upgrade is unfinished (the new job is running but has no checkpoint yet), the cluster now takes it
// over.
func (t Table) Adopt(now time.Time, jobs []*ha.JobState) []*metapb.Lineage {
	jobs = slices.SortedFunc(slices.Values(jobs), func(a, b *ha.JobState) int {
		return cmp.Or(cmp.Compare(a.Record.SubmittedAtMs, b.Record.SubmittedAtMs), cmp.Compare(a.ID, b.ID))
	})
	byID, all, changed := map[string]*ha.JobState{}, Table{}, Table{}
	maps.Copy(all, t)
	for _, s := range jobs {
		byID[s.Record.JobId] = s
	}
	for i, s := range jobs {
		if all.Of(s.Record.JobId) != nil {
			continue
		}
		var of *metapb.Lineage
		l, before := newLineage(s.Record), predecessor(s, jobs[:i])
		if before != nil {
			of = all.Of(before.Record.JobId)
		}
		if of != nil && (s.Following() || s.Result != nil || byID[of.JobId] == nil || byID[of.JobId].Result != nil) {
			l = adoptInto(now, of, s, before, byID[of.JobId])
		} else if all.Named(l.InstallName) != nil {
			// Two concurrent first installations have started two jobs with the same install name.
			// The earlier job keeps the name.
			l.InstallName = ""
		}
		all[l.Id], changed[l.Id] = l, l
	}
	return slices.SortedFunc(maps.Values(changed), func(a, b *metapb.Lineage) int { return cmp.Compare(a.Id, b.Id) })
}

// adoptInto returns a copy of the lineage l with the job s added. The parameter before is the job
// that s continues, and newest is the newest job of l so far.
func adoptInto(now time.Time, l *metapb.Lineage, s, before, newest *ha.JobState) *metapb.Lineage {
	id := s.Record.JobId
	if s.Following() || newest != nil && newest.Result == nil {
		l = proto.CloneOf(l)
		l.Jobs = append(l.Jobs, id)
	} else {
		l = Joined(l, s.Record)
	}
	if s.Result != nil || s.Checkpointed() || InProgress(l) != nil || !s.Following() && successorOf(before) != id {
		return l
	}
	u := &metapb.Upgrade{
		TriggerId: id, Phase: metapb.Upgrade_PHASE_START, OldJob: before.Record.JobId, NewJob: id,
		BlueGreen: s.Record.Follows != "", TimeoutMs: DefaultTimeout.Milliseconds(),
		RequestedAtMs: s.Record.SubmittedAtMs, PhaseSinceMs: now.UnixMilli(),
	}
	// In a blue/green upgrade of release 0.1, the new job reads the old job's records until the
	// switch. This release does not support that, so roll the upgrade back.
	if s.Following() {
		e := failed("the cluster was upgraded during this blue/green upgrade")
		u.Phase, u.Code, u.Failure, u.FailureKind, u.Hints = metapb.Upgrade_PHASE_ROLLBACK, e.Code, e.Error(), e.Kind,
			[]string{"request the upgrade again"}
	}
	l.Upgrades = append(l.Upgrades, u)
	return l
}

// predecessor returns the job that s continues, or nil. If several of the earlier jobs qualify, it
// returns the newest.
func predecessor(s *ha.JobState, earlier []*ha.JobState) *ha.JobState {
	r := s.Record
	for _, before := range slices.Backward(earlier) {
		if before.Record.JobId == r.Follows || successorOf(before) == r.JobId {
			return before
		}
	}
	for _, before := range slices.Backward(earlier) {
		if name := setting(r, config.InstallName); name != "" && name == setting(before.Record, config.InstallName) {
			return before
		}
		if left, _ := LastState(before); before.Result != nil && left.Path != "" && left.Path == r.RestoreFrom {
			return before
		}
	}
	return nil
}
