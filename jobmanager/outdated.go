package jobmanager

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// A job whose program is too old for the cluster is outdated. Its JobMaster ends it and keeps
// its checkpoint (jobcore/outdated.go). The job then stays in the job history until another job
// continues it or the user cancels it. No request can start such a program, but a stored upgrade or
// a rollback may accept a job with one, which then ends in the same way.

// outdated reports whether the program with this plan, which may be nil, is too old for the cluster.
func (m *JobManager) outdated(plan *metapb.Plan) bool {
	return errors.Is(weirpb.Serves(m.cfg.Version, plan.GetWeirVersion()), weirpb.ErrTooOld)
}

// withRebuild returns err. If that has refused to start the job last again because its program is too
// old, the hint gives the job another program. chosen is as in lineage.Request.
func withRebuild(err error, last *ha.JobState, chosen bool) error {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || e.Code != submission.ProgramTooOld {
		return err
	}
	hint := advice.ContinueRebuilt(string(last.ID), last.Result.GetHeld())
	if chosen {
		hint = advice.WithRebuilt()
	}
	return api.NewError(api.ErrIncompatible, e.Code, e.Error(), hint.String())
}

// giveUpOutdated makes the outdated job s an ordinary cancelled one, which expires. Its checkpoint stays.
func (m *JobManager) giveUpOutdated(ctx context.Context, s *ha.JobState) error {
	d := m.leader()
	if d == nil {
		return ErrNotLeader
	}
	cancelled := *s
	cancelled.Result = proto.CloneOf(s.Result)
	cancelled.Result.Outdated = false
	if err := ha.UntilKnown(ctx, func() error { return d.jobs.UpdateResult(ctx, s.ID, cancelled.Result) }); err != nil {
		return err
	}
	_, err := askLeader(context.WithoutCancel(ctx), d, func(d *Dispatcher, respond func(done, error)) {
		if e := d.jobTable.get(s.ID); e.phase == jobEnded {
			d.jobTable.set(s.ID, &jobEntry{phase: jobEnded, state: &cancelled, view: e.view})
		}
		respond(done{}, nil)
	})
	return err
}
