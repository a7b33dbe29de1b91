package backend_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// TestDamagedCachedCopies damages all copies on a host: those of its own checkpoint, or preloaded ones,
// before or after their indexes were read. Whichever reader comes first, the state is right, nothing
// fails, no damage is reported, and later restores have intact copies.
func TestDamagedCachedCopies(t *testing.T) {
	testsize.Large(t)
	readers := []struct {
		name string
		read func(h *host)
	}{
		{"records", func(h *host) {
			defer backend.PauseBackgroundReads(h.cache)()
			h.start(2, 1)
			h.compare()
		}},
		{"scan", func(h *host) {
			defer backend.PauseBackgroundReads(h.cache)()
			h.start(2, 1)
			for _, b := range h.subtasks {
				for b.LoadWhileCopying(); b.Advance(4096); b.LoadWhileCopying() {
				}
			}
		}},
		{"verification", func(h *host) { h.start(2, 1) }},
		{"records and verification", func(h *host) { h.start(2, 1); h.compare() }},
		{"merge", func(h *host) {
			h.start(2, 1)
			h.id++
			h.completed = nil
			for i, b := range h.subtasks {
				res := fullSnapshot(h.t, b, h.id)
				h.completed = append(h.completed, statebackend.Restored{Range: stream.RangeOf(i, 2), Runs: res.Runs, Schemas: res.Schemas})
			}
		}},
		{"loading", func(h *host) { h.start(2, 1<<30) }},
	}
	for seed := uint64(1); seed <= 2; seed++ { // plain files and SSTables
		h := newHost(t, seed, objstore.NewMemory("test"))
		for _, r := range readers {
			for _, when := range []string{"no preload", "before a preload", "after a preload"} {
				t.Logf("seed %d, %s, %s", seed, r.name, when)
				h.checkpoint(hostKeys/16, true)
				h.close()
				if when == "after a preload" {
					h.preload(2)
				}
				if h.damage(); when == "before a preload" {
					h.preload(2)
				}
				r.read(h)
				h.waitCopied()
				h.compare()
				h.restore(2) // a copy that one subtask has discarded may have had the intact part of the other
				if read := h.restore(2); read > 0 {
					t.Fatalf("a later restore has downloaded %d bytes", read)
				}
			}
		}
	}
}

// fullSnapshot takes a snapshot that lists no earlier run.
func fullSnapshot(t *testing.T, b *backend.Backend, id stream.CheckpointID) statebackend.Result {
	s := must(b.Freeze(id))
	for !b.Store().CopyFrozen(4096) {
	}
	s.MakeFull()
	res, err := s.Finish(t.Context())
	if err != nil {
		t.Error(err)
	}
	return res
}

// TestCachedCopiesAreVerifiedLater: records have their state although no copy has been verified. The runs
// stay listed until then, because a damaged copy needs its file in the store.
func TestCachedCopiesAreVerifiedLater(t *testing.T) {
	for seed := uint64(1); seed <= 2; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHost(t, seed, objstore.NewMemory("test"))
				h.budget = 256 << 10 // no cut has every entry
				restored := h.completed[0].Runs
				h.newWorker(false)
				resume := backend.PauseBackgroundReads(h.cache)
				h.start(1, 1)
				h.compare()
				for range 12 {
					h.checkpoint(hostKeys/8, true)
					synctest.Wait()
				}
				for i, r := range restored {
					if got := h.completed[0].Runs[i].Id; got != r.Id {
						t.Errorf("run %s was merged into %s before it was verified", r.Id, got)
					}
				}
				resume()
				<-time.After(time.Minute)
				if h.subtasks[0].ReadsInStore() || h.store.read.Load() > 0 {
					t.Errorf("runs are pinned: %v; %d bytes were downloaded", h.subtasks[0].ReadsInStore(), h.store.read.Load())
				}
			})
		})
	}
}
