package lineage

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
)

// The schedule of savepoints is persisted in the lineage, so it outlives jobs and leaders. A savepoint
// is listed before its operation is requested, so the cluster knows every folder that it has written.
//
//	due ──▶ PENDING ──completed──▶ KEPT ──▶ EXPIRED ──▶ (deleted)
//	           └───────failed────▶ FAILED ────────────▶ (deleted)
//
// This file decides the steps up to KEPT and FAILED, and package retention the others.

// Policy holds what the settings of a lineage's newest job say about scheduled savepoints.
type Policy struct {
	Interval  time.Duration // 0: none are taken
	Keep      int
	Folder    string
	Submitted time.Time // when the job was submitted
}

const (
	// firstRetry is the pause after a failed savepoint. It doubles with each further failure, up to
	// the interval, because each attempt may copy the whole state.
	firstRetry = 30 * time.Second
	// maxFailed limits the failed savepoints that wait for their clean-up, so that the lineage does
	// not grow while their store is unreachable. Further attempts have written nothing there.
	maxFailed = 32
)

// Due decides about the schedule of l, whose newest job runs with the policy p. If the first result
// is not nil, the caller persists it and calls Due again. Otherwise the second result is the time of
// the next savepoint, which may have passed. It is zero if the schedule waits for l to change.
func Due(now time.Time, l *metapb.Lineage, p Policy) (changed *metapb.Lineage, at time.Time) {
	s, ms := l.Schedule, now.UnixMilli()
	switch {
	case p.Interval == 0 && s != nil && len(s.Savepoints) == 0 && InProgress(l) == nil:
		changed = proto.CloneOf(l)
		changed.Schedule = nil
	case p.Interval == 0:
	case s == nil:
		began := min(p.Submitted.UnixMilli(), ms)
		changed = proto.CloneOf(l)
		changed.Schedule = &metapb.Schedule{BeganAtMs: began, LastAtMs: began}
	case max(s.LastAtMs, s.FailedAtMs) > ms: // the clock of an earlier leader was ahead
		changed = proto.CloneOf(l)
		changed.Schedule.LastAtMs, changed.Schedule.FailedAtMs = min(s.LastAtMs, ms), min(s.FailedAtMs, ms)
	case Pending(l) == nil && InProgress(l) == nil:
		// During an upgrade a savepoint would delay the stop of the old job, or end the trial of the
		// new one, which can't be rolled back once it has a checkpoint.
		at = next(s, p)
	}
	return changed, at
}

// next returns when the next savepoint is due. Missed savepoints are not made up for.
func next(s *metapb.Schedule, p Policy) time.Time {
	at := time.UnixMilli(s.LastAtMs).Add(p.Interval)
	// A job that was submitted since the failure does not pause: its settings may have mended it.
	if s.Failures > 0 && s.FailedAtMs >= p.Submitted.UnixMilli() {
		pause := min(firstRetry<<min(s.Failures-1, 20), p.Interval)
		if retry := time.UnixMilli(s.FailedAtMs).Add(pause); retry.After(at) {
			return retry
		}
	}
	return at
}

// Scheduled returns a copy of l with a pending savepoint of its newest job.
func Scheduled(l *metapb.Lineage, trigger, path string) *metapb.Lineage {
	l = proto.CloneOf(l)
	l.Schedule.Savepoints = append(l.Schedule.Savepoints, &metapb.ScheduledSavepoint{
		State: metapb.ScheduledSavepoint_STATE_PENDING, Path: path, JobId: l.JobId, TriggerId: trigger,
	})
	return l
}

// Pending returns the savepoint of l whose outcome is not recorded yet, or nil.
func Pending(l *metapb.Lineage) *metapb.ScheduledSavepoint {
	for _, e := range l.GetSchedule().GetSavepoints() {
		if e.State == metapb.ScheduledSavepoint_STATE_PENDING {
			return e
		}
	}
	return nil
}

// NextForPending returns what to do about the pending savepoint e of the job s, which is nil if the
// job is unknown. request is the operation to request, if any. If over is true, the caller persists
// the result of WithOutcome.
func NextForPending(e *metapb.ScheduledSavepoint, s *ha.JobState) (request *metapb.Operation, over bool) {
	if s == nil {
		return nil, true
	}
	if o := findOperation(s, e.TriggerId); o != nil {
		return nil, o.State != metapb.Operation_STATE_IN_PROGRESS || s.Result.GetCleaned()
	}
	if s.Result != nil {
		return nil, true
	}
	return &metapb.Operation{
		Kind: metapb.Operation_KIND_SAVEPOINT, TriggerId: e.TriggerId, Target: e.Path, By: "the schedule",
		Type: metapb.SnapshotType_SNAPSHOT_TYPE_CANONICAL, Scheduled: true,
	}, false
}

