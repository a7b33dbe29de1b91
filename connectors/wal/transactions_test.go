package wal_test

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// jobFiles has the task-owned files of a job. Those with a base path belong to its predecessor.
type jobFiles struct {
	own         sync.Map
	predecessor *jobFiles
}

func (f *jobFiles) Put(_ context.Context, name string, b []byte) error {
	f.own.Store(name, bytes.Clone(b))
	return nil
}

func (f *jobFiles) Get(_ context.Context, o *metapb.OwnedFile) ([]byte, error) {
	if o.BasePath != "" {
		f = f.predecessor
	}
	if b, ok := f.own.Load(o.Name); ok {
		return b.([]byte), nil
	}
	return nil, operator.ErrNotOwned
}

func (f *jobFiles) Delete(_ context.Context, names ...string) error {
	for _, name := range names {
		f.own.Delete(name)
	}
	return nil
}

func (f *jobFiles) List(context.Context, string) ([]string, error) { return nil, nil }

// TestWholeTransactions takes one batch through a restart, and into a job whose savepoint is then deleted.
func TestWholeTransactions(t *testing.T) {
	for name, size := range map[string]int{"in files": 1, "in the state": 4 << 20} {
		t.Run(name, func(t *testing.T) { testWholeTransactions(t, size) })
	}
}

func testWholeTransactions(t *testing.T, fileSize int) {
	to := newTable()
	sink := wal.Sink(to.open, wal.WholeTransactions(), wal.FileSize(fileSize))
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	plan := operator.PlanSetup("out", operator.KeyInfo{})
	w, hooks, err := connector.NewWriter(sink.NewWriter, plan)
	must(err)
	var setup *operator.Setup
	last := &metapb.SubtaskSnapshot{}
	start := func(job string, incarnation uint64, files *jobFiles) {
		rt := &operator.Runtime{Context: t.Context(), JobID: job, Incarnation: incarnation, Parallelism: 1}
		setup = operator.NewSetup(operator.SetupOptions{
			UID: "out", Declared: plan.Declared(), Runtime: rt, OwnedStore: files, States: last.OperatorStates, Owned: last.Owned,
		})
		w, hooks, err = connector.NewWriter(sink.NewWriter, setup)
		must(err)
		must(hooks.Opener.Open())
	}
	all, texts := results(0, 8)
	checkpoint := func(id stream.CheckpointID, rows []result, published int) {
		t.Helper()
		for _, r := range rows {
			must(w.Write(r))
		}
		must(hooks.Preparer.Prepare(id))
		var s metapb.SubtaskSnapshot
		setup.Snapshot(&s)
		last = proto.CloneOf(&s)
		must(hooks.Committer.Commit(id))
		if !slices.Equal(to.rows, texts[:published]) || len(to.batches) > 1 {
			t.Fatalf("after %v the target has %q in %d batches, want %d rows in one", id, to.rows, len(to.batches), published)
		}
	}

	old := &jobFiles{}
	start("old", 1, old)
	checkpoint(1, all[:2], 0)
	must(w.Write(all[2])) // no snapshot has it
	start("old", 2, old)
	checkpoint(2, all[2:4], 0)
	for _, f := range last.Owned {
		f.BasePath = "savepoint"
	}
	start("new", 3, &jobFiles{predecessor: old})
	checkpoint(3, all[4:6], 0)
	old.own.Clear()
	hooks.Marker.MarkSourceCommit()
	checkpoint(4, nil, 6)
	checkpoint(5, all[6:], 6)
}

// picky is a target that postpones its batches while refuses is set.
type picky struct {
	refuses bool
	rows    []int
}

func (*picky) Committed(context.Context, wal.Batch) (bool, error) { return false, nil }

func (p *picky) Write(_ context.Context, _ wal.Batch, records iter.Seq2[int, error]) error {
	if p.refuses {
		return connector.ErrPostponed
	}
	for n, err := range records {
		if err != nil {
			return err
		}
		p.rows = append(p.rows, n)
	}
	return nil
}

// TestPostponedBatches checks that postponed records keep their order through checkpoints and starts of
// other jobs, and that no file of them is left.
func TestPostponedBatches(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		to := &picky{refuses: true}
		open := func(*operator.Setup) (wal.Target[int], error) { return to, nil }
		sink := wal.Sink(open, wal.WholeTransactions(), wal.FileSize([]int{1, 24, 8 << 10, 4 << 20}[seed%4]))
		plan := operator.PlanSetup("out", operator.KeyInfo{})
		w, hooks, err := connector.NewWriter(sink.NewWriter, plan)
		must(err)
		var setup *operator.Setup
		var files *jobFiles
		var want []int
		last := &metapb.SubtaskSnapshot{}
		const steps = 20
		for id := stream.CheckpointID(1); id <= steps; id++ {
			if id == 1 || id < steps-3 && r.IntN(5) == 0 {
				for _, f := range last.Owned {
					f.BasePath = "savepoint"
				}
				files = &jobFiles{predecessor: files}
				rt := &operator.Runtime{Context: t.Context(), JobID: fmt.Sprint(id), Incarnation: uint64(id), Parallelism: 1}
				setup = operator.NewSetup(operator.SetupOptions{
					UID: "out", Declared: plan.Declared(), Runtime: rt, OwnedStore: files, States: last.OperatorStates, Owned: last.Owned,
				})
				w, hooks, err = connector.NewWriter(sink.NewWriter, setup)
				must(err)
				must(hooks.Opener.Open())
				must(hooks.Committer.Commit(id - 1))
			}
			for i := r.IntN(6); i > 0 && id < steps-1; i-- {
				must(w.Write(len(want)))
				want = append(want, len(want))
			}
			if r.IntN(2) == 0 { // the previous checkpoint completes late
				must(hooks.Committer.Commit(id - 1))
			}
			if id >= steps-2 || r.IntN(3) > 0 {
				hooks.Marker.MarkSourceCommit()
			}
			must(hooks.Preparer.Prepare(id))
			var s metapb.SubtaskSnapshot
			setup.Snapshot(&s)
			last = proto.CloneOf(&s)
			if to.refuses = id < steps-2; !to.refuses || r.IntN(2) == 0 {
				must(hooks.Committer.Commit(id - stream.CheckpointID(r.IntN(2))*min(1, steps-id)))
			}
		}
		if !slices.Equal(to.rows, want) || len(last.Owned) > 0 {
			t.Fatalf("seed %d: the target has %v of %d records, and the snapshot %d files", seed, to.rows, len(want), len(last.Owned))
		}
	}
}
