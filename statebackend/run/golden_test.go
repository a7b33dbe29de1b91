package run

import (
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

var rewrite = flag.Bool("rewrite-golden", false, "write testdata of the newest format version again (never for a version that was released)")

// goldenOps returns the entries in testdata/v1, testdata/v2 and testdata/v3. They may never change.
func goldenOps(version int) (ops []op) {
	val := func(e statebackend.Envelope, s string) string { return string(statebackend.AppendEnvelope(nil, e)) + s }
	for g := range 4 {
		for i := range 40 {
			k := key(uint16(g), fmt.Sprintf("key-%03d", i))
			switch i % 8 {
			case 7:
				ops = append(ops, op{KindDelete, k, ""})
			case 6:
				ops = append(ops, op{KindSet, k, val(statebackend.Envelope{Kind: 3, Schema: 2, HasTime: true, Time: int64(i) - 20}, "with time")})
			default:
				ops = append(ops, op{KindSet, k, val(statebackend.Envelope{Kind: 1, Schema: uint64(i % 2)}, fmt.Sprintf("value %d of group %d", i, g))})
			}
		}
		if version < 2 {
			continue
		}
		list := string([]byte{0, byte(g), 0, 0, 0, 2})
		for i := range 10 {
			switch k := list + fmt.Sprintf("key-%03d", i); i % 4 {
			case 0:
				ops = append(ops, op{KindSet, k, val(statebackend.Envelope{Kind: 2}, "\x02ab")})
			case 1:
				ops = append(ops, op{KindMerge, k, val(statebackend.Envelope{Kind: 2, Schema: 2, HasTime: true, Time: int64(i)}, "\x01c")})
			case 2:
				ops = append(ops, op{KindSet, k, val(statebackend.Envelope{Kind: 2, Pieces: true}, "\x02\x00\x01\x01d\x02\x02\x02ef")})
			case 3:
				ops = append(ops, op{KindMerge, k, val(statebackend.Envelope{Kind: 2, Pieces: true, HasTime: true, Time: -1}, "\x02\x02\x01\x01g\x00\x01\x01h")})
			}
		}
	}
	return append(ops, op{KindSet, key(65535, "x"), val(statebackend.Envelope{Kind: 1}, "of the last group")})
}

// TestGolden: every later version reads the runs of earlier versions.
func TestGolden(t *testing.T) {
	for version, operands := range map[int]int{1: 0, 2: 20, 3: 20} {
		t.Run(fmt.Sprint("v", version), func(t *testing.T) { golden(t, version, operands) })
	}
}

func golden(t *testing.T, version, wantOperands int) {
	dir := filepath.Join("testdata", fmt.Sprint("v", version))
	if *rewrite && version == plainVersion {
		rewriteGolden(t, dir)
	}
	l := goldenList(t, dir)
	open := LocalOpener(nil, dir)
	if err := l[0].Verify(t.Context(), open); err != nil {
		t.Fatal(err)
	}
	if len(l[0].Files) < 3 || l[0].ID != "e7.n2-41" {
		t.Fatalf("%d files of run %s", len(l[0].Files), l[0].ID)
	}
	want := model{}
	want.apply(goldenOps(version), stream.AllKeyGroups)
	mustEqual(t, dir, collect(t, l.Read(t.Context(), open, stream.AllKeyGroups)), want)

	it := NewIter(t.Context(), l[0], open, stream.AllKeyGroups)
	defer it.Close()
	schemas, err := it.schemas()
	if err != nil || len(schemas) != 2 || schemas[1].State != 300 || string(schemas[1].Bytes) != "schema two" {
		t.Fatal(schemas, err)
	}
	tombstones, operands := 0, 0
	for e, ok := it.Next(); ok; e, ok = it.Next() {
		switch e.Kind {
		case KindDelete:
			tombstones++
		case KindMerge:
			operands++
		}
	}
	if it.Err() != nil || tombstones != 20 || operands != wantOperands {
		t.Fatalf("%d tombstones, %d operands, %v", tombstones, operands, it.Err())
	}
}

// TestRangeDeletionsAreRefused: earlier versions of the format allowed range deletions, and no
// release wrote them. A file that has one is refused, not read without it.
func TestRangeDeletionsAreRefused(t *testing.T) {
	dir := filepath.Join("testdata", "range-deletions")
	l := goldenList(t, dir)
	_, ok := NewIter(t.Context(), l[0], LocalOpener(nil, dir), stream.AllKeyGroups).Next()
	err := l[0].CheckFile(t.Context(), 0, LocalOpener(nil, dir))
	if ok || !errors.Is(err, ErrFormat) || errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "range deletions") {
		t.Fatalf("a run with range deletions: entry %v, error %v", ok, err)
	}
}

