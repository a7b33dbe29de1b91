package backend

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// fullKey returns key k of a job's state as it is in a run.
func fullKey(k uint64) []byte {
	prefix := append(statebackend.GroupStart(stream.GroupOf(codec.HashWord(k, 8))), 0, 0, 0, 1)
	return binary.BigEndian.AppendUint64(prefix, k)
}

// open opens the cold tier and returns its files.
func (j *job) open() (files []*coldFile) {
	j.t.Helper()
	if err := j.list.cold.Open(j.t.Context()); err != nil {
		j.t.Fatal(err)
	}
	for _, e := range j.list.cold.entries {
		files = append(files, e.cold...)
	}
	return files
}

// cold returns the value of key k in the cold tier; -1: none.
func (j *job) cold(k uint64) int64 {
	j.t.Helper()
	b, ok, err := j.list.cold.Get(nil, fullKey(k))
	if err != nil {
		j.t.Fatal(err)
	}
	if !ok {
		return -1
	}
	return j.decode(b)
}

func (j *job) decode(value []byte) int64 {
	c, err := codec.For[int64]()
	_, payload, derr := statebackend.DecodeEnvelope(value)
	v, werr := codec.Whole(c, payload)
	if err := errors.Join(err, derr, werr); err != nil {
		j.t.Fatal(err)
	}
	return v
}

func (j *job) mustCut(keys uint64) {
	j.t.Helper()
	if _, err := j.cut(j.t.Context(), keys); err != nil {
		j.t.Fatal(err)
	}
}

// TestColdHasResolvedCuts: the cold tier gets the run of a cut when the store learns that the cut is durable, not
// earlier. Otherwise the elements of an operand would be both in the tier and in a partial list of the table.
func TestColdHasResolvedCuts(t *testing.T) {
	j := newJob(t, objstore.NewMemory("test"), "e1.n1")
	j.mustCut(50)
	j.open()
	s := j.begin(50)
	s.MakeFull() // the older run leaves the list
	if _, err := s.Finish(t.Context()); err != nil {
		t.Fatal(err)
	}
	if v := j.cold(7); v != 0 || !j.s.Busy() {
		t.Errorf("before Resolve the key is %d, and the cut is open: %v", v, j.s.Busy())
	}
	j.cuts.Resolve()
	if v := j.cold(7); v != 1 || j.s.Busy() {
		t.Errorf("after Resolve the key is %d, and the cut is open: %v", v, j.s.Busy())
	}
}

