package lineage

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/proto/metapb"
)

// Move describes a storage folder that was copied or moved. The cluster at its earlier location may
// still run, so nothing outside the folder may be changed on behalf of its jobs, and their sinks must
// not publish (I56).
type Move struct {
	From []string // the paths that the folder has had
	To   string
}

// heldText is the cause with which a move ends jobs, operations and upgrades.
const heldText = "the cluster's storage folder was copied or moved to another location"

// Apply changes the HA metadata for the new location. Paths below the folder are rewritten. Jobs end
// without a clean-up and are held, and so end their operations and upgrades. Snapshots outside the
// folder are no longer owned. Apply may be repeated on metadata that it has changed in part.
func (v Move) Apply(now time.Time, m *ha.Metadata) {
	upgraded := map[string]bool{}
	for _, l := range m.Lineages {
		v.rewrite(l)
		v.disown(l.Schedule)
		if u := InProgress(l); u != nil {
			// A standby takes over before its lineage records that, and may have published since.
			if i := slices.IndexFunc(m.Jobs, func(s *ha.JobState) bool { return s.Record.JobId == u.NewJob }); i >= 0 &&
				m.Jobs[i].Record.Standby && m.Jobs[i].Record.RestoreFrom != "" {
				joined := Joined(l, m.Jobs[i].Record)
				proto.Reset(l)
				proto.Merge(l, joined)
				u = InProgress(l)
			}
			upgraded[l.JobId] = true
			u.Phase, u.Record, u.Code, u.Failure = metapb.Upgrade_PHASE_FAILED, nil, "JOB_HELD", heldText
		}
	}
	for _, s := range m.Jobs {
		v.rewrite(s.Record, s.Incarnation, s.Statistics)
		for _, p := range s.Pointers {
			v.rewrite(p)
		}
		v.endOperations(now, s.Operations, s.Pointers)
		if r := s.Record; r.RestoreMode == metapb.RestoreMode_RESTORE_MODE_CLAIM && !v.inside(r.RestoreFrom) {
			r.RestoreMode = metapb.RestoreMode_RESTORE_MODE_NO_CLAIM
		}
		if s.Result == nil {
			s.Result = &metapb.JobResult{
				State: api.StateCanceled, EndedAtMs: now.UnixMilli(), DurationMs: now.UnixMilli() - s.Record.SubmittedAtMs,
				Restarts: s.Incarnation.GetRestarts(), Following: s.Following(), Retain: !s.Following(),
				Held: !s.Following() && s.Intent == nil,
			}
		}
		s.Result.Cleaned, s.Result.Held = true, s.Result.Held || upgraded[s.Record.JobId]
	}
	for _, e := range m.Retentions {
		if v.rewrite(e); e.Claim == metapb.Retention_CLAIM_RELEASED && !v.inside(e.Snapshot) {
			e.Claim = metapb.Retention_CLAIM_DELETED
		}
	}
	v.endOperations(now, m.Disposals, nil)
	for _, k := range m.Skips {
		k.Folder = v.path(k.Folder)
	}
}

// disown unlists the scheduled savepoints outside the folder, which the original may still list. The
// next savepoint is then due immediately. s may be nil.
func (v Move) disown(s *metapb.Schedule) {
	outside := func(e *metapb.ScheduledSavepoint) bool { return !v.inside(e.Path) }
	if slices.ContainsFunc(s.GetSavepoints(), outside) {
		s.Savepoints, s.LastAtMs = slices.DeleteFunc(s.Savepoints, outside), 0
	}
}

// endOperations fails the operations in progress. Each records the checkpoint that it has pinned, as it
// does when it ends in any other way. Only that tells a stopped job from one whose input has ended.
func (v Move) endOperations(now time.Time, all []*metapb.Operation, pointers []*metapb.CheckpointPointer) {
	for _, o := range all {
		if v.rewrite(o); o.State != metapb.Operation_STATE_IN_PROGRESS {
			continue
		}
		o.State, o.Code, o.Failure, o.EndedAtMs = metapb.Operation_STATE_FAILED, "JOB_HELD", heldText, now.UnixMilli()
		for _, p := range pointers {
			if slices.Contains(p.Pins, o.TriggerId) {
				o.CheckpointId = p.CheckpointId
			}
		}
	}
}

func (v Move) inside(path string) bool {
	_, ok := ha.Below(path, v.To)
	return ok
}

// path returns where a path is now. One folder may contain the other, so the nearest one decides.
func (v Move) path(path string) string {
	moved, nearest := path, len(path)+1
	for _, folder := range append(slices.Clone(v.From), v.To) {
		if rest, ok := ha.Below(path, folder); ok && len(rest) <= nearest {
			moved, nearest = v.To+rest, len(rest)
		}
	}
	return moved
}

// rewrite applies path to all strings in the messages. It skips plans, whose hash must not change.
func (v Move) rewrite(messages ...proto.Message) {
	for _, m := range messages {
		if _, isPlan := m.(*metapb.Plan); isPlan {
			continue
		}
		m.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, value protoreflect.Value) bool {
			switch {
			case f.IsMap():
			case f.IsList():
				for i, list := 0, value.List(); i < list.Len(); i++ {
					list.Set(i, v.rewritten(f, list.Get(i)))
				}
			default:
				m.ProtoReflect().Set(f, v.rewritten(f, value))
			}
			return true
		})
	}
}

func (v Move) rewritten(f protoreflect.FieldDescriptor, value protoreflect.Value) protoreflect.Value {
	switch f.Kind() {
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(v.path(value.String()))
	case protoreflect.MessageKind:
		v.rewrite(value.Message().Interface())
	}
	return value
}

// Held reports whether a move has ended the job s, and no job continues it yet.
func (t Table) Held(s *ha.JobState) bool {
	return s.Result.GetHeld() && t.Of(s.Record.JobId).GetJobId() == s.Record.JobId
}

// HeldLineages returns the value of retention.Cluster.HeldLineages, given the cluster's jobs.
func (t Table) HeldLineages(jobs []retention.Job) map[string]bool {
	ids := map[string]bool{}
	for _, j := range jobs {
		if !t.Held(j.JobState) {
			continue
		}
		l := t.Of(j.Record.JobId)
		for _, id := range l.Jobs {
			ids[id] = true
		}
		for _, p := range l.Published { // it includes jobs that have left the job history
			ids[p.JobId] = true
		}
	}
	return ids
}

func heldError(id string) error {
	return HeldError(id, advice.ReleaseHeld(id), advice.ReleaseAllHeld())
}

// HeldError refuses to replace the held job id. The hints release it.
func HeldError(id string, hints ...advice.Hint) error {
	return api.NewError(api.ErrConflict, "JOB_HELD",
		fmt.Sprintf("job %s is held, because %s: the original may still publish the same results", id, heldText),
		advice.Lines(hints...)...)
}
