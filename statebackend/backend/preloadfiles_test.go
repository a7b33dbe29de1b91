package backend_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/storetest"
	"github.com/weirstream/weir/stream"
)

// newHost returns a host with one subtask, which has completed a checkpoint. Its configurations are the
// backend heap, a cold tier with plain files, and one with SSTables.
func newHost(t *testing.T, seed uint64, store objstore.Store) *host {
	h := &host{t: t, r: rand.New(rand.NewPCG(seed, 0)), store: &counted{Store: store}, cold: seed%3 > 0}
	if seed%3 == 2 {
		h.budget = 256 << 10
	}
	t.Cleanup(h.close)
	t.Cleanup(h.dropPreloaders)
	h.newWorker(true)
	h.restore(1)
	h.checkpoint(2*hostKeys, true)
	return h
}

// spare returns an empty host for the job of h.
func (h *host) spare() *host {
	s := &host{t: h.t, r: h.r, store: &counted{Store: h.store.Store}, cold: h.cold, budget: h.budget, attempt: h.attempt + 100}
	h.t.Cleanup(s.close)
	h.t.Cleanup(s.dropPreloaders)
	s.newWorker(true)
	s.follow(h)
	return s
}

// follow makes the completed checkpoint of h that of s.
func (s *host) follow(h *host) { s.id, s.completed, s.saved = h.id, h.completed, h.saved }

// prepare makes h have preloaders without tables for n subtasks, and returns the bytes that these
// lack.
func (h *host) prepare(n int) (remaining int64) {
	for i := len(h.preloaders); i < n; i++ {
		h.preloaders = append(h.preloaders, must(backend.NewPreloader(backend.PreloaderOptions{
			Runs: backend.ListOptions{Dir: h.t.TempDir(), Store: h.store, Cache: h.cache, Range: stream.RangeOf(i, n), Cold: h.cold},
		})))
	}
	h.cache.Refresh()
	for _, s := range h.preloaders {
		h.check(s.Prepare(h.t.Context(), h.completed))
		remaining += s.Remaining()
	}
	return remaining
}

// preload preloads the completed checkpoint for n subtasks, and returns the bytes that it has downloaded.
func (h *host) preload(n int) int64 {
	before := h.store.read.Load()
	h.prepare(n)
	for _, s := range h.preloaders {
		if h.check(s.Preload(h.t.Context(), h.completed, 0)); s.Remaining() != 0 || s.Unread() != 0 {
			h.t.Errorf("after a preload %d bytes remain, and %d are unread", s.Remaining(), s.Unread())
		}
	}
	return h.store.read.Load() - before
}

func (h *host) dropPreloaders() {
	for _, s := range h.preloaders {
		if s != nil {
			h.check(s.Close())
		}
	}
	h.preloaders = nil
}

// unseen returns the bytes of the runs of the completed checkpoint that are not in seen, and adds them.
func (h *host) unseen(seen map[string]bool) (bytes int64) {
	for _, s := range h.completed {
		for _, r := range s.Runs {
			if !seen[r.Id] {
				seen[r.Id], bytes = true, bytes+int64(r.Bytes)
			}
		}
	}
	return bytes
}

// TestPreloadFiles moves a job again and again, to any parallelism, on its own host or to an empty one. It
// takes checkpoints and merges runs between the rounds of the preload. Each round, and the restore, download
// only what is new, and as much as was announced. The restored state is that of the completed checkpoint.
func TestPreloadFiles(t *testing.T) {
	for seed := range testsize.Seeds(uint64(3 * min(eachSeeds, 2))) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newHost(t, seed, objstore.NewMemory("test"))
			// Subtasks that share a file each read its tail, and some blocks of their neighbours.
			withOverhead := func(bytes int64) int64 {
				if h.cold {
					return bytes * 3 / 2
				}
				return bytes * 5 / 2 // the blocks are larger
			}
			for move := range 4 {
				to, n, seen := h, 1+h.r.IntN(4), map[string]bool{}
				if (move+int(seed/3))%2 == 0 {
					to = h.spare()
				} else if n = len(h.subtasks); move > 1 { // each subtask has all that its halves need
					n *= 2
				}
				limit := func() int64 {
					if fresh := h.unseen(seen); to != h {
						return withOverhead(fresh)
					}
					return 0
				}
				for round := range 1 + h.r.IntN(3) {
					announced := to.prepare(n)
					if read, most := to.preload(n), limit(); read > most || read < announced*2/3 || read > withOverhead(announced) {
						t.Errorf("move %d, round %d: %d bytes were downloaded, %d announced, and the limit is %d", move, round, read, announced, most)
					}
					if read := to.preload(n); read > 0 {
						t.Errorf("move %d: the same round again has downloaded %d bytes", move, read)
					}
					for range h.r.IntN(5) {
						h.checkpoint(hostKeys/8, true)
						to.follow(h)
						to.cache.Trim(h.id, false) // another region of the job may run there
					}
				}
				h.close()
				if read, most := to.restore(n), limit(); read > most {
					t.Errorf("move %d: the restore has downloaded %d bytes, and the limit is %d", move, read, most)
				}
				h = to
			}
		})
	}
}

// TestRestoreAfterPreload: the restore neither downloads nor verifies a file, nor reads an index, before
// records have their state. That holds for runs of the backend heap too, which must be rewritten.
func TestRestoreAfterPreload(t *testing.T) {
	for seed := range uint64(3) {
		h := newHost(t, seed, objstore.NewMemory("test"))
		h.checkpoint(hostKeys/4, true)
		to := h.spare()
		to.cold = true
		read := to.preload(2)
		resume := backend.PauseBackgroundReads(to.cache)
		to.start(2, 1)
		for _, b := range to.subtasks {
			if n := b.Unindexed(); n > 0 || b.ReadsInStore() != h.cold {
				t.Errorf("seed %d: %d indexes were not preloaded; runs are pinned: %v", seed, n, b.ReadsInStore())
			}
		}
		to.compare()
		resume()
		if to.waitCopied(); to.store.read.Load() > read {
			t.Errorf("seed %d: the restore has downloaded %d bytes", seed, to.store.read.Load()-read)
		}
	}
}

