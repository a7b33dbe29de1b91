package jobmanager

import (
	"context"
	"errors"
	"fmt"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/job"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
)

// A job may be started from a snapshot, also from a checkpoint of another job that goes on. The dispatcher knows which job needs which snapshot; the
// JobMaster of the other job keeps the checkpoint (jobmaster/pin.go).

// startFrom has the snapshot that a submission names kept for the job, before that is
// accepted.
func (m *JobManager) startFrom(ctx context.Context, d *Dispatcher, r api.Restore, rec *metapb.JobRecord, g *job.Graph) (warnings []string, _ error) {
	src, warnings, err := m.submissions.Restore(ctx, r, rec, g)
	if err != nil || src == nil {
		return nil, err
	}
	if other := d.users.StartedFrom(src.Path, job.ID(rec.JobId)); other != "" {
		_, _ = m.afterItsEnd(ctx, other) // one that has ended needs the snapshot until it is cleaned up; of one that runs Claim tells
	}
	claim, err := d.users.Claim(src, rec)
	if err == nil && claim.Owner != "" {
		if err = d.pin(ctx, claim.Owner, src.Path, job.ID(rec.JobId)); errors.Is(err, jobmaster.ErrNoCheckpoint) {
			err = submission.NotKept(src, claim.Owner, err)
		}
	}
	return append(warnings, claim.Warnings...), err
}

// unpin lets the snapshot at path go, if the job id no longer needs it or was never accepted.
func (d *Dispatcher) unpin(id job.ID, path string) {
	if path == "" || d.users.Needs(id, path) {
		return
	}
	for _, m := range d.masters {
		m.Unpin(id)
	}
}

// pin has the checkpoint at path, which is owner's, kept for the job by.
func (d *Dispatcher) pin(ctx context.Context, owner job.ID, path string, by job.ID) error {
	f, err := d.manager.find(ctx, owner)
	if err != nil {
		return err
	}
	if f.master == nil {
		return fmt.Errorf("%w: it has just ended", jobmaster.ErrNoCheckpoint)
	}
	return f.master.Pin(ctx, path, by)
}
