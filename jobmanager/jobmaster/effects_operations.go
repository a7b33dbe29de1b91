package jobmaster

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

// applyOperationEffect executes an effect of the state machine in package operations.
func (m *Master) applyOperationEffect(f operations.Effect) {
	switch f := f.(type) {
	case operations.Respond:
		m.requests.Respond(f.Request, f.Problem)
	case operations.Copy:
		m.copySnapshot(f)
	case operations.AbortCopy:
		if c := m.savepointCopies[f.Trigger]; c != nil {
			if f.Discard {
				c.abort(errCopyWithdrawn)
			} else {
				c.abort(errCopyAborted)
			}
		}
	case operations.PersistEnd:
		rec := f.Operation
		if m.history.SavepointEnded(rec); rec.State == metapb.Operation_STATE_FAILED {
			m.log.Warn("operation failed", "kind", operations.Name(rec.Kind), "trigger", rec.TriggerId, "cause", rec.Failure)
		}
	}
}

// requestedBy returns a suffix for the text of an event that says who made the request. name is the
// name of the requester's token. If it is empty, so is the suffix.
func requestedBy(name string) string {
	if name == "" {
		return ""
	}
	return ", asked for by " + name
}

// copyProgress counts the bytes of a savepoint copy. The copying goroutine writes it and the loop
// reads it.
type copyProgress struct {
	done, all atomic.Uint64
	abort     context.CancelCauseFunc
}

var (
	errCopyAborted   = errors.New("the job has ended")
	errCopyWithdrawn = errors.New("the savepoint is withdrawn")
)

// copySnapshot writes an operation's savepoint in the background while the job continues.
func (m *Master) copySnapshot(f operations.Copy) {
	aborted, abort := context.WithCancelCause(context.Background())
	c := &copyProgress{abort: abort}
	m.savepointCopies[f.Trigger] = c
	m.loop.Go("copy savepoint", func(ctx context.Context) event {
		copying, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		defer context.AfterFunc(aborted, func() { cancel(context.Cause(aborted)) })()
		bytes, err := m.o.CopySnapshot(copying, f.From, f.To, f.Type, func(done, all uint64) {
			c.done.Store(done)
			c.all.Store(all)
		})
		if err != nil && context.Cause(aborted) == errCopyWithdrawn {
			if err := submission.DiscardCopy(ctx, f.To); err != nil {
				m.log.Warn("cannot delete a withdrawn savepoint", "path", f.To, "cause", err)
			}
		}
		e := operations.Copied{Trigger: f.Trigger, Bytes: bytes}
		if err == nil && f.Identify {
			e.ID, err = submission.SnapshotID(ctx, f.To)
		}
		return func(m *Master) {
			delete(m.savepointCopies, f.Trigger)
			if err != nil {
				e.Problem, e.Damaged = err.Error(), submission.IsSourceDamaged(err)
				e.Suspects = statebackend.SuspectsOf(err)
			}
			m.core.Send(e)
		}
	})
}

// progress returns the progress of an operation as the REST API shows it.
func (m *Master) progress(trigger string, v operations.View) api.OperationProgress {
	switch v.Phase {
	case operations.Copying:
		p := api.OperationProgress{Phase: api.PhaseCopy, Bytes: v.Bytes}
		if c := m.savepointCopies[trigger]; c != nil && c.all.Load() > 0 {
			p.Bytes, p.CopiedBytes = c.all.Load(), c.done.Load()
		}
		return p
	case operations.Preloading:
		return api.OperationProgress{Phase: api.PhaseFetch, Fetch: m.preloadView()}
	case operations.Finishing:
		return api.OperationProgress{Phase: api.PhaseStop}
	case operations.Deploying:
		return api.OperationProgress{Phase: api.PhaseDeploy}
	}
	p := api.OperationProgress{Phase: api.PhaseCheckpoint}
	attempt, next := m.coord.Attempts(trigger)
	p.Attempt = attempt
	if next = next.UTC(); !next.IsZero() {
		p.NextAttemptAt = &next
	}
	if n, of, ok := m.coord.Progress(trigger); ok {
		p.Acked, p.Subtasks = n, of
	}
	p.Wait = m.operationWait(v, p)
	return p
}