// TestColdRemovesFiles: when a run has left the list, its files are closed and leave the local disk, whether the
// list has written, linked or copied them.
func TestColdRemovesFiles(t *testing.T) {
	folder, err := objstore.OpenFS(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer folder.Close()
	for _, store := range []objstore.Store{folder, objstore.NewMemory("test")} {
		res, err := newJob(t, store, "e1.n1").cut(t.Context(), 500)
		if err != nil {
			t.Fatal(err)
		}
		j, before := newJob(t, store, "e2.n1"), openFiles.Load()
		if err := j.list.Restore([]statebackend.Restored{{Range: stream.AllKeyGroups, Runs: res.Runs, Schemas: res.Schemas}}); err != nil {
			t.Fatal(err)
		}
		j.open()
		j.mustCut(50)
		j.cold(400)
		s := j.begin(50)
		s.MakeFull()
		if _, err := s.Finish(t.Context()); err != nil {
			t.Fatal(err)
		}
		j.cuts.Resolve()
		j.list.removing.Wait()
		if files, err := os.ReadDir(j.list.o.Dir); err != nil || len(files) != 1 || openFiles.Load() != before || j.list.cold.indexBytes.Load() != 0 {
			t.Errorf("%v are left, %d are open, indexes take %d bytes; %v", files, openFiles.Load()-before, j.list.cold.indexBytes.Load(), err)
		}
		if a, b := j.cold(7), j.cold(400); a != 1 || b != 0 {
			t.Errorf("the keys are %d and %d", a, b)
		}
	}
}

// TestColdReads: all ways to read give the newest value of each key, also if no more files may stay open, if
// no block is cached, and if reads are slow.
func TestColdReads(t *testing.T) {
	const keys = 3000
	for name, before := range map[string]func(c *Cold){
		"usual":      func(*Cold) {},
		"slow":       func(c *Cold) { c.slow = slowCalls },
		"many files": func(*Cold) { openFiles.Store(maxOpenFiles) },
		"no memory":  func(c *Cold) { c.budget = func() int64 { return 1 }; c.indexBytes.Store(2 * minCacheBytes) },
	} {
		t.Run(name, func(t *testing.T) {
			open := openFiles.Load()
			t.Cleanup(func() { openFiles.Store(open) })
			j := newJob(t, objstore.NewMemory("test"), "e1.n1")
			c := &j.list.cold
			j.open()
			for _, n := range []uint64{keys, 2000, 1000} {
				j.mustCut(n)
			}
			var all [][]byte
			for k := range uint64(keys + 10) {
				all = append(all, fullKey(k))
			}
			slices.SortFunc(all, bytes.Compare)
			seen := 0
			check := func(key, value []byte, ok bool) {
				k := int64(binary.BigEndian.Uint64(key[6:]))
				if ok != (k < keys) || ok && j.decode(value) != 2-k/1000 {
					t.Fatalf("key %d is %x, %v", k, value, ok)
				}
				if ok {
					seen++
				}
			}
			for some := range slices.Chunk(all, 31) {
				before(c)
				err := c.GetMany(some, func(i int, value []byte, ok bool) error { check(some[i], value, ok); return nil })
				for _, key := range some {
					err = errors.Join(err, c.Scan(key, key, func(key, value []byte) bool { check(key, value, true); return true }))
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			for from := []byte{0, 0}; from != nil; { // in slices, with a change of the list between some
				at, n := from, 0
				from = nil
				err := c.Walk(at, statebackend.GroupEnd(stream.AllKeyGroups.Last), func(key, value []byte) bool {
					if n++; n > 100 {
						from = bytes.Clone(key)
						return false
					}
					check(key, value, true)
					return true
				})
				if err != nil {
					t.Fatal(err)
				}
				if seen%700 == 0 {
					j.list.version.Add(1)
					j.cuts.Resolve()
				}
			}
			if seen != 3*keys {
				t.Errorf("%d values were read, want %d", seen, 3*keys)
			}
		})
	}
}

// TestColdFindsDamage: a changed byte in a block is reported as damage of the snapshot, by each way to read.
func TestColdFindsDamage(t *testing.T) {
	j := newJob(t, objstore.NewMemory("test"), "e1.n1")
	j.mustCut(50)
	path := j.open()[0].path
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[100]++
	if err := os.WriteFile(path, b, 0o644); err != nil {
		t.Fatal(err)
	}
	_, _, err = j.list.cold.Get(nil, fullKey(7))
	for _, err := range []error{err, j.list.cold.Scan(fullKey(7), fullKey(7), func(_, _ []byte) bool { return true })} {
		if !errors.Is(err, statebackend.ErrCorrupt) {
			t.Errorf("the read ends with %v", err)
		}
	}
}

// TestIndexIsMappedLater: while no file can be created, an index serves from the heap. It is mapped
// after the next change of the list, and unmapped when its run leaves.
func TestIndexIsMappedLater(t *testing.T) {
	j, before := newJob(t, objstore.NewMemory("test"), "e1.n1"), MappedBytes()
	j.list.o.Cold = true
	j.open()
	j.mustCut(200_000)
	cold, dir := &j.list.cold, j.list.o.Dir
	j.list.o.Dir += "/missing"
	if v := j.cold(7); v != 0 || MappedBytes() != before {
		t.Errorf("the key is %d, and %d bytes are mapped", v, MappedBytes()-before)
	}
	j.list.o.Dir = dir
	j.mustCut(1)
	if heap := cold.indexBytes.Load(); heap != 0 || MappedBytes() == before || j.cold(7) != 0 {
		t.Errorf("%d bytes are on the heap, and %d are mapped", heap, MappedBytes()-before)
	}
	s := j.begin(1)
	s.MakeFull()
	if _, err := s.Finish(t.Context()); err != nil {
		t.Fatal(err)
	}
	j.cuts.Resolve()
	j.list.removing.Wait()
	if MappedBytes() != before {
		t.Errorf("%d bytes are mapped after the merge", MappedBytes()-before)
	}
}
