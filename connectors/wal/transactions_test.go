package wal_test

import (
	"bytes"
	"context"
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
