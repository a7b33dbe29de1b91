package backend_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// host has the subtasks of a job whose checkpoints are in a remote store, and the oracle of their state.
type host struct {
	t      *testing.T
	r      *rand.Rand
	store  *counted
	root   string // of the caches
	cache  *backend.Cache
	cold   bool
	budget int64

	attempt    int
	id         stream.CheckpointID
	subtasks   []*backend.Backend
	values     []*table.Value[string]
	preloaders []*backend.Preloader // the next restore of that many subtasks takes them
	oracle     map[uint64]string

	completed []statebackend.Restored
	saved     map[uint64]string // the oracle at completed
}

const hostKeys = 4000

func (h *host) check(err error) {
	if h.t.Helper(); err != nil {
		h.t.Fatal(err)
	}
}

// newWorker replaces the worker's process, on this host or on an empty one.
func (h *host) newWorker(empty bool) {
	if empty {
		h.root = h.t.TempDir()
	}
	dir, err := os.MkdirTemp(h.root, "worker")
	h.check(err)
	h.cache = backend.NewCache(dir)
}

func (h *host) close() {
	for _, b := range h.subtasks {
		h.check(b.Close())
	}
	h.subtasks, h.values = nil, nil
}

// restore restores n subtasks from the completed checkpoint, and returns the bytes that they have downloaded.
func (h *host) restore(n int) int64 {
	before := h.store.read.Load()
	h.start(n, 1<<(30*h.r.IntN(2)))
	h.waitCopied()
	h.compare()
	return h.store.read.Load() - before
}

// start restores n subtasks from the completed checkpoint, and does not wait for their files.
func (h *host) start(n int, loadLimit int64) {
	h.close()
	h.attempt++
	h.cache.KeepPreloaded()
	h.cache.Refresh()
	if len(h.preloaders) != n {
		h.dropPreloaders()
		h.preloaders = make([]*backend.Preloader, n)
	}
	for i, preloader := range h.preloaders {
		b, err := backend.New(backend.Options{
			Table: table.Options{Range: stream.RangeOf(i, n), KeyWidth: 8, Budget: h.budget, Fail: func(err error) { h.t.Error(err) }},
			Runs: backend.ListOptions{
				Dir: h.t.TempDir(), Store: h.store, Cache: h.cache, Attempt: fmt.Sprint("e1.n", h.attempt), Operator: "op", Subtask: i,
				OnDamage: func(err error) { h.t.Error(err) },
			},
			Cold: h.cold, LoadLimit: loadLimit, Preloader: preloader,
		})
		h.check(err)
		c, _ := codec.For[string]()
		v, err := table.NewValue(b.Store(), statebackend.Descriptor{ID: 1, Name: "v", Kind: metapb.StateKind_STATE_KIND_VALUE, ValueSchema: c.Schema()}, c)
		h.check(err)
		h.subtasks, h.values = append(h.subtasks, b), append(h.values, v)
		h.check(b.Restore(h.t.Context(), h.completed))
	}
	h.preloaders = nil
}

func (h *host) waitCopied() {
	for _, b := range h.subtasks {
		h.check(b.WaitCopied())
	}
}

// compare checks that the subtasks have the state of the completed checkpoint.
func (h *host) compare() {
	h.oracle = map[uint64]string{}
	for k := range uint64(hostKeys) {
		h.oracle[k] = h.saved[k]
		if got, _ := h.of(k).Get(); got != h.saved[k] {
			h.t.Fatalf("attempt %d: key %d has %q, want %q", h.attempt, k, got, h.saved[k])
		}
	}
}

// of returns the state of a key.
func (h *host) of(k uint64) *table.Value[string] {
	i := stream.SubtaskOf(stream.GroupOf(codec.HashWord(k, 8)), len(h.subtasks))
	if k%64 == 0 {
		h.subtasks[i].Advance(4096)
	}
	at(h.subtasks[i], k)
	return h.values[i]
}

// checkpoint changes some keys and takes a checkpoint, which completes or is aborted.
func (h *host) checkpoint(changes int, completes bool) {
	for range changes {
		k := h.r.Uint64N(hostKeys)
		value := make([]byte, 400)
		for i := 0; i < len(value); i += 4 {
			copy(value[i:], fmt.Sprintf("%04x", h.r.Uint32N(1<<16)))
		}
		h.oracle[k] = string(value)
		h.of(k).Set(h.oracle[k])
	}
	h.id++
	results := cutTogether(h.t, h.subtasks, h.id)
	if !completes {
		h.cache.Trim(0, false)
		return
	}
	h.completed, h.saved = nil, map[uint64]string{}
	for i, res := range results {
		h.completed = append(h.completed, statebackend.Restored{Range: stream.RangeOf(i, len(results)), Runs: res.Runs, Schemas: res.Schemas})
	}
	for k, v := range h.oracle {
		h.saved[k] = v
	}
	h.cache.Trim(h.id, false)
}