// WithOutcome returns a copy of l with the outcome of its pending savepoint. job is as for
// NextForPending, and keep is that job's retention. The retention takes effect only with a new
// savepoint, so a job that fails or is rolled back deletes nothing.
func WithOutcome(now time.Time, l *metapb.Lineage, job *ha.JobState, keep int) *metapb.Lineage {
	l = proto.CloneOf(l)
	s, e := l.Schedule, Pending(l)
	var o *metapb.Operation
	if job != nil {
		o = findOperation(job, e.TriggerId)
	}
	e.CheckpointId = o.GetCheckpointId()
	if o.GetState() == metapb.Operation_STATE_COMPLETED {
		e.State, e.SnapshotId, e.TakenAtMs = metapb.ScheduledSavepoint_STATE_KEPT, o.SnapshotId, o.TakenAtMs
		s.LastAtMs, s.Keep = max(o.TakenAtMs, o.RequestedAtMs), uint32(keep)
		s.Failures, s.FailedAtMs, s.Failure = 0, 0, ""
		return l
	}
	if job != nil && job.Result == nil { // the end of the job is no fault of the savepoint
		s.Failures, s.FailedAtMs, s.Failure = s.Failures+1, now.UnixMilli(), o.GetFailure()
	}
	e.State = metapb.ScheduledSavepoint_STATE_FAILED
	unwritten := job != nil && (o == nil || o.State == metapb.Operation_STATE_FAILED && o.CheckpointId == 0)
	if unwritten || count(s, e.State) > maxFailed {
		s.Savepoints = slices.DeleteFunc(s.Savepoints, func(x *metapb.ScheduledSavepoint) bool { return x == e })
	}
	return l
}

// Collected returns a copy of l in which the savepoints at the paths in expire are expired, and those
// in unlist are no longer listed. It returns nil if that changes nothing.
func Collected(l *metapb.Lineage, expire, unlist []string) *metapb.Lineage {
	if !slices.ContainsFunc(l.GetSchedule().GetSavepoints(), func(e *metapb.ScheduledSavepoint) bool {
		return e.State == metapb.ScheduledSavepoint_STATE_KEPT && slices.Contains(expire, e.Path) ||
			slices.Contains(unlist, e.Path)
	}) {
		return nil
	}
	l = proto.CloneOf(l)
	l.Schedule.Savepoints = slices.DeleteFunc(l.Schedule.Savepoints, func(e *metapb.ScheduledSavepoint) bool {
		return slices.Contains(unlist, e.Path)
	})
	for _, e := range l.Schedule.Savepoints {
		if slices.Contains(expire, e.Path) {
			e.State = metapb.ScheduledSavepoint_STATE_EXPIRED
		}
	}
	return l
}

// Collected applies the function Collected to the first lineage that it changes, or returns nil.
func (t Table) Collected(expire, unlist []string) *metapb.Lineage {
	for _, id := range slices.Sorted(maps.Keys(t)) {
		if l := Collected(t[id], expire, unlist); l != nil {
			return l
		}
	}
	return nil
}

func count(s *metapb.Schedule, state metapb.ScheduledSavepoint_State) (n int) {
	for _, e := range s.GetSavepoints() {
		if e.State == state {
			n++
		}
	}
	return n
}

// scheduleKeeps reports whether the schedule of l needs a job to stay in the HA store. The job of a
// pending savepoint has its outcome. The newest job keeps the lineage alive, and with it the list of
// savepoints that are still to be deleted.
func scheduleKeeps(l *metapb.Lineage, job string) bool {
	s := l.GetSchedule()
	kept := count(s, metapb.ScheduledSavepoint_STATE_KEPT)
	return s != nil && (Pending(l).GetJobId() == job || l.JobId == job && len(s.Savepoints) > min(kept, int(s.Keep)))
}

// Schedules returns the schedules of all lineages, in the order of their ids.
func (t Table) Schedules() (all []*metapb.Schedule) {
	for _, id := range slices.Sorted(maps.Keys(t)) {
		if s := t[id].Schedule; s != nil {
			all = append(all, s)
		}
	}
	return all
}

// ViewOfSchedule returns the schedule of l as the REST API shows it, or nil if p has none.
func ViewOfSchedule(l *metapb.Lineage, p Policy) *api.SavepointSchedule {
	s := l.Schedule
	if p.Interval == 0 {
		return nil
	}
	if s == nil {
		s = &metapb.Schedule{BeganAtMs: p.Submitted.UnixMilli(), LastAtMs: p.Submitted.UnixMilli()}
	}
	v := &api.SavepointSchedule{
		IntervalMS: p.Interval.Milliseconds(), Retention: p.Keep, Folder: p.Folder,
		Since: time.UnixMilli(s.BeganAtMs).UTC(), Failure: s.Failure,
	}
	for _, e := range s.Savepoints {
		if e.State == metapb.ScheduledSavepoint_STATE_KEPT {
			v.Kept, v.Newest, v.NewestAt = v.Kept+1, e.Path, new(time.UnixMilli(e.TakenAtMs).UTC())
		}
	}
	if Pending(l) == nil {
		v.NextAt = new(next(s, p).UTC())
	}
	return v
}
