package jobmanager

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/diagnosis"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
)

// ErrNoJob is returned for an unknown job id.
var ErrNoJob = errors.New("no such job")

// ErrUnreadable is returned for a persisted job that this version of Weir can't run.
var ErrUnreadable = errors.New("the job exists, but this version of weir cannot run it")

// ErrNotYet is returned for a persisted job that the leader can't take over yet because a store is
// unavailable.
var ErrNotYet = errors.New("the job can't be taken over yet; the JobManager tries again")

// jobLookup is the result of findJob. For a job with a JobMaster, the field master is set. For an
// ended job, ended and view are set.
type jobLookup struct {
	master *jobmaster.Master // set while the job has a JobMaster
	ended  *ha.JobState      // HA metadata of an ended job
	view   *api.Job          // REST view of an ended job
	skips  *jobmaster.Skips  // of the job's lineage
}

// accepted returns the job's metadata as it was when the job was accepted.
func (f jobLookup) accepted() *metapb.JobRecord {
	if f.master != nil {
		return f.master.Accepted()
	}
	return f.ended.Record
}

// findJob looks up a running or ended job in the dispatcher.
func (m *JobManager) findJob(ctx context.Context, id job.ID) (jobLookup, error) {
	return ask(ctx, m, func(d *Dispatcher, respond func(jobLookup, error)) {
		e := d.jobTable.get(id)
		f := jobLookup{master: e.master, skips: d.skipsOf(id)}
		var err error
		switch e.phase {
		case jobBroken:
			err = brokenJobError(id, e.cause)
		case jobEnded:
			f.ended, f.view = e.state, d.endedView(e)
		case jobUnknown, jobForgetting:
			err = fmt.Errorf("%w: %s", ErrNoJob, id)
		}
		respond(f, err)
	})
}

// brokenJobError returns the error that clients get for a broken job.
func brokenJobError(id job.ID, cause error) error {
	if errors.Is(cause, jobmaster.ErrStore) {
		return fmt.Errorf("%w: %s: %w", ErrNotYet, id, cause)
	}
	return fmt.Errorf("%w: %s: %w", ErrUnreadable, id, cause)
}

// Cancel persists the request to cancel a job and returns without waiting for the job to end. It
// returns ErrEnded if the job has already finished or failed. An outdated job no longer waits for a
// rebuilt program.
func (m *JobManager) Cancel(ctx context.Context, id job.ID) error {
	f, err := tellMaster(ctx, m, id, func(master *jobmaster.Master) error {
		if master.Outdated() {
			return jobmaster.ErrStopped // it is ending by itself
		}
		return master.Cancel(ctx, false)
	})
	if f.ended != nil && f.ended.Result.Outdated {
		return m.giveUpOutdated(ctx, f.ended)
	}
	if f.ended != nil && f.ended.Result.State != "CANCELED" {
		return fmt.Errorf("%w: job %s is %s", ErrEnded, id, f.ended.Result.State)
	}
	return err
}

// ErrEnded is returned when the job has already ended. ErrRunning is returned when the requested
// operation conflicts with one that is in progress.
var (
	ErrEnded   = operations.ErrEnded
	ErrRunning = operations.ErrRunning
)

// cleanUpWait limits how long a request waits for the files of an ended job to be deleted. If the
// checkpoint store is unavailable, the JobMaster keeps retrying in the background.
const cleanUpWait = 5 * time.Second

