package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	kube "sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
)

// stopRetry is the least time between two tries to stop a job.
const stopRetry = 10 * time.Second

// stop is the last try to stop a job. The cluster completes it also if the operator ends.
type stop struct {
	weirJob   WeirJob // for events; only a name if it was deleted
	operation client.Operation
	began     time.Time
	failed    error // nil: in progress
}

// stop begins to stop a job with a savepoint.
func (r *reconciler) stop(ctx context.Context, name, id string) error {
	if last := r.stops[id]; last != nil && time.Since(last.began) < stopRetry {
		return nil
	}
	// The cache may be old. No job is stopped unless the API server itself says so.
	st := &stop{began: time.Now()}
	w := &st.weirJob
	err := r.uncached.Get(ctx, kube.ObjectKey{Namespace: r.namespace, Name: name}, w)
	if kube.IgnoreNotFound(err) != nil || err == nil && !w.Spec.Suspended && w.DeletionTimestamp == nil {
		return err
	}
	w.Namespace, w.Name, r.stops[id] = r.namespace, name, st
	if st.operation, err = r.weir.Stop(ctx, id, api.StopRequest{}); err != nil {
		r.failStop(id, err)
	}
	return nil
}

// lookAtStops reports the stops that have ended.
func (r *reconciler) lookAtStops(ctx context.Context) {
	for id, st := range r.stops {
		if st.failed != nil {
			continue
		}
		o, err := r.weir.Look(ctx, st.operation)
		if err != nil {
			if !errors.Is(err, api.ErrUnavailable) {
				r.failStop(id, err)
			}
			continue
		}
		if result, ended, err := o.Ended(); err != nil {
			r.failStop(id, err)
		} else if ended {
			r.report(&st.weirJob, reasonSuspended, fmt.Sprintf("job %s is stopped; its savepoint is %s", id, result.Location))
			delete(r.stops, id)
		}
	}
}

func (r *reconciler) failStop(id string, err error) {
	r.stops[id].failed = err
	r.report(&r.stops[id].weirJob, reasonStopFailed, stopFailure(id, err))
}
