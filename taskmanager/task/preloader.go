package task

import (
	"fmt"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// DeclareState returns an empty table with the keyed states of a subtask, for a preloader. It calls
// the factory of the chain's head, as planning the job does, and discards the operator without
// calling any of its methods. Of o it needs Graph, Subtask, Program, StateIDs and Reporter.
func DeclareState(o Options) (*table.Store, error) {
	o.NewBackend = func(c BackendConfig) (Backend, error) { return tableOnly{store: table.New(c.Table)}, nil }
	t, err := New(o)
	if err != nil {
		return nil, err
	}
	defer t.stop(errCanceled)
	t.vertex = &job.Vertex{Parallelism: t.vertex.Parallelism, Operators: t.vertex.Operators[:1]} // without outputs
	if err := t.guard(t.linkChain); err != nil {
		return nil, err
	}
	if t.backend == nil {
		return nil, fmt.Errorf("operator %q has no keyed state", t.chain[0].plan.Uid)
	}
	return t.backend.Store(), nil
}

// tableOnly is the Backend of a subtask that is linked but never runs.
type tableOnly struct {
	Backend
	store *table.Store
}

// Store implements Backend.
func (b tableOnly) Store() *table.Store { return b.store }

// KeyedState returns the runs that an operator starts from.
func KeyedState(o *weirpb.RestoredOperator) (from []statebackend.Restored) {
	for _, k := range o.GetKeyed() {
		from = append(from, statebackend.Restored{
			Range: stream.KeyGroupRange{First: stream.KeyGroup(k.FirstGroup), Last: stream.KeyGroup(k.LastGroup)},
			Runs:  k.Runs, Schemas: k.Schemas,
		})
	}
	return from
}
