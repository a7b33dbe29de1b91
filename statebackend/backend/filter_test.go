package backend_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// counted is a store that counts reads and their bytes.
type counted struct {
	objstore.Store
	n, read atomic.Int64
}

func (s *counted) Open(ctx context.Context, name string) (objstore.Reader, error) {
	r, err := s.Store.Open(ctx, name)
	return countedReader{r, s}, err
}

type countedReader struct {
	objstore.Reader
	s *counted
}

func (r countedReader) ReadAt(p []byte, off int64) (int, error) {
	r.s.n.Add(1)
	r.s.read.Add(int64(len(p)))
	return r.Reader.ReadAt(p, off)
}

// TestFilters: runs for a cold tier have filters, so that a read loads blocks only of runs that
// have its key, also after a restore. Subtasks with all entries in memory write no filters.
func TestFilters(t *testing.T) {
	const keys = 4000
	run := func(spilled bool) {
		store := &counted{Store: objstore.NewMemory("test")}
		seed, v := newCold(t, store, "e1.n9", 0)
		at(seed, keys)
		v.Set(0)
		res := snapshot(t, seed, 1)
		for n := range 2 {
			attempt, eager := []string{"e1.n1", "e1.n2"}[n], int64(1<<30)
			if spilled || n == 1 {
				eager = 1
			}
			b, v := newColdWith(t, store, attempt, table.Options{Range: stream.AllKeyGroups}, eager)
			if n == 1 {
				defer backend.PauseBackgroundReads(b.Cache())() // the records read the store
			}
			if err := b.Restore(context.Background(), []statebackend.Restored{{Range: stream.AllKeyGroups, Runs: res.Runs, Schemas: res.Schemas}}); err != nil {
				t.Fatal(err)
			}
			if n == 1 {
				store.n.Store(0)
				for k := range uint64(keys) {
					at(b, k)
					b.DropPrefetched()
					if x, _ := v.Get(); x != int64(k%5) {
						t.Fatalf("key %d is %d", k, x)
					}
				}
				// Of a key with k%5 == i the run of cut i is the newest: without filters, 4-i others are read first.
				// With them, the block of the run before is prefetched too, in case that a filter errs.
				if got := store.n.Load(); spilled && got > 2*keys || !spilled && got <= 2*keys {
					t.Errorf("spilled: %v: %d blocks were read for %d keys", spilled, got, keys)
				}
				break
			}
			for id := range 5 {
				for k := range uint64(keys) {
					if at(b, k); int(k%5) >= id {
						v.Set(int64(id))
					}
				}
				res = snapshot(t, b, stream.CheckpointID(id+2))
			}
			if b.Spilled() != spilled || len(res.Runs) != 5 {
				t.Fatalf("spilled: %v, %d runs", b.Spilled(), len(res.Runs))
			}
		}
	}
	run(true)
	run(false)
}
