package run

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// variedOps returns sorted entries of all kinds, with keys that are prefixes of others, and with
// values from empty to several chunks.
func variedOps(r *rand.Rand) (ops []op) {
	entries := map[string]op{}
	longest := []int{1, 20, 600, 9000}[r.IntN(4)]
	for range 1 + r.IntN(1500) {
		k := key(uint16(r.IntN(40)), strings.Repeat("k", r.IntN(3)*20)+fmt.Sprint(r.IntN(2000)))
		value := make([]byte, r.IntN(longest))
		if r.IntN(1000) == 0 {
			value = make([]byte, MaxWhole+1+r.IntN(chunkSize))
		}
		for i := range len(value) / 2 {
			value[i] = byte(r.Uint32())
		}
		entries[k] = op{[]Kind{KindSet, KindMerge}[r.IntN(2)], k, string(value)}
		if r.IntN(5) == 0 {
			entries[k] = op{KindDelete, k, ""}
		}
	}
	for _, k := range slices.Sorted(maps.Keys(entries)) {
		ops = append(ops, entries[k])
	}
	return ops
}

// writeWithPebble returns the SSTable that Pebble's own writer makes of ops.
func writeWithPebble(t *testing.T, o Options, ops []op) []byte {
	to := newSink(math.MaxInt, &o, nil)
	w := sstable.NewRawWriter(to, sstable.WriterOptions{
		TableFormat: sstable.TableFormatPebblev7, MergerName: MergerName, BlockSize: o.BlockSize, FilterPolicy: filterPolicy,
		IndexBlockSize: math.MaxInt32, Compression: sstable.NoCompression, DisableValueBlocks: true,
	})
	for _, o := range ops {
		size := MaxWhole
		if len(o.value) > MaxWhole {
			size = chunkSize
		}
		for rest, kind, first := o.value, o.kind, true; first || rest != ""; kind, first = KindSet, false {
			chunk := rest[:min(size, len(rest))]
			rest = rest[len(chunk):]
			k := sstable.InternalKey{UserKey: []byte(o.key)}
			assign(&k.Trailer, uint64(len(rest))<<8|storedKinds[kind])
			if err := w.Add(k, []byte(chunk), false); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return to.buf
}

// pebbleView is what Pebble's reader finds in an SSTable.
type pebbleView struct {
	entries    []string
	filter     string
	properties string // those that do not depend on where blocks end
	dataSize   uint64
}

// readWithPebble reads an SSTable, and lets Pebble validate its blocks.
func readWithPebble(t *testing.T, file []byte) (v pebbleView) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	r, err := sstable.NewMemReader(file, sstable.ReaderOptions{})
	check(err)
	defer r.Close()
	check(r.ValidateBlockChecksums())
	content := func(h block.Handle) []byte {
		var b blockBuffer
		copy(b.room(h), file[h.Offset:])
		data, err := b.open(block.ChecksumTypeCRC32c, h)
		check(err)
		return data
	}
	layout, err := r.Layout()
	check(err)
	for _, h := range layout.Data {
		check(new(colblk.DataBlockValidator).Validate(content(h.Handle), sstable.DefaultComparer, &keySchema))
	}
	h, _ := layout.FilterByName(filterBlockName)
	v.filter = string(content(h))

	p, err := r.ReadPropertiesBlock(t.Context(), nil)
	check(err)
	if p.NumDataBlocks != uint64(len(layout.Data)) || p.DataSize != layout.Index[0].Offset || p.IndexSize != layout.Index[0].Length {
		t.Fatalf("the properties\n%s\ndo not agree with the layout %+v", &p, layout)
	}
	v.dataSize = p.DataSize
	v.properties = fmt.Sprintln(r.Attributes, p.NumEntries, p.NumDeletions, p.NumMergeOperands, p.RawKeySize, p.RawValueSize,
		p.RawPointTombstoneKeySize, p.ComparerName, p.MergerName, p.KeySchemaName, p.FilterPolicyName, p.FilterSize, p.IndexType)

	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	check(err)
	for kv := it.First(); kv != nil; kv = it.Next() {
		v.entries = append(v.entries, fmt.Sprintf("%q %d %x", kv.K.UserKey, kv.K.Trailer, digest(kv.InPlaceValue())))
	}
	check(it.Close())
	return v
}

// TestTablesEqualPebbles: Pebble finds the same in a file of Writer as in one of its own writer, the
// file is as small, and a Cursor finds each entry in it.
func TestTablesEqualPebbles(t *testing.T) {
	var ours, theirs uint64
	for seed := range uint64(24) {
		r := rand.New(rand.NewPCG(seed, 2))
		ops := variedOps(r)
		o := Options{ID: "e1.n1-0", BlockSize: []int{1, 300, 4 << 10, 32 << 10}[r.IntN(4)], Filter: true, InlineLimit: math.MaxInt32}
		o.Compression = Compression(r.IntN(2))
		run := write(t, o, ops)
		got, want := readWithPebble(t, run.Inline), readWithPebble(t, writeWithPebble(t, o, ops))
		if !slices.Equal(got.entries, want.entries) || got.filter != want.filter || got.properties != want.properties {
			t.Fatalf("seed %d: %d entries, want %d; filters are equal: %v; properties\n%swant\n%s",
				seed, len(got.entries), len(want.entries), got.filter == want.filter, got.properties, want.properties)
		}
		if o.Compression == NoCompression {
			ours, theirs = ours+got.dataSize, theirs+want.dataSize
		}
		x, err := run.ReadIndex(t.Context(), 0, objstore.BytesReader(nil), true)
		if err != nil {
			t.Fatal(err)
		}
		var c Cursor
		for _, i := range r.Perm(len(ops)) {
			o := ops[i]
			e, ok, err := lookUp(&c, x, []byte(o.key))
			if !ok || e.Kind != o.kind || len(e.Value)+int(e.Rest) != len(o.value) || !bytes.HasPrefix([]byte(o.value), e.Value) {
				t.Fatalf("seed %d: key %q: found %v, kind %d, %d+%d bytes, %v", seed, o.key, ok, e.Kind, len(e.Value), e.Rest, err)
			}
		}
	}
	if ours == 0 || ours > theirs+theirs/1000 {
		t.Errorf("data blocks take %d bytes, and Pebble's %d", ours, theirs)
	}
}

// TestChainedRuns: a merge has the same entries if adjacent runs share an Iter wherever Chain allows it.
func TestChainedRuns(t *testing.T) {
	chained := 0
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 3))
		w := newWorld(t, r)
		for i, run := range w.list {
			if clipped, ok := run.Clip(randomRange(r)); ok {
				w.list[i] = clipped
			}
		}
		for _, groups := range []stream.KeyGroupRange{stream.AllKeyGroups, randomRange(r)} {
			var sources []Source
			for _, run := range w.list {
				if n := len(sources); n > 0 && sources[n-1].(*Iter).Chain(run, w.open) {
					chained++
				} else {
					sources = append(sources, NewIter(t.Context(), run, w.open, groups))
				}
			}
			mustEqual(t, fmt.Sprint("seed ", seed), collect(t, Merge(sources, true)), w.model(groups))
		}
	}
	if chained < 100 {
		t.Fatalf("the test did not take its path: %d runs were chained", chained)
	}
}
