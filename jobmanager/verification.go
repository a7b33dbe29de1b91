package jobmanager

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

// maxFileProblems limits how many problems of a damaged snapshot are persisted.
const maxFileProblems = 100

// verifyProgress counts the bytes of a running verification. The verifying goroutine writes it and
// the loop reads it.
type verifyProgress struct{ done, all atomic.Uint64 }

// ReadFailed implements rest.Cluster.
func (a API) ReadFailed(err error) {
	if d := a.m.leader(); d != nil {
		d.readFailed(err)
	}
}

// readFailed shares the suspects in the error of a reader of snapshots. It runs outside the loop.
func (d *Dispatcher) readFailed(err error) {
	if e, ok := errors.AsType[*api.Error](err); ok {
		err = errors.Join(err, e.Cause)
	}
	if s := statebackend.SuspectsOf(err); s != nil {
		d.shareSuspects(s)
	}
}

// shareSuspects passes s to all jobs, because a file may be listed by the checkpoints of other jobs
// than the one that has written it. It runs outside the loop.
func (d *Dispatcher) shareSuspects(s *metapb.Suspects) {
	d.post(func(d *Dispatcher) {
		for _, m := range d.jobTable.masters() {
			m.ReadFailed(s)
		}
	})
}

// verify reads and checks all files of a snapshot in the background. Verifications run one at a
// time, to leave the store's bandwidth to the jobs.
func (d *Dispatcher) verify(f operations.Verify) {
	v := &verifyProgress{}
	d.verifications[f.Trigger] = v
	d.loop.Go("verify snapshot", func(ctx context.Context) event {
		select {
		case d.verifySlot <- done{}:
			defer func() { <-d.verifySlot }()
		case <-ctx.Done(): // the next leader restarts the verification
		}
		e := operations.Verified{Trigger: f.Trigger}
		found, err := submission.VerifySnapshot(ctx, f.Path, func(done, all uint64) {
			v.done.Store(done)
			v.all.Store(all)
		})
		if err != nil {
			e.Failure = toFailure(err)
			d.readFailed(err)
		} else {
			e.Location, e.Bytes, e.Result = found.Location, uint64(found.Bytes), submission.VerificationResult(found,
				maxFileProblems)
		}
		var problems []error
		for _, p := range found.Problems {
			problems = append(problems, p)
		}
		d.readFailed(errors.Join(problems...))
		return func(d *Dispatcher) {
			delete(d.verifications, f.Trigger)
			d.stepOperations(e)
		}
	})
}
