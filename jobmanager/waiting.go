package jobmanager

import (
	"context"
	"errors"
	"fmt"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/internal/statecheck"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// A snapshot may hold results that only a later checkpoint publishes. A job that does not restore
// their sink may not replace the job that has them, unless the user accepts the loss.

// checkWaiting checks the start of the job next from src. It refuses if the job of src has ended
// without publishing results that next drops. If that job runs, or is not known here, it may publish
// them itself, so there is only a warning.
func (d *Dispatcher) checkWaiting(
	ctx context.Context, src *submission.SnapshotSource, next *metapb.JobRecord, plan *metapb.Plan,
) (warnings []string, _ error) {
	m := src.Metadata
	uids := statecheck.Unpublished(m, plan)
	if len(uids) == 0 {
		return nil, nil
	}
	old, err := d.status(ctx, job.ID(m.JobId))
	if errors.Is(err, ErrNoJob) || err == nil && old.Result == nil {
		return []string{fmt.Sprintf("results of sink %q are waiting in the snapshot and are dropped: "+
			"they are lost unless job %s publishes them", uids[0], m.JobId)}, nil
	}
	if err != nil {
		return nil, err
	}
	if old.Result.State == api.StateFinished && d.stopPublishes(old.JobState) {
		return nil, nil
	}
	return giveUp(m.JobId, uids, next)
}

// checkReplaced checks that the job next of the upgrade u can replace old, if the newest snapshot of
// old is its last one.
func (d *Dispatcher) checkReplaced(
	ctx context.Context, u *metapb.Upgrade, old *ha.JobState, next *metapb.JobRecord,
) (warnings []string, _ error) {
	from, err := lineage.LastState(old)
	if err != nil || from.Path == "" || !u.WithoutState && !next.AllowNonRestored {
		return nil, nil
	}
	src, err := submission.ReadSnapshot(ctx, from.Path, next.UidMap)
	if err != nil && submission.SnapshotError(err).Code == "SNAPSHOT_UNREADABLE" && !acceptsLoss(next) {
		return nil, submission.SnapshotError(err)
	} else if err != nil {
		return nil, nil // a stateless upgrade is the way out of a lost or damaged snapshot
	}
	var plan *metapb.Plan
	if !u.WithoutState {
		if plan, err = d.manager.submissions.LoadPlan(next); err != nil {
			return nil, err
		}
	}
	return giveUp(u.OldJob, statecheck.Unpublished(src.Metadata, plan), next)
}

// stopPublishes reports whether the program of a job publishes waiting results when it is stopped.
func (d *Dispatcher) stopPublishes(s *ha.JobState) bool {
	plan, err := d.manager.submissions.LoadPlan(s.Record)
	version := weirpb.MinorOf(plan.GetWeirVersion())
	return err == nil && (version == 0 || version >= weirpb.MinorOf("0.3"))
}

func acceptsLoss(rec *metapb.JobRecord) bool {
	settings, err := submission.SettingsOfRecord(rec)
	return err == nil && settings.Setting(config.AcceptLoss.Key) == "true"
}

// giveUp refuses to drop the waiting results of the sinks uids of the job old, unless next accepts it.
func giveUp(old string, uids []string, next *metapb.JobRecord) (warnings []string, _ error) {
	for _, uid := range uids {
		what := fmt.Sprintf("job %s has results that sink %q has not published yet", old, uid)
		if !acceptsLoss(next) {
			return nil, api.NewError(api.ErrConflict, "RESULTS_WAITING", what+", and the new job would not restore them",
				"keep the sink and its state for one upgrade; the next one publishes them:  weir upgrade "+old+" PROGRAM --mode last-state",
				"or give them up:  -D "+config.AcceptLoss.Key+"=true")
		}
		warnings = append(warnings, what+"; they are given up")
	}
	return warnings, nil
}