// TestPreloadedFilesAreFreed: a worker that gets no notice of any checkpoint has only the files of the
// last round, and none when its preloaders are closed. Those of running subtasks stay.
func TestPreloadedFilesAreFreed(t *testing.T) {
	h := newHost(t, 1, objstore.NewMemory("test"))
	to := h.spare()
	for range 20 {
		h.checkpoint(hostKeys/8, true)
		to.follow(h)
		if to.preload(1); len(to.cached()) != len(h.completed[0].Runs) {
			t.Fatalf("%d files for %d runs", len(to.cached()), len(h.completed[0].Runs))
		}
	}
	if to.dropPreloaders(); len(to.cached()) > 0 {
		t.Errorf("%d files are left", len(to.cached()))
	}
	h.preload(2)
	h.dropPreloaders()
	if read := h.restore(1); read > 0 {
		t.Errorf("a restart has downloaded %d bytes", read)
	}
}

// TestUnfinishedPreload: the download of one file hangs. A restore, at the parallelism of the
// preloaders or at another, does not wait for it, and takes the other files. The preload returns as
// soon as it is ended.
func TestUnfinishedPreload(t *testing.T) {
	for seed := range testsize.Seeds(uint64(6)) {
		synctest.Test(t, func(t *testing.T) {
			h := newHost(t, seed, objstore.NewMemory("test"))
			h.checkpoint(hostKeys/8, true)
			runs := h.completed[0].Runs
			hangs := runs[len(runs)-1].Files[0]
			to, restoring := h.spare(), make(chan struct{})
			to.store.Store = &storetest.Remote{Store: to.store.Store, Delay: func(name string, bytes int) time.Duration {
				select {
				case <-restoring:
				default:
					if name == hangs.Name && bytes > int(hangs.TailSize) {
						return time.Hour
					}
				}
				return 0
			}}
			to.prepare(1)
			preloader, began := to.preloaders[0], time.Now()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			ended := make(chan error, 1)
			go func() { ended <- preloader.Preload(ctx, to.completed, 0) }()
			if synctest.Wait(); preloader.Remaining() != int64(hangs.Size) || (preloader.Unread() > 0) != h.cold {
				t.Errorf("%d bytes remain of a file of %d, and %d are unread", preloader.Remaining(), hangs.Size, preloader.Unread())
			}
			close(restoring)
			n := 1 + int(seed/3)
			if n > 1 { // the preloader is closed, which waits for the preload
				cancel()
			}
			if read := to.restore(n); read > int64(hangs.Size)*3/2 {
				t.Errorf("seed %d: the restore has downloaded %d bytes, and only %d were missing", seed, read, hangs.Size)
			}
			cancel()
			if err := <-ended; !errors.Is(err, context.Canceled) || time.Since(began) > time.Minute {
				t.Errorf("seed %d: the preload has ended with %v after %v of virtual time", seed, err, time.Since(began))
			}
		})
	}
}

// TestPreloadYieldsToRestore: a preloader waits while the worker downloads files that records need,
// and then does not download them again.
func TestPreloadYieldsToRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t, 1, objstore.NewMemory("test"))
		to := h.spare()
		to.store.Store = &storetest.Remote{Store: to.store.Store, Delay: func(string, int) time.Duration { return time.Second }}
		to.start(1, 1)
		synctest.Wait()
		if to.preload(1); to.store.read.Load() != h.size() {
			t.Errorf("%d bytes were downloaded of a checkpoint of %d", to.store.read.Load(), h.size())
		}
	})
}

// TestPreloadAfterRestartOfHost: a new worker finds the files that an ended one has left. Those that it
// does not take count as free room.
func TestPreloadAfterRestartOfHost(t *testing.T) {
	h := newHost(t, 1, objstore.NewMemory("test"))
	to := h.spare()
	to.preload(1)
	to.cache.KeepPreloaded()
	to.dropPreloaders()
	if to.newWorker(false); to.cache.Reclaimable() != h.size() {
		t.Errorf("%d of %d bytes are reclaimable", to.cache.Reclaimable(), h.size())
	}
	if read := to.preload(2); read > 0 || to.cache.Reclaimable() > 0 {
		t.Errorf("%d bytes were downloaded, and %d are reclaimable", read, to.cache.Reclaimable())
	}
}

// TestRemainingAfterRestore: a backend counts what it has yet to download.
func TestRemainingAfterRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t, 1, objstore.NewMemory("test"))
		h.checkpoint(hostKeys/8, true)
		to := h.spare()
		to.store.Store = &storetest.Remote{Store: to.store.Store, Delay: func(_ string, bytes int) time.Duration {
			return time.Duration(bytes) * time.Microsecond
		}}
		to.start(1, 1)
		b := to.subtasks[0]
		if b.Remaining() != h.size() {
			t.Errorf("%d of %d bytes remain at the start", b.Remaining(), h.size())
		}
		if <-time.After(time.Second / 2); b.Remaining() == 0 || b.Remaining() >= h.size() {
			t.Errorf("%d of %d bytes remain when the small file has arrived", b.Remaining(), h.size())
		}
		if to.waitCopied(); b.Remaining() != 0 {
			t.Errorf("%d bytes remain in the end", b.Remaining())
		}
	})
}
