package sst

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/record"
	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// database is a folder that testdata/Samples.java has written.
type database struct {
	name     string
	tables   map[string][]byte
	manifest []byte
	want     []string // what RocksDB reads
	read     int      // the bytes that were read from tables
}

func readSamples(t testing.TB) []*database {
	var all []*database
	for _, version := range []string{"6.20", "8.10"} {
		z, err := zip.OpenReader("testdata/rocksdb-" + version + ".zip")
		if err != nil {
			t.Fatal(err)
		}
		defer z.Close()
		for _, f := range z.File {
			data, err := fs.ReadFile(z, f.Name)
			if err != nil {
				t.Fatal(err)
			}
			if name := version + "/" + path.Dir(f.Name); all == nil || all[len(all)-1].name != name {
				all = append(all, &database{name: name, tables: map[string][]byte{}})
			}
			switch d := all[len(all)-1]; path.Ext(f.Name) {
			case ".sst":
				d.tables[path.Base(f.Name)] = data
			case ".txt":
				d.want = slices.Collect(strings.Lines(string(data)))
			default:
				d.manifest = data
			}
		}
	}
	return all
}

func find(t testing.TB, name string) *database {
	all := readSamples(t)
	return all[slices.IndexFunc(all, func(d *database) bool { return d.name == name })]
}

// counting counts the bytes that are read.
type counting struct {
	io.ReaderAt
	n *int
}

func (c counting) ReadAt(b []byte, offset int64) (int, error) {
	*c.n += len(b)
	return c.ReaderAt.ReadAt(b, offset)
}

func (d *database) names() []string { return slices.Sorted(maps.Keys(d.tables)) }

func (d *database) open() (tables []*Table, err error) {
	for _, name := range d.names() {
		t, err := Open("db/"+name, counting{bytes.NewReader(d.tables[name]), &d.read}, int64(len(d.tables[name])))
		if err != nil {
			return nil, err
		}
		tables = append(tables, t)
	}
	return ApplyManifest("db/MANIFEST", bytes.NewReader(d.manifest), tables)
}

// lines returns the entries in [from, to) as want.txt has them.
func lines(tables []*Table, from, to []byte) (all []string, err error) {
	families := map[string][]*Table{}
	for _, t := range tables {
		families[t.ColumnFamily()] = append(families[t.ColumnFamily()], t)
	}
	for _, family := range slices.Sorted(maps.Keys(families)) {
		err = errors.Join(err, Scan(context.Background(), families[family], from, to, func(key, value []byte) error {
			all = append(all, family+" "+string(key)+" "+string(value)+"\n")
			return nil
		}))
	}
	return all, err
}

func (d *database) lines() ([]string, error) {
	tables, err := d.open()
	if err != nil {
		return nil, err
	}
	return lines(tables, nil, nil)
}

func key(i int) []byte { return fmt.Appendf(nil, "key%04d", i) }

func TestSamples(t *testing.T) {
	refused := map[string]string{
		"xxhash": "the checksum xxHash", "comparator": "ReverseBytewiseComparator", "operator": `"MaxOperator"`, "blobs": "BlobDB",
	}
	for _, d := range readSamples(t) {
		t.Run(d.name, func(t *testing.T) {
			got, err := d.lines()
			if want, ok := refused[path.Base(d.name)]; ok {
				if !errors.Is(err, javaio.ErrUnsupported) || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), `"db/`) {
					t.Fatalf("got %v, want a refusal with %s", err, want)
				}
				return
			}
			slices.Sort(d.want)
			if err != nil || len(got) == 0 || !slices.Equal(d.want, got) {
				t.Fatalf("%v\n%s", err, cmp.Diff(d.want, got))
			}
			tables, _ := d.open()
			for i := range 152 { // each key is a bound, and so are strings between the keys
				from, to := append(key(i), "x"[:i%2]...), key(i+i%5)
				want := slices.DeleteFunc(slices.Clone(d.want), func(line string) bool {
					_, rest, _ := strings.Cut(line, " ")
					return rest[:len(to)] < string(from) || rest[:len(to)] >= string(to)
				})
				if got, err := lines(tables, from, to); err != nil || !slices.Equal(want, got) {
					t.Fatalf("from %s to %s: %v\n%s", from, to, err, cmp.Diff(want, got))
				}
			}
		})
	}
}

