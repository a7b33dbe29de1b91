//go:build !race

package backend_test

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"strings"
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

// counts are what a record costs. reads and bytes are those of the thread that processes it, so they
// leave out merges. allocated, in bytes, includes them.
type counts struct{ reads, bytes, allocated float64 }

func countsSoFar(t *testing.T) (c counts) {
	text, err := os.ReadFile("/proc/thread-self/io")
	if err != nil {
		t.Skip("the kernel does not count reads:", err)
	}
	if _, err := fmt.Sscanf(string(text), "rchar: %f\nwchar: %f\nsyscr: %f", &c.bytes, new(float64), &c.reads); err != nil {
		t.Fatal(err)
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	c.allocated = float64(m.TotalAlloc)
	return c
}

// largeState is a subtask whose values begin with the number of their key.
type largeState struct {
	*backend.Backend
	t          *testing.T
	values     *table.Value[[]byte]
	key, value []byte
	records    int
}

func newLargeState(t *testing.T, store objstore.Store, attempt string, budget int64, keySize, valueSize int) *largeState {
	b, err := backend.New(backend.Options{
		Table: table.Options{Range: stream.AllKeyGroups, Budget: budget, Fail: func(err error) { t.Fatal(err) }},
		Runs:  backend.ListOptions{Dir: t.TempDir(), Store: store, Attempt: attempt, Operator: "op"},
		Cold:  true,
	})
	if err != nil {
		t.Fatal(err)
	}
	c, err := codec.For[[]byte]()
	if err != nil {
		t.Fatal(err)
	}
	v, err := table.NewValue(b.Store(), statebackend.Descriptor{ID: 1, Name: "v", Kind: metapb.StateKind_STATE_KIND_VALUE, ValueSchema: c.Schema()}, c)
	if err != nil {
		t.Fatal(err)
	}
	return &largeState{Backend: b, t: t, values: v, key: []byte(strings.Repeat("k", keySize)), value: make([]byte, valueSize)}
}

// record reads key k, and writes it if it is new, or with rewrite.
func (s *largeState) record(k uint64, exists, rewrite bool) {
	binary.BigEndian.PutUint64(s.key[len(s.key)-8:], codec.HashWord(k, 8))
	s.Store().SetKey(codec.HashBytes(s.key), s.key)
	if v, ok := s.values.Get(); ok != exists || ok && binary.BigEndian.Uint64(v) != k {
		s.t.Fatalf("key %d is %.8x, %t", k, v, ok)
	}
	if !exists || rewrite {
		binary.BigEndian.PutUint64(s.value, k)
		s.values.Set(s.value)
	}
	if s.records++; s.records%128 == 0 {
		settle(s.Backend)
		s.WaitMerged() // so that the counts do not depend on the machine
	}
}

// TestCountsBeyondMemory bounds the costs of a record at 15 to 50 budgets, also after a restore.
func TestCountsBeyondMemory(t *testing.T) {
	testsize.Large(t)
	for name, c := range map[string]struct {
		budget                       int64
		keys                         uint64
		keySize, valueSize, newOfTen int
		rewrite                      bool
		most                         counts
	}{
		"documents": {1 << 20, 12_000, 200, 3800, 0, false, counts{1.1, 16 << 10, 32 << 10}},
		"rows":      {256 << 10, 60_000, 8, 200, 0, false, counts{1.1, 8 << 10, 2 << 10}},
		"uuids":     {512 << 10, 200_000, 36, 8, 9, false, counts{0.3, 2 << 10, 2 << 10}},
		"updates":   {1 << 20, 50_000, 8, 500, 0, true, counts{1.2, 8 << 10, 8 << 10}},
	} {
		t.Run(name, func(t *testing.T) {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			store, err := objstore.OpenFS(t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			mapped, r := backend.MappedBytes(), rand.New(rand.NewPCG(1, 1))
			measure := func(s *largeState, keys uint64) {
				const n = 10_000
				a := countsSoFar(t)
				for i := range n {
					if i%10 < c.newOfTen {
						s.record(keys, false, false)
						keys++
					} else {
						s.record(r.Uint64N(keys), true, c.rewrite)
					}
				}
				b := countsSoFar(t)
				got := counts{(b.reads - a.reads) / n, (b.bytes - a.bytes) / n, (b.allocated - a.allocated) / n}
				t.Logf("a record costs %+v", got)
				if got.reads > c.most.reads || got.bytes > c.most.bytes || got.allocated > c.most.allocated {
					t.Errorf("want at most %+v", c.most)
				}
				if heap := s.IndexesOnHeap(); heap > 128<<10 || backend.MappedBytes() <= mapped {
					t.Errorf("%d bytes of indexes are on the heap, and %d are mapped", heap, backend.MappedBytes()-mapped)
				}
				if err := s.Close(); err != nil || backend.MappedBytes() > mapped {
					t.Errorf("%d bytes are still mapped after Close; %v", backend.MappedBytes()-mapped, err)
				}
			}
			s := newLargeState(t, store, "e1.n1", c.budget, c.keySize, c.valueSize)
			for k := range c.keys {
				s.record(k, false, false)
			}
			res := snapshot(t, s.Backend, 1)
			s.WaitMerged()
			measure(s, c.keys)
			s = newLargeState(t, store, "e1.n2", c.budget, c.keySize, c.valueSize)
			if err := s.Restore(t.Context(), []statebackend.Restored{{Range: stream.AllKeyGroups, Runs: res.Runs, Schemas: res.Schemas}}); err != nil {
				t.Fatal(err)
			}
			settle(s.Backend)
			measure(s, c.keys)
		})
	}
}
