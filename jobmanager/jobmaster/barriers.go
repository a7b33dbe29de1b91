package jobmaster

import (
	"cmp"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

const (
	// operationWaitAfter is how long an operation must have waited for its checkpoint to be named.
	operationWaitAfter = 3 * time.Second
	// barrierSampleInterval is the time between two calls of sampleBarriers that have an effect.
	barrierSampleInterval = time.Second
)

// lastBarriers remembers where the barriers of operations were, for the pause between two attempts.
type lastBarriers struct {
	byTrigger map[string]*api.Barrier
	sampledAt time.Time
}

// sampleBarriers updates m.barriers, and drops the operations that no longer wait.
func (m *Master) sampleBarriers() {
	if m.loop.Now().Sub(m.barriers.sampledAt) < barrierSampleInterval {
		return
	}
	next := lastBarriers{map[string]*api.Barrier{}, m.loop.Now()}
	for _, v := range m.takingOperations() {
		trigger := v.Operation.TriggerId
		next.byTrigger[trigger] = cmp.Or(m.barrier(m.coord.CheckpointOf(trigger)), m.barriers.byTrigger[trigger])
	}
	m.barriers = next
}

// takingOperations returns the operations that wait for their checkpoint.
func (m *Master) takingOperations() (all []operations.View) {
	for _, o := range m.core.Operations.Operations() {
		if v, _ := m.core.Operations.Lookup(o.TriggerId); v.Phase == operations.Taking {
			all = append(all, v)
		}
	}
	return all
}

// barrier returns where the barrier of a checkpoint is, or nil if the checkpoint waits for no subtask.
func (m *Master) barrier(id stream.CheckpointID) *api.Barrier {
	return m.history.Barrier(m.loop.Now(), id, m.coord.Parts(id), m.graph, &m.recent)
}

// operationWait describes the wait of an operation whose progress is p, or returns nil. A verification
// stays in the phase Taking while it reads files, so it is left out.
func (m *Master) operationWait(v operations.View, p api.OperationProgress) *api.OperationWait {
	o, now := v.Operation, m.loop.Now()
	if v.Phase != operations.Taking || o.Verify || now.Sub(time.UnixMilli(o.RequestedAtMs)) < operationWaitAfter {
		return nil
	}
	if o.Kind == metapb.Operation_KIND_RESCALE && now.Sub(m.preloadedAt) < operationWaitAfter {
		return nil // it has been waiting for its state, not for its checkpoint
	}
	w := history.WaitingOperation{Job: m.id, Operation: o, Kind: operations.Name(o.Kind), Progress: p}
	if id := m.coord.CheckpointOf(o.TriggerId); id != 0 {
		w.Current = m.barrier(id)
	} else if w.Last = m.barriers.byTrigger[o.TriggerId]; w.Last == nil {
		oldest, _ := m.coord.Oldest()
		w.Ahead = m.barrier(oldest)
	}
	return w.View(now)
}

// operationWaits returns the waits of all operations, oldest first.
func (m *Master) operationWaits() (all []api.OperationWait) {
	for _, v := range m.takingOperations() {
		if w := m.progress(v.Operation.TriggerId, v).Wait; w != nil {
			all = append(all, *w)
		}
	}
	slices.SortStableFunc(all, func(a, b api.OperationWait) int { return cmp.Compare(b.DurationMS, a.DurationMS) })
	return all
}
