//go:build unix

package run

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/sstable"
)

const indexedKeys = 4000

func indexedKey(i int) string { return key(1, fmt.Sprintf("%05d", i)) }

// forBothFormats calls test with the index of a file whose values are their keys, and a function
// for Map that creates the file at path.
func forBothFormats(t *testing.T, test func(t *testing.T, x *Index, create func() (*os.File, error), path string)) {
	var ops []op
	for i := range indexedKeys {
		ops = append(ops, op{KindSet, indexedKey(i), indexedKey(i)})
	}
	for _, plain := range []bool{false, true} {
		t.Run(fmt.Sprint("plain=", plain), func(t *testing.T) {
			dir := t.TempDir()
			r := write(t, Options{ID: "r", Dir: dir, BlockSize: 128, Filter: true, Plain: plain}, ops)
			x, path := indexesOf(t, r, LocalOpener(nil, dir))[0], dir+"/index"
			test(t, x, func() (*os.File, error) { return os.Create(path) }, path)
			if err := x.Close(); err != nil || mappings.Load() != 0 || MappedBytes() != 0 {
				t.Errorf("%d mappings of %d bytes are left; %v", mappings.Load(), MappedBytes(), err)
			}
			if n := failedLookUps(t, x); n != indexedKeys {
				t.Errorf("%d look-ups fail after Close", n)
			}
		})
	}
}

// failedLookUps looks all keys up. Each must be found, or fail without blaming the run.
func failedLookUps(t *testing.T, x *Index) (n int) {
	t.Helper()
	var c Cursor
	for i := range indexedKeys {
		switch e, ok, err := lookUp(&c, x, []byte(indexedKey(i))); {
		case errors.Is(err, errIndexUnreadable) && !errors.Is(err, ErrCorrupt):
			n++
		case err != nil || !ok || string(e.Value) != indexedKey(i):
			t.Fatalf("key %d is %q, %t, %v", i, e.Value, ok, err)
		}
	}
	return n
}

// TestMapFails: an index that cannot be mapped works from the heap, and can be mapped later.
func TestMapFails(t *testing.T) {
	forBothFormats(t, func(t *testing.T, x *Index, create func() (*os.File, error), _ string) {
		mappings.Add(maxMappings())
		tooMany := x.Map(create)
		mappings.Add(-maxMappings())
		noFile := x.Map(func() (*os.File, error) { return nil, syscall.ENOSPC })
		noWrite := x.Map(func() (*os.File, error) { return os.Open(t.TempDir()) })
		if tooMany == nil || noFile == nil || noWrite == nil || x.HeapBytes() == 0 || failedLookUps(t, x) > 0 {
			t.Fatalf("%d bytes are on the heap after %v; %v; %v", x.HeapBytes(), tooMany, noFile, noWrite)
		}
		if err := x.Map(create); err != nil || x.HeapBytes() > 0 || MappedBytes() == 0 || failedLookUps(t, x) > 0 {
			t.Fatalf("%d bytes are on the heap after %v", x.HeapBytes(), err)
		}
	})
}

// TestDamagedMapping: flipped bits, lost writes and pages that cannot be read give errors, and
// never a wrong answer.
func TestDamagedMapping(t *testing.T) {
	forBothFormats(t, func(t *testing.T, x *Index, create func() (*os.File, error), path string) {
		intact := x.data
		if err := x.Map(create); err != nil {
			t.Fatal(err)
		}
		failures := func(content []byte) int {
			if err := os.WriteFile(path, content, 0o600); err != nil {
				t.Fatal(err)
			}
			return failedLookUps(t, x)
		}
		for seed := range uint64(16) {
			r, damaged := rand.New(rand.NewPCG(seed, 1)), append([]byte(nil), intact...)
			clear(damaged[r.IntN(len(damaged)-512):][:512])
			for range seed {
				damaged[r.IntN(len(damaged))] ^= 1 << r.IntN(8)
			}
			if failures(damaged) == 0 {
				t.Errorf("seed %d: the damage was not noticed", seed)
			}
		}
		if n := failures(nil); n != indexedKeys {
			t.Errorf("%d look-ups fail although each page faults", n)
		}
	})
}

// TestProbeAgreesWithPebble tries keys of all lengths, of which half are in the filter.
func TestProbeAgreesWithPebble(t *testing.T) {
	random, w := rand.NewChaCha8([32]byte{}), filterPolicy.NewWriter(sstable.TableFilter)
	keys := make([][]byte, 20_000)
	for i := range keys {
		keys[i] = make([]byte, i%41)
		_, _ = random.Read(keys[i])
		if i%2 == 0 {
			w.AddKey(keys[i])
		}
	}
	filter, x, p := w.Finish(nil), &Index{}, Probe{}
	x.build(nil, filter)
	for i, k := range keys {
		p.Reset(k)
		for range i % 100 {
			p.Add(x)
		}
		if may, err := p.MayBeIn(x); err != nil || may != filterPolicy.MayContain(sstable.TableFilter, filter, k) {
			t.Fatalf("key %x: %t, %v", k, may, err)
		}
	}
}
