package run

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// op is one call of a Writer.
type op struct {
	kind       Kind
	key, value string
}

// model is an ordered map with the entries of a list of runs. Keys of state 2 have lists, in the
// form that readList returns.
type model map[string]string

// isList reports whether a key of these tests has a list.
func isList(k string) bool { return k[5] == 2 }

// readList returns the elements of a list (of one byte each), each with its schema before it.
func readList(v string) string {
	e, payload, err := statebackend.DecodeEnvelope([]byte(v))
	if err != nil {
		panic(err)
	}
	pieces, err := statebackend.SplitList(nil, e, payload)
	if err != nil {
		panic(err)
	}
	var s []byte
	for _, p := range pieces {
		if uint64(len(p.Elements)) != p.Count {
			panic(fmt.Sprintf("%d elements of one byte in %x", p.Count, p.Elements))
		}
		for _, b := range p.Elements {
			s = append(s, byte('0'+p.Schema), b)
		}
	}
	return string(s)
}

// apply applies the entries of a run.
func (m model) apply(ops []op, groups stream.KeyGroupRange) {
	visible := func(k string) bool { return groups.Contains(statebackend.GroupOf([]byte(k))) }
	for _, o := range ops {
		if !visible(o.key) {
			continue
		}
		switch o.kind {
		case KindSet:
			m[o.key] = o.value
			if isList(o.key) {
				m[o.key] = readList(o.value)
			}
		case KindMerge:
			m[o.key] += readList(o.value)
		case KindDelete:
			delete(m, o.key)
		}
	}
}

var testGroups = []stream.KeyGroup{0, 1, 2, 255, 256, 300, 65534, 65535}

func randomKey(r *rand.Rand) string {
	b := binary.BigEndian.AppendUint16(nil, uint16(testGroups[r.IntN(len(testGroups))]))
	b = binary.BigEndian.AppendUint32(b, uint32(1+r.IntN(2)))
	for range r.IntN(3) {
		b = append(b, byte('a'+r.IntN(3)))
	}
	return string(b)
}

// randomOps makes the calls of one run, in order.
func randomOps(r *rand.Rand) (ops []op) {
	entries := map[string]op{}
	for range r.IntN(60) {
		k := randomKey(r)
		switch {
		case r.IntN(3) == 0:
			entries[k] = op{KindDelete, k, ""}
		case isList(k):
			n := 1 + r.IntN(3)
			elements := make([]byte, n)
			for i := range elements {
				elements[i] = byte('a' + r.IntN(26))
			}
			v := append(statebackend.AppendEnvelope(nil, statebackend.Envelope{Kind: kindList, Schema: uint64(r.IntN(2))}), byte(n))
			entries[k] = op{[]Kind{KindSet, KindMerge, KindMerge}[r.IntN(3)], k, string(append(v, elements...))}
		default:
			v := statebackend.AppendEnvelope(nil, statebackend.Envelope{Kind: 1, Schema: uint64(r.IntN(2))})
			entries[k] = op{KindSet, k, fmt.Sprintf("%s%d", v, r.IntN(1000))}
		}
	}
	keys := slices.Sorted(maps.Keys(entries))
	for _, k := range keys {
		ops = append(ops, entries[k])
	}
	return ops
}

