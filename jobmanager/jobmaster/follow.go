package jobmaster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/loop"
	"github.com/weirstream/weir/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// This file connects the two JobMasters of a blue/green upgrade; coordinator/follow.go has the protocol. The new job
// asks the old one for its next checkpoint, again and again. The old one has nothing on record about the new one.

// Target is a checkpoint that a following job is to reach.
type Target struct {
	Path string
	Last bool // the old job has stopped with it for the following one, and has committed it
}

// ErrNotStopped says that a job has ended, but not by a stop for the job that follows it.
var ErrNotStopped = errors.New("it has ended, and was not stopped for this upgrade")

// LastTarget returns the target for the job that follows one with this result and these operations. A job has one
// successful stop at most, so only one of several following jobs gets it.
func LastTarget(r *metapb.JobResult, all []*metapb.Operation, follower job.ID) (Target, error) {
	for _, o := range all {
		if r.State == api.StateFinished && o.Kind == metapb.Operation_KIND_STOP && !o.Drain && o.Location != "" &&
			strings.HasPrefix(o.TriggerId, api.UpgradeTrigger(string(follower))) {
			return Target{Path: o.Location, Last: true}, nil
		}
	}
	return Target{}, ErrNotStopped
}

// targetRequest is a call of NextTarget that waits.
type targetRequest struct {
	follower job.ID
	after    uint64
	answer   func(Target, error)
}

// NextTarget waits until the job has a newer checkpoint than after, or has ended.
func (m *Master) NextTarget(ctx context.Context, follower job.ID, after uint64) (Target, error) {
	return ask(ctx, m, ErrOver, func(m *Master, answer func(Target, error)) {
		m.followers = append(m.followers, targetRequest{follower, after, answer})
	})
}

// answerFollowers answers the calls of NextTarget that need not wait any longer.
func (m *Master) answerFollowers() {
	m.followers = slices.DeleteFunc(m.followers, func(r targetRequest) bool {
		switch p := m.coord.Newest(); {
		case m.takeover != takeoverOver:
			return false
		case m.state.Result != nil:
			t, err := LastTarget(m.state.Result, m.ops.Records(), r.follower)
			if err != nil && m.ops.Busy() { // the stop may still be copying its savepoint
				return false
			}
			r.answer(t, err)
		case p.GetCheckpointId() > r.after && !p.Terminal:
			r.answer(Target{Path: p.Path}, nil)
		default:
			return false
		}
		return true
	})
}

// following reports whether the job follows another one.
func (m *Master) following() bool {
	if m.takeover == takeoverReading {
		return m.state.Following()
	}
	_, so := m.coord.Following()
	return so
}

// targetRetry is the pause after a target could not be read. Mostly the old job has just replaced it with a newer one.
const targetRetry = 200 * time.Millisecond

// awaitTarget gets the old job's next checkpoint for the coordinator, until the last one. logged is the last error that
// was.
func (m *Master) awaitTarget(after uint64, logged string) {
	if m.ending != "" || !m.following() {
		return
	}
	old, uids := job.ID(m.record.Follows), m.record.UidMap
	m.loop.Go("await target", func(ctx context.Context) event {
		var s *submission.SnapshotSource
		t, err := m.o.NextTarget(ctx, old, m.id, after)
		if err == nil {
			s, err = submission.ReadSnapshot(ctx, t.Path, uids)
		}
		switch {
		case errors.Is(err, ErrNotStopped):
			return func(m *Master) {
				m.failed(execgraph.RegionFailed{Failure: execgraph.Failure{Time: m.loop.Now(), Cause: fmt.Sprintf("follow job %s: %v", old, err)}})
				m.forGraph(execgraph.CancelJob{})
			}
		case err != nil:
			if ctx.Err() == nil && err.Error() != logged {
				m.log.Warn("the newest checkpoint of the old job can't be read; trying again", "old", string(old), "cause", err)
			}
			loop.Pause(ctx, targetRetry)
			return func(m *Master) { m.awaitTarget(after, err.Error()) }
		}
		return func(m *Master) {
			m.forCoord(coordinator.Followed{Metadata: s.Metadata, Last: t.Last})
			if !t.Last {
				m.awaitTarget(s.Metadata.CheckpointId, "")
			}
		}
	})
}

// sendTarget tells all subtasks the target of a checkpoint.
func (m *Master) sendTarget(f coordinator.Follow) {
	if f.From == nil && m.source == nil {
		m.forGraph(execgraph.FailRegions{Reason: "no checkpoint of the job can be read"})
		return
	}
	if f.From == nil {
		f.From = m.source.Metadata
	}
	from, to := coordinator.Positions(f.From, m.plan), coordinator.Positions(f.Target.Metadata, m.plan)
	order, _ := m.destinations(f.To)
	for _, k := range order {
		m.toSubtasks(k.taskManager, &weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Follow{Follow: &weirpb.Follow{
			Incarnation: uint64(k.incarnation), CheckpointId: uint64(f.ID), From: from, To: to, Last: f.Target.Last,
		}}})
	}
}