// TestTombstonesNeedTheirBounds shows that the sample contains a tombstone that newDeletions must
// truncate.
func TestTombstonesNeedTheirBounds(t *testing.T) {
	d := find(t, "6.20/split-deletion")
	tables, _ := d.open()
	for _, table := range tables {
		table.file.from, table.file.to = nil, []byte("z")
	}
	if got, err := lines(tables, nil, nil); err != nil || len(got) >= len(d.want) {
		t.Errorf("got %d of %d keys, %v; want fewer", len(got), len(d.want), err)
	}
}

// TestAlteredTable changes bytes all over a table. The result must be an error, or else unchanged.
func TestAlteredTable(t *testing.T) {
	for _, name := range []string{"6.20/partitioned", "8.10/lz4-compression", "8.10/xxhash64", "8.10/version6"} {
		d := find(t, name)
		file := d.names()[0]
		data, refusals := d.tables[file], 0
		for i := 0; i < len(data); i += 7 {
			data[i] ^= 0x10
			if got, err := d.lines(); err != nil && isRefusal(err) && strings.Contains(err.Error(), file) {
				refusals++
			} else if err != nil || !slices.Equal(got, d.want) {
				t.Fatalf("%s with byte %d altered: %v\n%s", name, i, err, cmp.Diff(d.want, got))
			}
			data[i] ^= 0x10
		}
		if refusals < len(data)/7/2 {
			t.Errorf("%s: only %d refusals", name, refusals)
		}
		for _, size := range []int{0, footerSize, len(data) - 1} {
			d.tables[file] = data[:size]
			if _, err := d.lines(); !errors.Is(err, javaio.ErrDamaged) {
				t.Errorf("%s cut to %d bytes: %v", name, size, err)
			}
		}
	}
}

func isRefusal(err error) bool {
	return errors.Is(err, javaio.ErrDamaged) || errors.Is(err, javaio.ErrUnsupported)
}