func write(t testing.TB, o Options, ops []op) Run {
	t.Helper()
	w, err := NewWriter(o)
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range ops {
		if err := w.Add(Entry{Key: []byte(o.key), Value: []byte(o.value), Kind: o.kind}); err != nil {
			t.Fatal(err)
		}
	}
	r, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func collect(t testing.TB, s Source) model {
	t.Helper()
	m := model{}
	last := ""
	for e, ok := s.Next(); ok; e, ok = s.Next() {
		if e.Kind != KindSet || string(e.Key) <= last {
			t.Fatalf("kind %d, key %x after %x", e.Kind, e.Key, last)
		}
		last = string(e.Key)
		m[last] = string(e.Value)
		if isList(last) {
			m[last] = readList(m[last])
		}
	}
	if err := s.Err(); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return m
}

func mustEqual(t testing.TB, what string, got, want model) {
	t.Helper()
	if maps.Equal(got, want) {
		return
	}
	for _, k := range slices.Sorted(maps.Keys(want)) {
		if g, ok := got[k]; !ok || g != want[k] {
			t.Errorf("%s: key %x: got %q (%v), want %q", what, k, g, ok, want[k])
		}
	}
	for _, k := range slices.Sorted(maps.Keys(got)) {
		if _, ok := want[k]; !ok {
			t.Errorf("%s: key %x: ghost %q", what, k, got[k])
		}
	}
	t.FailNow()
}

func randomRange(r *rand.Rand) stream.KeyGroupRange {
	a, b := testGroups[r.IntN(len(testGroups))], testGroups[r.IntN(len(testGroups))]
	return stream.KeyGroupRange{First: min(a, b), Last: max(a, b)}
}

func randomOptions(r *rand.Rand, fs vfs.FS, id string) Options {
	return Options{
		ID: id, Dir: "/runs", Folder: "shared", FS: fs,
		Schemas:     []Schema{{1, []byte{byte(r.IntN(2))}}}, // values name ordinal 0 or 1
		TargetSize:  []int64{1, 700, 1200, 0}[r.IntN(4)],
		BlockSize:   []int{1, 64, 0}[r.IntN(3)],
		Compression: Compression(r.IntN(2)),
		InlineLimit: []int{0, 1500}[r.IntN(2)],
		Plain:       r.IntN(2) == 0,
	}
}

// world is a random list of runs on a MemFS with the calls that made it.
type world struct {
	fs   vfs.FS
	open Opener
	list List
	ops  [][]op

	operands int // in merged runs
}

func newWorld(t testing.TB, r *rand.Rand) *world {
	w := &world{fs: vfs.NewMem()}
	if err := w.fs.MkdirAll("/runs", 0o755); err != nil {
		t.Fatal(err)
	}
	w.open = LocalOpener(w.fs, "/runs")
	for i := range 1 + r.IntN(7) {
		o := randomOptions(r, w.fs, fmt.Sprintf("e1.n1-%d", i))
		ops := randomOps(r)
		run := write(t, o, ops)
		if run.Empty() != (len(ops) == 0) {
			t.Fatalf("%d ops: empty is %v", len(ops), run.Empty())
		}
		if !run.Empty() {
			w.list, w.ops = append(w.list, run), append(w.ops, ops)
		}
	}
	l, err := FromProto(w.list.Proto())
	if err != nil {
		t.Fatal(err)
	}
	w.list = l
	return w
}

func (w *world) model(groups stream.KeyGroupRange) model {
	m := model{}
	for i, ops := range w.ops {
		if v, ok := w.list[i].Visible.Intersect(groups); ok {
			m.apply(ops, v)
		}
	}
	return m
}

// TestModel: reading, clipping, rebasing and seeking in random lists of runs equal an
// ordered map.
func TestModel(t *testing.T) {
	files, inline, rebased, operands := 0, 0, 0, 0
	for seed := range uint64(150) {
		r := rand.New(rand.NewPCG(seed, 1))
		w := newWorld(t, r)
		ctx := t.Context()
		for _, run := range w.list {
			files += len(run.Files)
			if run.Inline != nil {
				inline++
			}
			if err := run.Verify(ctx, w.open); err != nil {
				t.Fatal(err)
			}
		}
		name := func(s string) string { return fmt.Sprintf("seed %d: %s", seed, s) }
		want := w.model(stream.AllKeyGroups)
		mustEqual(t, name("read"), collect(t, w.list.Read(ctx, w.open, stream.AllKeyGroups)), want)
		groups := randomRange(r)
		mustEqual(t, name("clip"), collect(t, w.list.Read(ctx, w.open, groups)), w.model(groups))
		if len(w.list) > 0 {
			rebased++
			w.rebase(t, r, name("rebase"))
			operands += w.operands
		}
		w.checkCursors(t, r, name("cursors"), want)
	}
	if files < 250 || inline < 25 || rebased < 100 || operands < 100 {
		t.Fatalf("the test did not take its path: %d files, %d inline, %d rebased, %d operands", files, inline, rebased, operands)
	}
}

// rebase merges adjacent runs within groups, and reads the list with the merged one in
// their place.
func (w *world) rebase(t *testing.T, r *rand.Rand, name string) {
	from := r.IntN(len(w.list))
	to := from + 1 + r.IntN(len(w.list)-from)
	groups := randomRange(r)
	wr, err := NewWriter(randomOptions(r, w.fs, "e1.n1-rebased"))
	if err != nil {
		t.Fatal(err)
	}
	merged := Merge(w.list[from:to].iters(t.Context(), w.open, groups), from == 0)
	if err := errors.Join(Copy(t.Context(), wr, merged), merged.Close()); err != nil {
		t.Fatal(err)
	}
	run, err := wr.Finish()
	if err != nil {
		t.Fatal(err)
	}
	list := slices.Clone(w.list[:from])
	if !run.Empty() {
		list = append(list, run)
	}
	list = append(list, w.list[to:]...)
	mustEqual(t, name, collect(t, list.Clip(groups).Read(t.Context(), w.open, stream.AllKeyGroups)), w.model(groups))
	if !run.Empty() {
		it := NewIter(t.Context(), run, w.open, stream.AllKeyGroups)
		for e, ok := it.Next(); ok; e, ok = it.Next() {
			if from == 0 && e.Kind != KindSet {
				t.Fatalf("%s: kind %d of %x in the oldest run", name, e.Kind, e.Key)
			}
			if e.Kind == KindMerge {
				w.operands++
			}
		}
		it.Close()
	}
}

// indexes returns the Index of each file of the list, oldest run first.
func (w *world) indexes(t *testing.T) (all []*Index) {
	for _, r := range w.list {
		all = append(all, indexesOf(t, r, w.open)...)
	}
	return all
}

func indexesOf(t *testing.T, r Run, open Opener) (all []*Index) {
	for n := range max(1, len(r.Files)) {
		var file objstore.Reader
		var err error
		if r.Inline == nil {
			if file, err = open(t.Context(), r.Files[n].Name); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { file.Close() })
		}
		x, err := r.ReadIndex(t.Context(), n, file, true)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, x)
	}
	return all
}

