package backend_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/storetest"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// TestInheritedRuns: a job that starts from another job's snapshot has its state before the files have
// arrived. Each of its checkpoints lists them until then, so the snapshot is not deleted. A full checkpoint,
// as the first after a start without a claim is, waits for them, and then the snapshot may go.
func TestInheritedRuns(t *testing.T) {
	const base = "gs://bucket/old-job"
	synctest.Test(t, func(t *testing.T) {
		old := newHost(t, 2, objstore.NewMemory("old"))
		old.close()
		objstore.Register("gs", func(string) (objstore.Store, error) { return old.store, nil })
		defer objstore.Register("gs", nil)
		inherited := old.completed[0].Runs
		for _, r := range inherited {
			r.BasePath = base
		}
		h := old.spare()
		h.store.Store = objstore.NewMemory("new")
		resume := backend.PauseBackgroundReads(h.cache)
		if h.start(1, 1); old.store.read.Load() > old.size()/4 {
			t.Errorf("the restore has read %d of %d bytes", old.store.read.Load(), old.size())
		}
		h.compare()
		for range 12 {
			h.checkpoint(hostKeys/8, true)
			for i, r := range inherited {
				if got := h.completed[0].Runs[i]; got.Id != r.Id || got.BasePath != base {
					t.Fatalf("checkpoint %d lists %s in %q instead of %s, which is being read", h.id, got.Id, got.BasePath, r.Id)
				}
			}
		}
		full := make(chan statebackend.Result, 1)
		go func() { full <- fullSnapshot(t, h.subtasks[0], h.id+1) }()
		if synctest.Wait(); len(full) > 0 {
			t.Error("a full checkpoint is acked while the snapshot is being read")
		}
		resume()
		res := <-full
		if len(res.Runs) != 1 || res.Runs[0].BasePath != "" {
			t.Fatalf("the full checkpoint lists %v", res.Runs)
		}
		for o, err := range old.store.List(t.Context(), "") {
			h.check(err)
			h.check(old.store.Delete(t.Context(), o.Name))
		}
		h.compare()
		h.completed[0].Runs = res.Runs
		h.newWorker(true)
		h.restore(2)
	})
}

// TestPackedFilesTakeTwoRequests: however many files of packs a subtask restores, it waits for one request
// that opens the packs and one that reads them.
func TestPackedFilesTakeTwoRequests(t *testing.T) {
	const subtasks, keys, latency = 12, 20_000, 50 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		store := objstore.NewMemory("test")
		packer := backend.NewPacker(store, "e1.n1", 1)
		var old []*backend.Backend
		for i := range subtasks {
			b, v := newColdOf(t, store, "e1.n1", table.Options{Range: stream.RangeOf(i, subtasks)}, 1, i, packer)
			for k := range uint64(keys) {
				if at(b, k); b.Store().Owns(codec.HashWord(k, 8)) {
					v.Set(int64(k))
				}
			}
			old = append(old, b)
		}
		var from []statebackend.Restored
		for i, res := range cutTogether(t, old, 1) {
			if name := fmt.Sprint(res.Runs); !strings.Contains(name, ".pack") {
				t.Fatalf("the run is in no pack: %s", name)
			}
			from = append(from, statebackend.Restored{Range: stream.RangeOf(i, subtasks), Runs: res.Runs, Schemas: res.Schemas})
		}
		slow := &storetest.Remote{Store: store, Delay: func(string, int) time.Duration { return latency }}
		b, v := newColdWith(t, slow, "e1.n2", table.Options{Range: stream.AllKeyGroups}, 1)
		began := time.Now()
		if err := b.Restore(t.Context(), from); err != nil {
			t.Fatal(err)
		}
		for k := range uint64(keys) {
			at(b, k)
			if x, _ := v.Get(); x != int64(k) {
				t.Fatalf("key %d is %d", k, x)
			}
		}
		if took := time.Since(began); took != 2*latency {
			t.Errorf("the restore takes %v of virtual time", took)
		}
	})
}
