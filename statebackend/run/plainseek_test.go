package run

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// checkSeeks compares the cursors of a plain file and an SSTable with the same entries. Keys of few
// letters are often prefixes of each other, and some need more than a byte for their length.
func checkSeeks(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 3))
	random := func() string {
		b := make([]byte, []int{0, 0, 0, 130}[r.IntN(4)], 140)
		for range r.IntN(7) {
			b = append(b, "\x00a\xff"[r.IntN(3)])
		}
		return key(1, string(b))
	}
	keys := make([]string, 1+r.IntN(300))
	for i := range keys {
		keys[i] = random()
	}
	slices.Sort(keys)
	var ops []op
	for _, k := range slices.Compact(keys) {
		ops = append(ops, []op{{KindDelete, k, ""}, {KindSet, k, "v"}, {KindSet, k, k}}[r.IntN(3)])
	}
	var files [2]*Index
	for i := range files {
		o := Options{ID: "r", Dir: t.TempDir(), InlineLimit: 1 << 20, BlockSize: 1 << r.IntN(14), Plain: i == 0}
		files[i] = indexesOf(t, write(t, o, ops), nil)[0]
	}
	cursors := [2]Cursor{{Cache: &BlockCache{Limit: int64(r.IntN(3)) << 12}}}
	for range 200 {
		lo, hi, n := random(), random(), r.IntN(20)
		var got [2][]op
		for i := range cursors {
			c := &cursors[i]
			c.Seek(files[i], []byte(lo), []byte(hi))
			for e, ok := c.Next(); ok && len(got[i]) <= n; e, ok = c.Next() {
				got[i] = append(got[i], op{e.Kind, string(e.Key), string(e.Value)})
			}
			if err := c.Err(); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(got[0], got[1]) {
			t.Fatalf("seed %d: [%x, %x) has %x, want %x", seed, lo, hi, got[0], got[1])
		}
	}
}

func TestPlainSeeks(t *testing.T) {
	for seed := range uint64(40) {
		checkSeeks(t, seed)
	}
}

func FuzzPlainSeeks(f *testing.F) {
	f.Add(uint64(1000))
	f.Fuzz(checkSeeks)
}

// TestPlainSeekFindsDamage: a cursor returns no entry of a block with a wrong byte, also when it is
// asked again.
func TestPlainSeekFindsDamage(t *testing.T) {
	r := write(t, Options{ID: "r", Dir: t.TempDir(), InlineLimit: 1 << 20, Plain: true}, []op{{KindSet, key(1, "a"), "value"}})
	x := indexesOf(t, r, nil)[0]
	first, _ := x.verified(0)
	for i := range first.size + sumSize {
		damaged := slices.Clone(r.Inline)
		damaged[i] ^= 1
		x.r = objstore.BytesReader(damaged)
		c := Cursor{Cache: &BlockCache{Limit: 1 << 20}}
		for range 2 {
			if _, ok, err := c.Get(x, []byte(key(1, "a"))); ok || !errors.Is(err, ErrCorrupt) {
				t.Fatalf("byte %d: found %t, %v", i, ok, err)
			}
		}
	}
}

// TestChunkLong: a plain run continues with SSTables at its first long value.
func TestChunkLong(t *testing.T) {
	for short := range 2 {
		dir, ops := t.TempDir(), append([]op{{KindSet, key(1, "A"), "short"}}[:short], longOps()...)
		r := write(t, Options{ID: "r", Dir: dir, InlineLimit: 100, Plain: true, ChunkLong: true}, ops)
		if r.Plain != (short == 1) || len(r.Files) != short+1 {
			t.Fatalf("%d short values: plain: %t, %d files", short, r.Plain, len(r.Files))
		}
		open := LocalOpener(nil, dir)
		it := NewIter(t.Context(), r, open, stream.AllKeyGroups)
		for _, want := range ops {
			if e, ok := it.Next(); !ok || (op{e.Kind, string(e.Key), string(e.Value)}) != want {
				t.Fatalf("key %x is wrong: %v", want.key, it.Err())
			}
		}
		if err := errors.Join(it.Close(), r.Verify(t.Context(), open)); err != nil {
			t.Fatal(err)
		}
		var c Cursor
		if e, ok, err := c.Get(indexesOf(t, r, open)[short], []byte(key(1, "a"))); !ok || e.Rest == 0 {
			t.Errorf("the long value is not in chunks: %t, %v", ok, err)
		}
	}
}

// TestLongKeyEndsPlain: a long key, also that of a tombstone, is not put into a plain file's index.
func TestLongKeyEndsPlain(t *testing.T) {
	long := key(1, string(make([]byte, maxPlainKey)))
	for _, o := range []op{{KindSet, long, "v"}, {KindDelete, long, ""}} {
		if r := write(t, Options{ID: "r", Dir: t.TempDir(), Plain: true, ChunkLong: true}, []op{o}); r.Plain {
			t.Errorf("kind %d: the run is plain", o.kind)
		}
	}
}

// TestBoundsOfLongKeys: the bounds of a file are short, unless it ends between keys with a long common
// beginning, and they enclose its keys and no others.
func TestBoundsOfLongKeys(t *testing.T) {
	tail := strings.Repeat("x", 5000)
	for _, c := range []struct {
		name, last, next string
		longest          int
	}{
		{"different", "a" + tail, "b" + tail, 300},
		{"highest bytes", "a" + strings.Repeat("\xff", 400) + tail, "b" + tail, 500},
		{"common beginning", tail[:1000] + "a" + tail, tail[:1000] + "b" + tail, 1100},
		{"prefix", tail, tail + "x", 5100},
	} {
		keys := [][]byte{[]byte(key(1, c.last)), []byte(key(1, c.next))}
		w, err := NewWriter(Options{ID: "r", Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		err = errors.Join(w.Delete(keys[0]), w.closeFile(keys[1]), w.Delete(keys[1]))
		r, finished := w.Finish()
		if err := errors.Join(err, finished); err != nil || len(r.Files) != 2 {
			t.Fatalf("%s: %d files, %v", c.name, len(r.Files), err)
		}
		for i, f := range r.Files {
			if bytes.Compare(f.Smallest, keys[i]) > 0 || bytes.Compare(f.Largest, keys[i]) < 0 || max(len(f.Smallest), len(f.Largest)) > c.longest {
				t.Errorf("%s: file %d has bounds of %d and %d bytes, which are too long or exclude its key", c.name, i, len(f.Smallest), len(f.Largest))
			}
		}
		if bytes.Compare(r.Files[0].Largest, r.Files[1].Smallest) >= 0 {
			t.Errorf("%s: the files overlap", c.name)
		}
	}
}