// seek merges the entries of the files in [lo, hi), which it reads by Cursors.
func seek(files []*Index, lo, hi string) Source {
	var sources []Source
	for _, x := range files {
		c := &Cursor{}
		c.Seek(x, []byte(lo), []byte(hi))
		sources = append(sources, c)
	}
	return Merge(sources, true)
}

// checkCursors compares ranges that begin and end at, before and after random keys, and single keys, with want.
func (w *world) checkCursors(t *testing.T, r *rand.Rand, name string, want model) {
	files, keys := w.indexes(t), append(slices.Sorted(maps.Keys(want)), "\xff\xff\xff")
	near := func() string {
		k := keys[r.IntN(len(keys))]
		return []string{k, k + "\x00", k[:len(k)-1]}[r.IntN(3)]
	}
	for range 10 {
		lo, hi, part := near(), near(), maps.Clone(want)
		maps.DeleteFunc(part, func(k, _ string) bool { return k < lo || k >= hi })
		mustEqual(t, name, collect(t, seek(files, lo, hi)), part)
	}
	var c Cursor // one for all, so that it often has the block already
	for _, x := range files {
		for range 20 {
			k, all := near(), Cursor{}
			all.Seek(x, []byte{0}, nil)
			first, has := all.Next()
			for has && string(first.Key) < k {
				first, has = all.Next()
			}
			has = has && string(first.Key) == k
			if e, ok, err := lookUp(&c, x, []byte(k)); err != nil || ok != has || ok && (e.Kind != first.Kind || !bytes.Equal(e.Value, first.Value)) {
				t.Fatalf("%s: key %x: %v, %v, %v; want %v, %v", name, k, e, ok, err, first, has)
			}
		}
	}
}

// TestSharedRunListedTwice: after a rescale from 1 to 2 and back to 1 subtask, the list has the
// same run twice, each time for other groups, with newer runs between.
func TestSharedRunListedTwice(t *testing.T) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 2))
		w := newWorld(t, r)
		if len(w.list) < 3 {
			continue
		}
		low, high := stream.KeyGroupRange{First: 0, Last: 255}, stream.KeyGroupRange{First: 256, Last: 65535}
		base, a, b := w.list[0], w.list[1], w.list[2]
		list := append(List{base, a}.Clip(low), List{base, b}.Clip(high)...)
		want := model{}
		want.apply(w.ops[0], stream.AllKeyGroups)
		want.apply(w.ops[1], low)
		want.apply(w.ops[2], high)
		mustEqual(t, fmt.Sprint("seed ", seed), collect(t, list.Read(t.Context(), w.open, stream.AllKeyGroups)), want)
		if n := list.Overlap(); n > 2 {
			t.Fatalf("overlap %d", n)
		}
	}
}

// TestReadFromStore: an uploaded run has the entries that were written.
func TestReadFromStore(t *testing.T) {
	dir := t.TempDir()
	o := Options{ID: "e1.n1-0", Dir: dir, Folder: "job/shared", TargetSize: 1}
	ops := randomOps(rand.New(rand.NewPCG(5, 5)))
	r := write(t, o, ops)
	s, err := objstore.OpenFS(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	upload(t, r, s, nil, dir)
	want := model{}
	want.apply(ops, stream.AllKeyGroups)
	mustEqual(t, "read", collect(t, List{r}.Read(t.Context(), s.Open, stream.AllKeyGroups)), want)
	if err := r.Verify(t.Context(), s.Open); err != nil {
		t.Fatal(err)
	}
}

// TestBubbles: runs are written and read in one synctest bubble after another (Pebble
// pools channels in its older table formats, which a second bubble may not touch).
func TestBubbles(t *testing.T) {
	for seed := range uint64(3) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, rand.New(rand.NewPCG(seed, 4)))
			mustEqual(t, "read", collect(t, w.list.Read(t.Context(), w.open, stream.AllKeyGroups)), w.model(stream.AllKeyGroups))
		})
	}
}