func TestManifestMustMatch(t *testing.T) {
	for _, c := range []struct {
		want   string
		change func(d *database, first, last string)
	}{
		{"which the snapshot lacks", func(d *database, first, _ string) { delete(d.tables, first) }},
		{`does not list the file "db/000999.sst"`, func(d *database, first, _ string) { d.tables["000999.sst"] = d.tables[first] }},
		{"according to", func(d *database, first, last string) { d.tables[last] = d.tables[first] }},
		{"wrong checksum", func(d *database, _, _ string) { d.manifest[100] ^= 3 }},
	} {
		d := find(t, "8.10/ingested")
		c.change(d, d.names()[0], d.names()[1])
		if _, err := d.open(); !errors.Is(err, javaio.ErrDamaged) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
	d := find(t, "8.10/lz4-compression")
	for len(d.manifest) > 0 {
		d.manifest = d.manifest[:len(d.manifest)-1]
		if got, err := d.lines(); !errors.Is(err, javaio.ErrDamaged) && !slices.Equal(got, d.want) {
			t.Fatalf("a MANIFEST cut to %d bytes: %v", len(d.manifest), err)
		}
	}
}

func TestScanStops(t *testing.T) {
	d := find(t, "8.10/version6")
	tables, _ := d.open()
	calls := 0
	stop := func(_, _ []byte) error { calls++; return io.ErrClosedPipe }
	if err := Scan(t.Context(), tables, nil, nil, stop); err != io.ErrClosedPipe || calls != 1 {
		t.Errorf("got %v after %d calls", err, calls)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Scan(ctx, tables, nil, nil, stop); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: %v", err)
	}
	if _, err := lines(append(tables, tables...), nil, nil); !errors.Is(err, javaio.ErrDamaged) {
		t.Errorf("with a table twice: %v", err)
	}
	tables[0].file = nil
	if _, err := lines(tables, nil, nil); err == nil || !strings.Contains(err.Error(), "ApplyManifest") {
		t.Errorf("without the MANIFEST: %v", err)
	}
}

func TestImpossibleSize(t *testing.T) {
	for kind := byte(compressionSnappy); kind <= compressionZstd+1; kind++ {
		for _, size := range []uint64{0, 100 << 20, 4 << 30} {
			if buf, err := decompress(nil, append(binary.AppendUvarint(nil, size), strings.Repeat("\x10a", 50)...), kind); err == nil || cap(buf) > 1<<20 {
				t.Errorf("compression %d, size %d: %d bytes, %v", kind, size, cap(buf), err)
			}
		}
	}
}

// repeated returns many tables with different keys, each with 16 blocks of 64 KiB. They share their
// values, so that the test needs little memory itself.
func repeated(count int, read *int) []*Table {
	const blocks, size = 16, 64 << 10
	var tables []*Table
	for i := range count {
		file, index := &sparse{parts: map[int64][]byte{}}, []byte(nil)
		for j := range blocks {
			k := append(key(i*blocks+j), kindSet, 0, 0, 0, 0, 0, 0, 0)
			head := append(binary.AppendUvarint([]byte{0, byte(len(k))}, size), k...)
			h := handle{uint64(file.size), uint64(len(head) + size + 4)}
			file.parts[file.size], file.size = head, file.size+int64(h.size)+trailerSize
			index = binary.AppendUvarint(binary.AppendUvarint(append(append(index, 0, byte(len(k))), k...), h.offset), h.size)
		}
		h := handle{uint64(file.size), uint64(len(index) + 4)}
		file.parts[file.size], file.size = index, file.size+int64(h.size)+trailerSize
		tables = append(tables, &Table{r: counting{file, read}, size: file.size, index: h, format: indexFormat{deltas: true}})
		tables[i].file = newFile(key(i*blocks), key((i+1)*blocks))
	}
	return tables
}

func newFile(from, to []byte) *file { return &file{from: from, to: to} }

// sparse is a file of zeros but for some parts.
type sparse struct {
	parts map[int64][]byte
	size  int64
}

func (s *sparse) ReadAt(b []byte, offset int64) (int, error) {
	clear(b)
	for at, part := range s.parts {
		if at >= offset && at < offset+int64(len(b)) {
			copy(b[at-offset:], part)
		}
	}
	return len(b), nil
}

func TestManyTables(t *testing.T) {
	var read, keys int
	tables := repeated(300, &read)
	if got, err := lines(tables, key(4010), key(4011)); err != nil || len(got) != 1 || read > 256<<10 {
		t.Errorf("got %d keys after reading %d bytes, %v; want one after a few blocks", len(got), read, err)
	}
	inUse := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := inUse()
	err := Scan(t.Context(), tables, nil, nil, func(_, _ []byte) error {
		if keys++; keys%1000 == 1 && inUse()-before > 4<<20 {
			return fmt.Errorf("%d bytes in use at the key %d", inUse()-before, keys)
		}
		return nil
	})
	if err != nil || keys != 300*16 {
		t.Errorf("got %d keys, %v", keys, err)
	}
}

// FuzzTable turns the checksums off, so that changes get past them.
func FuzzTable(f *testing.F) {
	for _, d := range readSamples(f) {
		data := d.tables[d.names()[0]]
		data[len(data)-footerSize] = noChecksum
		f.Add(data, key(50))
	}
	f.Fuzz(func(t *testing.T, data, from []byte) {
		table, err := Open("1.sst", bytes.NewReader(data), int64(len(data)))
		if err == nil {
			table.file = newFile(nil, []byte("\xff"))
			var last []byte
			err = Scan(t.Context(), []*Table{table}, from, nil, func(key, _ []byte) error {
				if bytes.Compare(key, from) < 0 || last != nil && bytes.Compare(key, last) <= 0 {
					t.Fatalf("%q after %q, from %q", key, last, from)
				}
				last = append([]byte{}, key...)
				return nil
			})
		}
		if err != nil && !isRefusal(err) {
			t.Fatal(err)
		}
	})
}

// FuzzManifest reads its input as a MANIFEST, and as an edit with the right checksum.
func FuzzManifest(f *testing.F) {
	for _, name := range []string{"6.20/ingested", "8.10/imported"} {
		data := find(f, name).manifest
		f.Add(data)
		for records := record.NewReader(bytes.NewReader(data), 0); ; {
			next, err := records.Next()
			if err != nil {
				break
			}
			edit, _ := io.ReadAll(next)
			f.Add(edit)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		m := manifest{families: map[uint64]string{0: "", 1: ""}, files: map[uint64]*file{}}
		_, err := ApplyManifest("MANIFEST", bytes.NewReader(data), nil)
		for _, err := range []error{err, m.apply(data)} {
			if err != nil && !isRefusal(err) {
				t.Fatal(err)
			}
		}
	})
}
