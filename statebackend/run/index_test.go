package run

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirstream/weir/statebackend/objstore"
)

// countedReads counts the reads of a file.
type countedReads struct {
	objstore.Reader
	n int
}

func (r *countedReads) ReadAt(p []byte, off int64) (int, error) {
	r.n++
	return r.Reader.ReadAt(p, off)
}

// TestCursorReads: a key takes one read, a key that the filter excludes none, and a range of many blocks few,
// or none if they are in the cache.
func TestCursorReads(t *testing.T) {
	const keys = 5000
	var ops []op
	for i := range keys {
		ops = append(ops, op{KindSet, key(1, fmt.Sprintf("%05d", i)), strings.Repeat("v", 100)})
	}
	dir := t.TempDir()
	r := write(t, Options{ID: "e1.n1-0", Dir: dir, BlockSize: 4 << 10, Filter: true, Compression: NoCompression}, ops)
	b, err := os.ReadFile(filepath.Join(dir, r.Files[0].Base()))
	if err != nil {
		t.Fatal(err)
	}
	file := &countedReads{Reader: objstore.BytesReader(b)}
	x, err := r.ReadIndex(t.Context(), 0, file, true)
	if err != nil {
		t.Fatal(err)
	}
	var c Cursor
	for _, want := range []struct {
		key   string
		found bool
		reads int
	}{{"03000", true, 1}, {"03000", true, 0}, {"01000", true, 1}, {"02000x", false, 0}} {
		file.n = 0
		if _, ok, err := lookUp(&c, x, []byte(key(1, want.key))); err != nil || ok != want.found || file.n != want.reads {
			t.Errorf("%+v: found %v with %d reads, %v", want, ok, file.n, err)
		}
	}
	file.n = 0
	if got := collect(t, seek([]*Index{x}, "\x00", "\xff")); len(got) != keys || file.n > 10 {
		t.Errorf("%d entries in %d reads", len(got), file.n)
	}
	for _, limit := range []int64{1 << 20, 20 << 10, 0} { // room for all blocks, for some, for none
		cache := &BlockCache{Limit: limit}
		for round := range 2 {
			c := &Cursor{Cache: cache}
			c.Seek(x, []byte{0}, []byte{0xff})
			file.n = 0
			if got := collect(t, c); len(got) != keys || cache.bytes > limit || (file.n == 0) != (round == 1 && limit == 1<<20) {
				t.Errorf("limit %d, round %d: %d entries in %d reads, %d bytes are kept", limit, round, len(got), file.n, cache.bytes)
			}
		}
	}
}

// lookUp reads a key as the cold tier does.
func lookUp(c *Cursor, x *Index, key []byte) (Entry, bool, error) {
	var p Probe
	p.Reset(key)
	if may, err := p.MayBeIn(x); !may {
		return Entry{}, false, err
	}
	return c.Get(x, key)
}
