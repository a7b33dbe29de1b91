package worker

import (
	"testing"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

// TestBudget checks that tables, copies and indexes together get the worker's memory for state.
func TestBudget(t *testing.T) {
	for kind, indexes := range map[string]float64{"heap": 0, "pebble": backend.CacheShare} {
		m := divideMemory(100 << 20)
		b, err := newBackends(map[string]string{"state.backend.type": kind}, m, t.TempDir(), "")
		if err != nil {
			t.Fatal(err)
		}
		if all := int64(float64(b.budgetOf(1)) * (1/(1-copiesShare) + indexes)); all > m.state || all < m.state-4 {
			t.Errorf("%s takes %d bytes of %d", kind, all, m.state)
		}
	}
}

// TestKeyedSubtasksOfAllRegions checks that, when one region restarts, the memory for state is
// divided by the keyed subtasks of all regions in the worker.
func TestKeyedSubtasksOfAllRegions(t *testing.T) {
	op := func(uid string, keyed bool, from ...uint32) *metapb.Operator {
		o := &metapb.Operator{Uid: uid, Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE}
		for _, f := range from {
			o.Kind = metapb.OperatorKind_OPERATOR_KIND_SINK
			o.Inputs = append(o.Inputs, &metapb.Input{From: f, Distribution: metapb.Distribution_DISTRIBUTION_HASH})
		}
		if keyed {
			o.KeySchema = []byte("k")
		}
		return o
	}
	g, err := job.NewGraph(&metapb.Plan{Operators: []*metapb.Operator{ // two regions
		op("a", false), op("count a", true, 0), op("b", false), op("count b", true, 2),
	}}, 2)
	if err != nil {
		t.Fatal(err)
	}
	w := &Worker{o: Options{WorkerID: 7}}
	d := &weirpb.Deploy{}
	for _, s := range g.Subtasks() {
		ref := &weirpb.SubtaskRef{Vertex: uint32(s.Vertex), Subtask: uint32(s.Index)}
		on := uint64(7)
		if s.Index == 1 && s.Vertex == 3 {
			on = 8 // another worker's
		}
		d.Workers = append(d.Workers, &weirpb.WorkerLocation{
			Vertices: []uint32{ref.Vertex}, Subtasks: []uint32{ref.Subtask}, WorkerId: on,
		})
		if s.Vertex < 2 { // the region of a
			d.Subtasks = append(d.Subtasks, &weirpb.SubtaskDeployment{Subtask: ref})
		}
	}
	if n := w.keyedSubtasks(g, d); n != 3 {
		t.Errorf("%d keyed subtasks share the memory, want 3", n)
	}
}

// TestBudgetsOfLiveTables checks that the tables of running deployments are always promised equal parts of
// the worker's current memory. With the heap backend, which can't evict, no share shrinks.
func TestBudgetsOfLiveTables(t *testing.T) {
	for kind, evicts := range map[string]bool{"heap": false, "pebble": true} {
		b, err := newBackends(map[string]string{"state.backend.type": kind}, divideMemory(100<<20), t.TempDir(), "")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(b.close)
		made := func(all *tables, n int) (stores []*table.Store) {
			newBackend := b.factory(objstore.NewMemory("test"), job.Attempt{Epoch: 1, N: 1}, 7, all, 0)
			for i := range n {
				k, err := newBackend(task.BackendConfig{
					UID: kind, Subtask: job.SubtaskID{Index: i}, Table: table.Options{
						Range: stream.AllKeyGroups, KeyWidth: 8,
					},
				})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { k.Close() })
				stores = append(stores, k.(interface{ Store() *table.Store }).Store())
			}
			return stores
		}
		is := func(when string, want int64, all ...*table.Store) {
			t.Helper()
			for i, s := range all {
				if s.Share() != want || want == 0 {
					t.Errorf("%s, %s: table %d has %d bytes, want %d", kind, when, i, s.Share(), want)
				}
			}
		}
		one, two := &tables{}, &tables{}
		b.acquire(one, 1)
		first := made(one, 1)
		alone := b.budgetOf(b.keyed)
		is("alone", alone, first...)
		b.resize(divideMemory(200 << 20)) // a slot more, for three keyed subtasks
		is("with more memory", b.budgetOf(b.keyed), first...)
		peak := b.budgetOf(b.keyed)
		b.acquire(two, 4)
		others := made(two, 3)
		is("with others", b.budgetOf(b.keyed), others...)
		if evicts {
			is("with others", b.budgetOf(b.keyed), first...)
		} else {
			is("with others", peak, first...)
		}
		if all := b.budgetOf(b.keyed) * 4; all > peak || all < peak-4 {
			t.Errorf("%s: all have %d bytes, there are %d", kind, all, peak)
		}
		for _, s := range others {
			s.Close()
		}
		b.release(two)
		b.resize(divideMemory(800 << 20))
		is("that has ended", peak/4, others...) // its share does not change any more
		is("that runs", b.budgetOf(b.keyed), first...)
	}
}

// TestSetMemory checks that new memory of the worker is passed on to SetMemory, the exchange and
// the tables.
func TestSetMemory(t *testing.T) {
	b, err := newBackends(map[string]string{"state.backend.type": "heap"}, divideMemory(100<<20), t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	var told []int64
	w := &Worker{
		o: Options{SetMemory: func(bytes int64) { told = append(told, bytes) }}, backends: b,
		memory: divideMemory(100 << 20),
	}
	w.setMemory(200 << 20)
	if len(told) != 1 || told[0] != 200<<20 || w.memory.exchange != divideMemory(200<<20).exchange ||
		b.memory != divideMemory(200<<20) {
		t.Errorf("told %v, the worker has %+v, its tables %+v", told, w.memory, b.memory)
	}
}
