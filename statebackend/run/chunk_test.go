package run

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// listOf returns a list whose elements are the bytes of s.
func listOf(kind metapb.StateKind, schema uint64, s string) string {
	piece := statebackend.ListPiece{Schema: schema, Count: uint64(len(s)), Elements: []byte(s)}
	return string(statebackend.AppendList(nil, statebackend.Envelope{Kind: uint8(kind)}, []statebackend.ListPiece{piece}))
}

// longOps returns the entries in testdata/v4. They may never change.
func longOps() []op {
	return []op{
		{KindSet, key(1, "a"), listOf(metapb.StateKind_STATE_KIND_LIST, 0, strings.Repeat("a", 300_000))},
		{KindMerge, key(1, "b"), listOf(metapb.StateKind_STATE_KIND_LIST, 0, strings.Repeat("bc", 140_000))},
		{KindMerge, key(1, "c"), listOf(metapb.StateKind_STATE_KIND_MAP, 0, "operand of a map")},
		{KindDelete, key(2, "d"), ""},
	}
}

// TestGoldenChunks: every later version reads files of version 4.
func TestGoldenChunks(t *testing.T) {
	dir := filepath.Join("testdata", "v4")
	if *rewrite {
		b, err := protojson.MarshalOptions{Multiline: true}.Marshal(write(t, Options{ID: "e7.n2-41", Dir: dir}, longOps()).Proto())
		if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "run.json"), append(b, '\n'), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	r, open := goldenList(t, dir)[0], LocalOpener(nil, dir)
	if err := errors.Join(r.Verify(t.Context(), open), r.CheckFile(t.Context(), 0, open)); err != nil {
		t.Fatal(err)
	}
	it := NewIter(t.Context(), r, open, stream.AllKeyGroups)
	defer it.Close()
	for _, want := range longOps() {
		if e, ok := it.Next(); !ok || (op{e.Kind, string(e.Key), string(e.Value)}) != want || e.Rest != 0 {
			t.Fatalf("key %q of kind %d has %d bytes: %v", e.Key, e.Kind, len(e.Value), it.Err())
		}
	}
	if p := it.table.prop; p.Chunks != 8 || p.Entries != 4 || p.Operands != 2 {
		t.Errorf("properties %+v", p)
	}
}

// A merge in chunks gives the same value as one in memory, without ever having more than a chunk.
func TestMergeInChunks(t *testing.T) {
	k := key(1, "k")
	list := func(kind Kind, c string, n int) op {
		return op{kind, k, listOf(metapb.StateKind_STATE_KIND_LIST, 0, strings.Repeat(c, n))}
	}
	long, short, gone := list(KindSet, "a", 400_000), list(KindSet, "b", 5), op{KindDelete, k, ""}
	more, little := list(KindMerge, "c", 300_000), list(KindMerge, "d", 150_000)
	for i, c := range []struct {
		runs []op // oldest first
		want []op // the parts of the value
	}{
		{[]op{long}, []op{long}},
		{[]op{long, little, more}, []op{long, little, more}},
		{[]op{short, little, little}, []op{short, little, little}},
		{[]op{long, more, short}, []op{short}},
		{[]op{long, gone, more}, []op{more}},
		{[]op{more, long}, []op{long}},
	} {
		var runs List
		dir := t.TempDir()
		for n, o := range c.runs {
			around := []op{{KindSet, key(1, "a"), short.value}, o, {KindSet, key(1, "z"), short.value}}
			runs = append(runs, write(t, Options{ID: string(rune('a' + n)), Dir: dir, Unsynced: true}, around))
		}
		w, err := NewWriter(Options{ID: "merged", Dir: dir, Unsynced: true})
		if err != nil {
			t.Fatal(err)
		}
		m := runs.Read(t.Context(), LocalOpener(nil, dir), stream.AllKeyGroups)
		m.Chunked = func([]byte, int64) bool { return true }
		err = Each(t.Context(), m, func(e Entry) error {
			if len(e.Value) > chunkSize {
				t.Errorf("case %d: an entry of %d bytes", i, len(e.Value))
			}
			return w.Add(e)
		})
		merged, finished := w.Finish()
		if err := errors.Join(err, finished, m.Close()); err != nil {
			t.Fatal(err)
		}
		var parts [][]byte
		for _, o := range c.want {
			parts = append(parts, []byte(o.value))
		}
		want, err := statebackend.JoinLists(nil, parts...)
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range []List{runs, {merged}} {
			m, n := l.Read(t.Context(), LocalOpener(nil, dir), stream.AllKeyGroups), 0
			err := Each(t.Context(), m, func(e Entry) error {
				if n++; string(e.Key) == k && !bytes.Equal(e.Value, want) {
					t.Errorf("case %d: the value has %d bytes, want %d or others", i, len(e.Value), len(want))
				}
				return nil
			})
			if err := errors.Join(err, m.Close()); err != nil || n != 3 {
				t.Errorf("case %d: %d entries, %v", i, n, err)
			}
		}
	}
}