// goldenList reads the run list in dir.
func goldenList(t *testing.T, dir string) List {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "run.json"))
	if err != nil {
		t.Fatal(err)
	}
	var p metapb.Run
	if err := protojson.Unmarshal(b, &p); err != nil {
		t.Fatal(err)
	}
	l, err := FromProto([]*metapb.Run{&p})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// TestVersionsTogether: Cursors read runs of both versions, and operands of version 2 are appended to the lists of
// version 1.
func TestVersionsTogether(t *testing.T) {
	var files []*Index
	for version := 1; version <= 2; version++ {
		dir := filepath.Join("testdata", fmt.Sprint("v", version))
		for _, r := range goldenList(t, dir) {
			files = append(files, indexesOf(t, r, LocalOpener(nil, dir))...)
		}
	}
	got := collect(t, seek(files, "\x00\x01", "\x00\x02"))
	if list := got["\x00\x01\x00\x00\x00\x02key-001"]; list != "2c" {
		t.Errorf("the list is %q", list)
	}
	if v, ok := got[key(1, "key-007")]; ok {
		t.Errorf("a deleted key is %q", v)
	}
}

func rewriteGolden(t *testing.T, dir string) {
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	r := write(t, Options{
		ID: "e7.n2-41", Dir: dir, Folder: "shared", TargetSize: 1000, BlockSize: 512, Attempt: "e7.n2", Plain: true,
		Schemas: []Schema{{1, []byte("schema one")}, {300, []byte("schema two")}},
	}, goldenOps(plainVersion))
	b, err := protojson.MarshalOptions{Multiline: true}.Marshal(r.Proto())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "run.json"), append(b, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestLayout compares the encodings of format 4 byte by byte, and decodes those of earlier formats that differ.
func TestLayout(t *testing.T) {
	p := properties{
		ID: "e1.n1-0", Number: 3, Groups: stream.KeyGroupRange{First: 1, Last: 0x203}, Entries: 300, Operands: 4, Schemas: []Schema{{5, []byte("s")}},
	}
	const head, tail = "0765312e6e312d30" + "03" + "0d787868332d36342f7365656430" + "0001" + "0203" + "ac02", "00" + "01" + "05" + "0173"
	if got := hex.EncodeToString(p.append(nil)); got != "04"+head+"0400"+tail {
		t.Errorf("properties: %s, want %s", got, "04"+head+"0400"+tail)
	}
	second, _ := hex.DecodeString("02" + head + "04" + tail)
	if got, err := decodeProperties(second); err != nil || !reflect.DeepEqual(got, p) {
		t.Errorf("format 2 is read as %+v, %v", got, err)
	}
	b, err := hex.DecodeString("01" + head + tail)
	if err != nil {
		t.Fatal(err)
	}
	first, err := decodeProperties(b)
	if first.Operands = 4; err != nil || !reflect.DeepEqual(first, p) {
		t.Errorf("properties of version 1: %+v, %v", first, err)
	}
	if got := hex.EncodeToString(digest([]byte("weir"))); got != goldenDigest {
		t.Errorf("digest %s", got)
	}
	// The value that xxHash's own test suite gives for no bytes.
	if got := hex.EncodeToString(digest(nil)); got != "99aa06d3014798d86001c324468d497f" {
		t.Errorf("digest of nothing %s", got)
	}
	if got := hex.EncodeToString(append(statebackend.GroupStart(0x1ff), statebackend.GroupEnd(0x1ff)...)); got != "01ff0200" {
		t.Error(got)
	}
}

const goldenDigest = "58611f8d7be1fe2c3921234764190df9"