// Wait waits until a job has ended and returns its result.
func (m *JobManager) Wait(ctx context.Context, id job.ID) (*metapb.JobResult, error) {
	for {
		f, err := m.findJob(ctx, id)
		if err != nil {
			return nil, err
		}
		if f.ended != nil {
			return f.ended.Result, nil
		}
		select {
		case <-f.master.HasResult():
			wctx, cancel := context.WithTimeout(ctx, cleanUpWait)
			late := awaitMaster(wctx, f.master) != nil
			cancel()
			if late {
				return f.master.Result(), nil
			}
		case <-f.master.Done():
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// awaitMaster waits until a JobMaster has exited. After that, either the dispatcher lists the job
// as ended, or the leadership is over.
func awaitMaster(ctx context.Context, m *jobmaster.Master) error {
	select {
	case <-m.Done():
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// askMaster passes the JobMaster of a job to the function question and returns that function's
// result. If the job has ended, possibly during the call, the first result is zero and the second
// holds the job's final state.
func askMaster[T any](
	ctx context.Context, m *JobManager, id job.ID, question func(*jobmaster.Master) (T, error),
) (response T, ended jobLookup, err error) {
	for {
		f, err := m.findJob(ctx, id)
		if err != nil || f.master == nil {
			return response, f, err
		}
		if response, err = question(f.master); !errors.Is(err, jobmaster.ErrStopped) {
			return response, jobLookup{}, err
		}
		if err := awaitMaster(ctx, f.master); err != nil {
			return response, jobLookup{}, err
		}
	}
}

// tellMaster is askMaster for a request that has no result.
func tellMaster(ctx context.Context, m *JobManager, id job.ID, request func(*jobmaster.Master) error) (ended jobLookup, err error) {
	_, ended, err = askMaster(ctx, m, id, func(master *jobmaster.Master) (struct{}, error) { return struct{}{}, request(master) })
	return ended, err
}

// SlotsNeeded returns the number of slots that a job would request.
var SlotsNeeded = submission.SlotsNeeded

// randomHex returns n random bytes in hexadecimal.
func randomHex(n int) string {
	b := make([]byte, n)
	rand.Read(b)
	return hex.EncodeToString(b)
}

// endedView returns the REST view of an ended job. It uses the JobMaster's last view if the job
// ended under this leader, and builds one from the HA metadata otherwise.
func (d *Dispatcher) endedView(e *jobEntry) *api.Job {
	s, v, skips := e.state, e.view, d.skipsOf(e.state.ID)
	if v == nil {
		v = history.Ended(s, time.Now())
	}
	v = new(*v) // other requests share e.view
	v.Poison, v.Skipped = nil, skips.Count()
	v.Held = d.lineages.table.Held(s)
	p := skips.Named(s)
	if e.plan == nil && (p != nil || v.Held) {
		e.plan = d.planOf(s.Record)
	}
	if p != nil {
		v.Poison = diagnosis.Advised(v.ID, e.plan, p, false)
	}
	v.Outdated = s.Result.Outdated && d.lineages.table.Outdated(s, d.jobTable.records()) || v.Held && d.manager.outdated(e.plan)
	if v.Poison != nil && (v.Held || v.Outdated || d.lineages.table.Of(v.ID).GetJobId() != v.ID) {
		v.Poison.Advice = nil // no command continues this job
	}
	return v
}

// awaitCleanUp returns the HA metadata of an ended job. If the job has just ended, it waits up to
// cleanUpWait for the clean-up. It fails if the job is still running.
func (m *JobManager) awaitCleanUp(ctx context.Context, id job.ID) (*ha.JobState, error) {
	limited, cancel := context.WithTimeout(ctx, cleanUpWait)
	defer cancel()
	for {
		f, err := m.findJob(ctx, id)
		if err != nil || f.ended != nil {
			return f.ended, err
		}
		select {
		case <-f.master.HasResult():
		case <-f.master.Done():
		default:
			if f.master.Outdated() { // it is about to end
				break
			}
			return nil, api.NewError(api.ErrConflict, "JOB_RUNS",
				fmt.Sprintf("job %s has not ended, so it can't be started again", id),
				advice.StopFirst(string(id), f.master.Settings().SavepointDir).String())
		}
		if err := awaitMaster(limited, f.master); err != nil {
			return nil, cmp.Or(context.Cause(ctx), cleanUpPendingError(ctx, f.master))
		}
	}
}

// cleanUpPendingError returns the error for a job whose clean-up did not finish in time.
func cleanUpPendingError(ctx context.Context, m *jobmaster.Master) error {
	hints := []string{"try again in a moment"}
	if s, err := m.Status(ctx); err == nil { // an error means that the clean-up has just finished
		for _, p := range s.Pointers {
			for _, by := range retention.PinnedBy(p) {
				hints = append(hints,
					fmt.Sprintf("job %s needs %s: wait for that job's first checkpoint, "+
						"or delete the checkpoints that it has retained", by, p.Path))
			}
		}
	}
	return api.NewError(api.ErrUnavailable, "JOB_ENDING", fmt.Sprintf("the files of job %s are still being cleaned up",
		m.ID()), hints...)
}

// pinLatestState returns the HA metadata from which a job could be continued. For an ended job,
// that is its final metadata. For a running job, it is the metadata that the job would leave if it
// failed now, and the job keeps its newest checkpoint until unpin is called.
func (d *Dispatcher) pinLatestState(ctx context.Context, id job.ID) (last *ha.JobState, unpin func(), err error) {
	by := job.ID(randomHex(16))
	if unpin, err = d.protect(ctx, by, ""); err != nil {
		return nil, nil, err
	}
	last, f, err := askMaster(ctx, d.manager, id, func(master *jobmaster.Master) (*ha.JobState, error) {
		s, err := master.PinNewest(ctx, by)
		if errors.Is(err, jobcore.ErrNoCheckpoint) {
			select {
			case <-master.HasResult():
				return nil, jobmaster.ErrStopped // the job has ended; use its final metadata
			default:
			}
		}
		return s, err
	})
	if errors.Is(err, jobcore.ErrNoCheckpoint) {
		err = api.NewError(api.ErrUnavailable, "JOB_BUSY",
			fmt.Sprintf("the newest checkpoint of job %s can't be read now: %v", id, err), "try again in a moment")
	}
	if err != nil {
		unpin()
		return nil, nil, err
	}
	return cmp.Or(last, f.ended), unpin, nil
}
