package jobmanager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/savepoint"
)

// keptDisposals is the number of ended disposals and verifications that stay in the HA store.
const keptDisposals = 100

// stepOperations passes e to the state machine of disposals and verifications, and applies the
// resulting effects.
func (d *Dispatcher) stepOperations(e operations.Event) {
	for _, f := range d.disposals.Step(time.Now(), e, nil) {
		d.applyOperationEffect(f)
	}
}

// applyOperationEffect applies one effect of a disposal or verification.
func (d *Dispatcher) applyOperationEffect(f operations.Effect) {
	switch f := f.(type) {
	case operations.Respond:
		d.requests.Respond(f.Request, f.Problem)
	case operations.Persist:
		d.loop.Go("persist disposal", func(ctx context.Context) event {
			err := ha.UntilKnown(ctx, func() error { return d.jobs.PutDisposal(ctx, f.Operation) })
			return operationResult(operations.Persisted{Trigger: f.Operation.TriggerId, Problem: err}, err)
		})
	case operations.Dispose:
		d.loop.Go("delete savepoint", func(ctx context.Context) event {
			e := operations.Disposed{Trigger: f.Trigger}
			if err := d.dispose(ctx, f.Path, f.Again); err != nil {
				var known *api.Error
				if !errors.As(apiError(err), &known) {
					known = submission.SnapshotError(err)
				}
				e.Failure = toFailure(known)
			}
			// If the leadership has ended, this result is dropped and the next leader resumes the
			// disposal.
			return operationResult(e, nil)
		})
	case operations.PersistEnd:
		d.log.Info(operations.Name(f.Operation.Kind)+" ended", "path", f.Operation.Target,
			"state", f.Operation.State.String(), "cause", f.Operation.Failure)
		d.loop.Go("persist the end of a disposal", func(ctx context.Context) event {
			err := ha.UntilKnown(ctx, func() error { return d.jobs.EndDisposal(ctx, f.Operation, f.Forget) })
			return operationResult(operations.EndPersisted{Trigger: f.Operation.TriggerId, Problem: err}, err)
		})
	case operations.Verify:
		d.verify(f)
	default:
		panic(fmt.Sprintf("weir: BUG: effect %T of a disposal", f))
	}
}

// operationResult returns an event that passes e to stepOperations. If e reports the outcome of an
// HA transaction, err is that transaction's error; a fenced transaction ends the leadership.
func operationResult(e operations.Event, err error) event {
	return func(d *Dispatcher) {
		if errors.Is(err, ha.ErrFenced) {
			d.leadershipLost()
		}
		d.stepOperations(e)
	}
}

// toFailure converts e to the form in which the failure of an operation is persisted.
func toFailure(e *api.Error) *operations.Failure {
	return &operations.Failure{Code: e.Code, Reason: e.Error(), Kind: e.Kind, Hints: e.Hints}
}

// dispose deletes the snapshot at path, unless a job or another snapshot still needs it. If again
// is true, an earlier leader may have deleted the snapshot already, so a missing snapshot is not an
// error.
func (d *Dispatcher) dispose(ctx context.Context, path string, again bool) error {
	path = submission.ResolveSnapshot(path)
	release, err := d.collector.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	// Afterwards, let the collector delete files in other folders that only this snapshot needed.
	defer d.post((*Dispatcher).collect)
	for {
		d.collector.files.Evict(path)
		users, err := d.snapshotUsers(ctx)
		if err != nil {
			return err
		}
		store := d.snapshotView(ctx)
		s := store.Read(path)
		// A user who has deleted a retained checkpoint by hand tells the cluster so by disposing of
		// it. The checkpoint is then missing here, and is only removed from the persisted list of
		// its job's checkpoints.
		if e := users.Disposed(store, path); e != nil &&
			(s.Status == retention.Missing || s.Status == retention.Deleting && again) {
			if err := d.putRetention(ctx, e); err != nil {
				return err
			}
			again = true
			continue
		}
		if s.Status == retention.Missing && again {
			return nil
		}
		if s.Status < retention.Intact {
			_, err := submission.ReadSnapshot(ctx, path, nil)
			return submission.SnapshotError(cmp.Or(err, errors.Join(store.Problems...), savepoint.ErrNotFound))
		}
		if owner, err := d.ownerOf(ctx, path, s); err != nil {
			return err
		} else if owner != retention.ThisCluster {
			return lineage.InUseError(fmt.Sprintf("%s belongs to another cluster, so it is not known whether a job needs it", path),
				"delete it through that cluster", advice.DeleteUnchecked(path).String())
		}
		roots := retention.Find(users.Cluster, store)
		if jobs := roots.NeededBy(path, s.Base == path); len(jobs) > 0 {
			return neededByError(users.Cluster, store, path, jobs)
		}
		deletion, ok := roots.Deletable(path, s)
		if !ok {
			why := cmp.Or(errors.Join(store.Problems...), errors.New("the HA metadata of a job can't be read"))
			return lineage.InUseError(fmt.Sprintf("it is not known whether a job needs %s: %v", path, why))
		}
		switch err := d.delete(ctx, store, deletion, users.version); {
		case errors.Is(err, errNewProtection):
		case err != nil:
			return submission.SnapshotError(fmt.Errorf("delete snapshot %s: %w", path, err))
		default:
			again = true
			// A scheduled savepoint that is being deleted must no longer count as a backup.
			if err := d.updateSchedules(ctx, nil, users.Listed(store, path)); err != nil {
				return err
			}
		}
	}
}

// neededByError returns the error for an attempt to delete a snapshot that jobs still need.
func neededByError(c retention.Cluster, store retention.Store, path string, jobs []string) error {
	if owner := c.Owner(store, path); slices.Contains(jobs, owner) {
		return lineage.InUseError(fmt.Sprintf("%s is a checkpoint of job %s, which has not ended", path, owner))
	}
	hint := advice.Describe(jobs[0]).For("wait until it does not need them any more").String()
	for _, e := range c.Entries {
		if e.JobId == jobs[0] && len(e.Checkpoints) > 0 {
			hint = "that job has ended; first delete the checkpoints that it has retained, even if they are missing: " +
				strings.Join(e.Checkpoints, " ")
		}
	}
	for _, h := range c.Protections {
		if h.Job == jobs[0] && h.Installed != "" {
			hint = advice.Uninstall(h.Installed, h.Job, advice.HasEnded).String()
		} else if h.Job == jobs[0] && h.Outdated {
			hint = advice.GiveUpOutdated(h.Job).String()
		}
	}
	return lineage.InUseError(fmt.Sprintf("job %s still needs files of %s", strings.Join(jobs, ", job "), path), hint)
}
