package jobtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/exchange"
	"github.com/weirstream/weir/taskmanager/task"
)

// Options of a Run.
type Options struct {
	Plan    *metapb.Plan
	Program func() (*task.Program, error)
	// Parallelism of the job, by incarnation. The last value applies to all further ones.
	Parallelism []int
	// Checkpoints has an entry for each incarnation that is cancelled: the number of checkpoints that it takes
	// first. The next incarnation restores the last of them. The one after the list runs to the end of the job,
	// with the terminal checkpoint only.
	Checkpoints []int
}

// Result is the result of a job.
type Result struct {
	Results []*metapb.Result
	Took    time.Duration // duration of the last incarnation, from deployment to the last commit
	// Restores counts the restores with records left to read.
	Restores int
}

// Run runs the job to its end. If the job fails, so does the test.
func Run(t testing.TB, o Options) Result {
	t.Helper()
	r, err := run(t, o)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// Err runs a job that must fail, and returns its error.
func Err(t testing.TB, o Options) error {
	t.Helper()
	_, err := run(t, o)
	return err
}

func run(t testing.TB, o Options) (Result, error) {
	store := objstore.NewMemory(t.Name())
	var last *metapb.CheckpointMetadata
	var ids restore.StateIDs
	var res Result
	for n := 0; ; n++ {
		graph, err := job.NewGraph(o.Plan, o.Parallelism[min(n, len(o.Parallelism)-1)])
		if err != nil {
			return res, err
		}
		ids = restore.AllocateStateIDs(ids, o.Plan)
		in := &incarnation{
			t: t, o: o, n: job.Incarnation(n + 1), graph: graph, ids: ids.IDs, store: store,
			events: make(chan any, 1024), took: time.Now(),
		}
		if n < len(o.Checkpoints) {
			in.checkpoints = o.Checkpoints[n]
		}
		if last != nil {
			in.id = stream.CheckpointID(last.CheckpointId)
		}
		terminal, err := in.run(last)
		if err != nil {
			return res, err
		}
		if terminal {
			res.Took = time.Since(in.took)
			res.Results, err = results(in.done)
			return res, err
		}
		last = in.done
		if slices.ContainsFunc(last.Operators, hasSplits) {
			res.Restores++
		}
	}
}

// hasSplits reports whether a source has records left to read.
func hasSplits(op *metapb.OperatorSnapshot) bool {
	return slices.ContainsFunc(op.Subtasks, func(s *metapb.SubtaskSnapshot) bool {
		return slices.ContainsFunc(s.OperatorStates, func(st *metapb.OperatorState) bool {
			return st.Name == "weir.splits" && len(st.Entries) > 0
		})
	})
}

func results(m *metapb.CheckpointMetadata) ([]*metapb.Result, error) {
	var parts []*metapb.Result
	for _, op := range m.Operators {
		for _, s := range op.Subtasks {
			parts = append(parts, s.Results...)
		}
	}
	return job.MergeResults(parts)
}

// incarnation is one deployment of the job.
type incarnation struct {
	t           testing.TB
	o           Options
	n           job.Incarnation
	graph       *job.Graph
	ids         []*metapb.StateID
	store       *objstore.Memory
	checkpoints int // number to take before the incarnation is cancelled; 0 = run to the end
	took        time.Time

	tasks  []*task.Task
	events chan any // messages of tasks, and errors of Run
	closed sync.WaitGroup

	// Used by the loop only.
	id      stream.CheckpointID
	pending *metapb.CheckpointMetadata
	acks    int
	running int // subtasks
	ended   int // sources
	final   bool
	done    *metapb.CheckpointMetadata
}

// run runs an incarnation to its last checkpoint, or to the end of the job (terminal).
func (in *incarnation) run(from *metapb.CheckpointMetadata) (terminal bool, err error) {
	if err := in.deploy(from); err != nil {
		return false, err
	}
	ctx, cancel := context.WithCancel(in.t.Context())
	for _, t := range in.tasks {
		in.closed.Go(func() {
			if err := t.Run(ctx); err != nil {
				in.events <- err
			}
		})
	}
	defer func() {
		cancel()
		go func() { // tasks must not block on events that the loop no longer reads
			for range in.events {
			}
		}()
		in.closed.Wait()
		close(in.events)
	}()
	for e := range in.events {
		over, err := in.handle(e)
		if err != nil {
			return false, err
		}
		if over {
			if in.final {
				in.closed.Wait()
			}
			return in.final, nil
		}
	}
	return false, errors.New("no more events")
}

// deploy creates all tasks.
func (in *incarnation) deploy(from *metapb.CheckpointMetadata) error {
	const me = "only"
	log := slog.New(slog.DiscardHandler)
	network, err := exchange.NewNetwork(exchange.NetworkOptions{Log: log})
	if err != nil {
		return err
	}
	in.t.Cleanup(func() { network.Close() })
	where := map[job.SubtaskID]exchange.Location{}
	for _, s := range in.graph.Subtasks() {
		where[s] = exchange.Location{Worker: me, Machine: me}
	}
	fabric, err := network.NewFabric(exchange.FabricOptions{
		Incarnation: in.n, Secret: []byte("secret"), Graph: in.graph, Locations: where, Worker: me,
		DebloatTarget: time.Second,
	})
	if err != nil {
		return err
	}
	in.t.Cleanup(func() { fabric.Close() })
	starts, err := restore.Plan(from, in.graph, restore.Options{})
	if err != nil {
		return err
	}
	for _, s := range starts {
		program, err := in.o.Program()
		if err != nil {
			return err
		}
		o := task.Options{
			Graph: in.graph, Subtask: s.ID, Program: program, Attempt: job.Attempt{Epoch: 1, N: uint32(in.n)},
			Incarnation: in.n, Fabric: fabric, NewBackend: in.backend, StateIDs: in.ids, Store: in.store,
			Restored: s.Copies(), Reporter: (*reporter)(in), JobName: in.o.Plan.Name,
		}
		if from != nil {
			o.RestoredCheckpoint = stream.CheckpointID(from.CheckpointId)
		}
		t, err := task.New(o)
		if err != nil {
			return err
		}
		in.tasks = append(in.tasks, t)
	}
	return nil
}

func (in *incarnation) backend(c task.BackendConfig) (task.Backend, error) {
	return backend.New(backend.Options{Table: c.Table, Runs: backend.ListOptions{
		Dir: in.t.TempDir(), Store: in.store, Attempt: c.Attempt.String(), Subtask: c.Subtask.Index,
		Operator: strings.ReplaceAll(c.UID, "#", "+"), // the name of a file can't have the # of a stage
	}})
}

// handle does the work of the coordinator for one event. over means that the incarnation has ended.
func (in *incarnation) handle(e any) (over bool, err error) {
	switch e := e.(type) {
	case error:
		return false, e
	case *weirpb.SubtaskStatus:
		if e.State == weirpb.SubtaskStatus_STATE_RUNNING {
			in.running++
		}
	case *weirpb.CheckpointDecline:
		return false, fmt.Errorf("checkpoint %d declined: %s", e.CheckpointId, e.Reason)
	case *weirpb.InputEnded:
		in.ended++
	case *weirpb.CheckpointAck:
		if over, err := in.ack(e); over || err != nil {
			return over, err
		}
	}
	if in.running == len(in.tasks) && in.pending == nil && !in.final {
		in.trigger()
	}
	return false, nil
}

// trigger starts a checkpoint, if it is time for one.
func (in *incarnation) trigger() {
	kind := stream.CheckpointBarrier
	switch {
	case in.checkpoints > 0:
	case in.ended == len(in.tasks):
		kind, in.final = stream.TerminalBarrier, true
	default:
		return
	}
	in.id++
	in.acks = 0
	in.pending = &metapb.CheckpointMetadata{FormatVersion: 1, CheckpointId: uint64(in.id), Kind: uint32(kind)}
	for _, t := range in.tasks {
		if in.graph.IsRoot(t.Subtask().Vertex) {
			t.Post(task.Command{Kind: task.Inject, Barrier: stream.Barrier{ID: in.id, Kind: kind}})
		}
	}
}

func (in *incarnation) ack(a *weirpb.CheckpointAck) (over bool, err error) {
	if in.pending == nil || a.CheckpointId != in.pending.CheckpointId {
		return false, fmt.Errorf("ack of checkpoint %d, pending is %v", a.CheckpointId, in.pending)
	}
	for _, op := range a.Operators {
		i := slices.IndexFunc(in.pending.Operators, func(o *metapb.OperatorSnapshot) bool { return o.Uid == op.Uid })
		if i < 0 {
			in.pending.Operators = append(in.pending.Operators, op)
			continue
		}
		in.pending.Operators[i].Subtasks = append(in.pending.Operators[i].Subtasks, op.Subtasks...)
	}
	if in.acks++; in.acks < len(in.tasks) {
		return false, nil
	}
	in.done, in.pending = in.pending, nil
	in.done.StateIds = in.ids
	for _, op := range in.done.Operators {
		slices.SortFunc(op.Subtasks, func(a, b *metapb.SubtaskSnapshot) int { return cmp.Compare(a.Index, b.Index) })
	}
	for _, t := range in.tasks {
		t.Post(task.Command{Kind: task.Completed, ID: in.id, Terminal: in.final})
	}
	if in.final {
		return true, nil
	}
	in.checkpoints--
	return in.checkpoints == 0, nil
}

// reporter sends the messages of tasks to the loop.
type reporter incarnation

func (r *reporter) Status(s *weirpb.SubtaskStatus)      { r.events <- s }
func (r *reporter) Ack(a *weirpb.CheckpointAck)         { r.events <- a }
func (r *reporter) Decline(d *weirpb.CheckpointDecline) { r.events <- d }
func (r *reporter) Committed(*weirpb.Committed)         {}
func (r *reporter) InputEnded(e *weirpb.InputEnded)     { r.events <- e }