// size returns the bytes of the files of the completed checkpoint.
func (h *host) size() (bytes int64) {
	seen := map[string]bool{}
	for _, s := range h.completed {
		for _, r := range s.Runs {
			if !seen[r.Id] {
				seen[r.Id], bytes = true, bytes+int64(r.Bytes)
			}
		}
	}
	return bytes
}

// cached returns the files in the caches.
func (h *host) cached() []string { return must(filepath.Glob(filepath.Join(h.root, "*", "*"))) }

// damage changes bytes of each file in the caches, or cuts the file off, or appends to it.
func (h *host) damage() {
	for _, path := range h.cached() {
		b, err := os.ReadFile(path)
		h.check(err)
		switch kind := h.r.IntN(6); {
		case kind == 0:
			b = b[:len(b)/2]
		case kind == 1:
			b = append(b, "more"...)
		case kind == 2: // as after a crash of the host
			clear(b[:len(b)/2])
		case kind == 3 && len(b) > 0:
			b[len(b)-1] ^= 1
		case len(b) > 0:
			b[h.r.IntN(len(b))] ^= 1
		}
		h.check(os.WriteFile(path, b, 0o644))
	}
}

// TestCache takes a job through random checkpoints, restarts, new workers and damage to its local
// files. The state is always that of the completed checkpoint, also after merges. A host that has
// had the files downloads nothing, and an empty one little more than the checkpoint at any parallelism.
func TestCache(t *testing.T) {
	for seed := range testsize.Seeds(uint64(3 * min(eachSeeds, 2))) { // of three configurations
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := &host{t: t, r: rand.New(rand.NewPCG(seed, 0)), store: &counted{Store: objstore.NewMemory("test")}, cold: seed%3 > 0}
			if seed%3 == 2 { // the runs are SSTables
				h.budget = 256 << 10
			}
			defer h.close()
			h.newWorker(true)
			h.restore(1)
			h.checkpoint(2*hostKeys, true)
			for _, step := range h.r.Perm(5) {
				before, n := h.store.read.Load(), len(h.subtasks)
				for range h.r.IntN(9) {
					h.checkpoint(hostKeys/4, h.r.IntN(3) > 0)
				}
				if read := h.store.read.Load() - before; read > 0 {
					t.Errorf("merges have downloaded %d bytes", read)
				}
				limit := int64(0)
				switch step {
				case 1:
					n *= 2
				case 2:
					h.newWorker(false)
				case 3:
					h.newWorker(true)
					n, limit = 1+h.r.IntN(4), h.size()*5/4
				case 4:
					h.close()
					h.damage()
					limit = h.size() * 5 / 4
				}
				if read := h.restore(n); read > limit || read == 0 && step == 3 {
					t.Errorf("step %d: %d subtasks have downloaded %d bytes of a checkpoint of %d", step, n, read, h.size())
				}
			}
		})
	}
}

// flipping is a store that changes a bit in the response to one read.
type flipping struct {
	objstore.Store
	readsBefore atomic.Int64
}

func (s *flipping) Open(ctx context.Context, name string) (objstore.Reader, error) {
	r, err := s.Store.Open(ctx, name)
	return flippingReader{r, s}, err
}

type flippingReader struct {
	objstore.Reader
	s *flipping
}

func (r flippingReader) ReadAt(p []byte, off int64) (int, error) {
	n, err := r.Reader.ReadAt(p, off)
	if r.s.readsBefore.Add(-1) == -1 && n > 0 {
		p[n/2] ^= 1
	}
	return n, err
}

// TestDamageInTransit: a restore downloads a file again if any one response is damaged.
func TestDamageInTransit(t *testing.T) {
	for _, cold := range []bool{false, true} {
		store := &flipping{Store: objstore.NewMemory("test")}
		h := &host{t: t, r: rand.New(rand.NewPCG(1, 0)), store: &counted{Store: store}, cold: cold}
		store.readsBefore.Store(-1)
		h.newWorker(true)
		h.restore(1)
		h.checkpoint(hostKeys, true)
		for read := int64(0); read == 0 || store.readsBefore.Load() < 0; read++ {
			store.readsBefore.Store(read)
			h.newWorker(true)
			h.restore(2)
		}
		h.close()
	}
}

// TestCacheIsBounded checks that the cache has few checkpoints however many are aborted, and one on a full disk.
func TestCacheIsBounded(t *testing.T) {
	h := &host{t: t, r: rand.New(rand.NewPCG(1, 0)), store: &counted{Store: objstore.NewMemory("test")}}
	defer h.close()
	h.newWorker(true)
	h.restore(1)
	files := func() int { return len(h.cached()) }
	h.checkpoint(100, true)
	for range 60 {
		h.checkpoint(100, false)
	}
	if n := files(); n > 16 {
		t.Errorf("%d files after 60 aborted checkpoints", n)
	}
	if read := h.restore(1); read > 0 {
		t.Errorf("%d bytes of the completed checkpoint were downloaded", read)
	}
	h.checkpoint(100, false)
	if h.cache.Trim(0, true); files() != 2 {
		t.Errorf("%d files on a full disk, want the two of the last ack", files())
	}
}
