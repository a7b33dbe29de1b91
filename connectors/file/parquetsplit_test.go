package file

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// salesIn returns a Parquet file of sales with row groups of the given lengths.
func salesIn(t testing.TB, groups ...int) (file []byte, rows int) {
	t.Helper()
	for _, n := range groups {
		rows += n
	}
	var b bytes.Buffer
	w, left := parquet.NewGenericWriter[sale](&b, parquet.PageBufferSize(256)), sales(rows)
	for _, n := range groups {
		if _, err := w.Write(left[:n]); err != nil || w.Flush() != nil {
			t.Fatal(err)
		}
		left = left[n:]
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes(), rows
}

// withFooter returns a Parquet file with a changed footer.
func withFooter(t testing.TB, file []byte, change func(*format.FileMetaData)) []byte {
	t.Helper()
	at := len(file) - 8 - int(binary.LittleEndian.Uint32(file[len(file)-8:]))
	var m format.FileMetaData
	if err := thrift.Unmarshal(new(thrift.CompactProtocol), file[at:len(file)-8], &m); err != nil {
		t.Fatal(err)
	}
	change(&m)
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), &m)
	if err != nil {
		t.Fatal(err)
	}
	return slices.Concat(file[:at], footer, binary.LittleEndian.AppendUint32(nil, uint32(len(footer))), []byte("PAR1"))
}

// oddFooter adds empty row groups, and spoils what readers don't need.
func oddFooter(rnd *rand.Rand, m *format.FileMetaData) {
	for range min(3, len(m.RowGroups)) {
		empty := format.RowGroup{Columns: slices.Clone(m.RowGroups[0].Columns)}
		for i := range empty.Columns {
			c := &empty.Columns[i].MetaData
			c.NumValues, c.DataPageOffset, c.TotalCompressedSize = 0, 0, 0
		}
		m.RowGroups = slices.Insert(m.RowGroups, rnd.IntN(len(m.RowGroups)+1), empty)
	}
	m.NumRows = 0
	for i := range m.RowGroups {
		g := &m.RowGroups[i]
		g.Ordinal, g.FileOffset, g.TotalByteSize, g.TotalCompressedSize = 0, rnd.Int64N(3)*rnd.Int64N(1<<20), 0, 0
		for j := range g.Columns {
			c := &g.Columns[j]
			c.FileOffset, c.OffsetIndexOffset, c.ColumnIndexOffset = rnd.Int64N(1<<20), 0, 0
		}
	}
}

// ids is a source of the IDs of sales, as lines for a run.
func ids(path string, opts ...Option) *Source[string] {
	s := Parquet[sale](path, opts...)
	return &Source[string]{config: s.config, newReader: func(config *sourceConfig, c *operator.SourceContext) rangeReader[string] {
		return idReader{s.newReader(config, c).(*rowReader[sale])}
	}}
}

type idReader struct{ *rowReader[sale] }

func (r idReader) Poll(b *stream.Batch[string]) (operator.Polled, error) {
	rows := stream.Batch[sale]{Values: make([]sale, 0, cap(b.Values))}
	p, err := r.rowReader.Poll(&rows)
	for _, s := range rows.Values {
		b.Values = append(b.Values, idLine(int(s.ID)))
	}
	return p, err
}

func idLine(id int) string { return fmt.Sprintf("%06d", id) }

func idLines(from, to int) (all []string) {
	for id := from; id < to; id++ {
		all = append(all, idLine(id))
	}
	return all
}

// pollForward polls random readers a few times, and fails unless each one reads its rows in
// ascending order.
func pollForward(t *testing.T, r *run, rnd *rand.Rand, seed uint64) {
	t.Helper()
	last := make([]string, len(r.readers))
	for range rnd.IntN(30) {
		i, before := rnd.IntN(len(r.readers)), len(r.lines)
		if err := r.poll(i); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for _, row := range r.lines[before:] {
			if row <= last[i] {
				t.Fatalf("seed %d: a reader has read row %s after %s", seed, row, last[i])
			}
			last[i] = row
		}
	}
}

// TestEachRowOnce (I22): for any row groups, split size, parallelism and restores, each row is read
// once. In each attempt every reader moves forward in the file, which event time relies on.
func TestEachRowOnce(t *testing.T) {
	store := objstore.NewMemory("s3://b")
	objstore.Register("s3", func(string) (objstore.Store, error) { return store, nil })
	for seed := range uint64(60) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		groups := make([]int, rnd.IntN(12))
		for i := range groups {
			groups[i] = 1 + rnd.IntN([]int{2, 40, 400}[rnd.IntN(3)])
		}
		file, rows := salesIn(t, groups...)
		if seed%2 == 0 {
			file = withFooter(t, file, func(m *format.FileMetaData) { oddFooter(rnd, m) })
		}
		path := filepath.Join(t.TempDir(), "a")
		if write(t, path, file); seed%3 == 0 {
			path = fmt.Sprint("s3://b/", seed, ".parquet")
			if err := objstore.Put(t.Context(), store, filepath.Base(path), bytes.NewReader(file)); err != nil {
				t.Fatal(err)
			}
		}
		s := ids(path, SplitSize(int64(len(file)/(1+rnd.IntN(20)))))
		var got []string
		var state, splits [][]byte
		for over := false; !over; {
			rnd.Shuffle(len(splits), func(i, j int) { splits[i], splits[j] = splits[j], splits[i] })
			r := start(t, s, 1+rnd.IntN(4), 1+rnd.IntN(30), state, splits)
			// The enumerator would put all ranges of so small a file into one split.
			if e := r.e.(*enumerator); state == nil {
				for i, part := range e.left[:len(e.left)/2] {
					if err := r.readers[i%len(r.readers)].AddSplits([][]byte{encodeSplit([]fileRange{part})}); err != nil {
						t.Fatal(err)
					}
				}
				e.left = e.left[len(e.left)/2:]
			}
			pollForward(t, r, rnd, seed)
			got, over = append(got, r.lines...), r.over()
			state, splits = r.snapshot()
			r.close()
		}
		if slices.Sort(got); !slices.Equal(got, idLines(0, rows)) {
			t.Fatalf("seed %d: %d rows, %d different ones, want %d", seed, len(got), len(slices.Compact(got)), rows)
		}
	}
}

// TestStoredRowPositions: a position that a release has stored in an undivided file is continued,
// although the file would be divided now. The rows of a divided file's range stay the same too.
func TestStoredRowPositions(t *testing.T) {
	file, rows := salesIn(t, 100, 100, 100, 100)
	path, size := filepath.Join(t.TempDir(), "a"), uint64(len(file))
	write(t, path, file)
	split := func(version byte, next, end uint64, rest ...byte) []byte {
		b := append(binary.AppendUvarint([]byte{version, 0}, uint64(len(path))), path...)
		for _, n := range []uint64{next, end, size, 0} {
			b = binary.AppendUvarint(b, n)
		}
		return append(b, rest...)
	}
	for _, c := range []struct {
		split    []byte
		from, to int
	}{
		{split(2, 0, size, 3), 0, rows},
		{split(2, 100, size, 3), 100, rows},
		{split(2, 257, size, 3), 257, rows},
		{split(2, 400, size, 3), 0, 0},
		{split(3, size/4, size/2+1, 4, 0), 100, 300},
		{split(3, size/4, size/2, 4, 120), 120, 200},
		{split(3, size/4+1, size/2, 4, 0), 0, 0},
	} {
		r := start(t, ids(path, SplitSize(100)), 2, 10, [][]byte{{2}}, [][]byte{c.split})
		if got := r.finish(); !slices.Equal(got, idLines(c.from, c.to)) {
			t.Errorf("%x: %d rows, want %d to %d", c.split, len(got), c.from, c.to)
		}
		r.close()
	}
}

// TestReplacedObject: the footer that a reader keeps is not used for another object with the same
// name and size.
func TestReplacedObject(t *testing.T) {
	const path = "s3://b/a.parquet"
	var r *run
	for i, groups := range [][]int{{100, 300}, {300, 100}} {
		file, _ := salesIn(t, groups...)
		file = slices.Insert(file, len(file)-8-int(binary.LittleEndian.Uint32(file[len(file)-8:])), make([]byte, 50_000-len(file))...)
		store := objstore.NewMemory("s3://b")
		objstore.Register("s3", func(string) (objstore.Store, error) { return store, nil })
		if err := objstore.Put(t.Context(), store, "a.parquet", bytes.NewReader(file)); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			r = start(t, ids(path), 1, 10, [][]byte{{2}}, nil)
			defer r.close()
		}
		first := fileRange{path: path, end: 100, size: int64(len(file)), aligned: true, rows: true}
		if err := r.readers[0].AddSplits([][]byte{encodeSplit([]fileRange{first})}); err != nil {
			t.Fatal(err)
		}
		r.lines, r.ended[0] = nil, false
		if got := r.finish(); !slices.Equal(got, idLines(0, groups[0])) {
			t.Errorf("object %d: %d rows, want %d", i, len(got), groups[0])
		}
	}
}

// TestWrongRowCounts: positions are row numbers, so a footer with wrong ones fails the job.
func TestWrongRowCounts(t *testing.T) {
	file, _ := salesIn(t, 100, 100)
	for n, want := range map[int64]string{0: "can't have 0 rows", 99: "has more rows", 101: "ends at row 200", math.MaxInt64: "can't have"} {
		path := filepath.Join(t.TempDir(), "a")
		write(t, path, withFooter(t, file, func(m *format.FileMetaData) { m.RowGroups[1].NumRows = n }))
		if _, err := readAll(t, Parquet[sale](path), 1<<30); !operator.IsFatal(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("%d rows: %v, want %q", n, err, want)
		}
	}
}

// TestParquetSideBySide: several files are not divided, because they may cover the same period. If
// all readers shared the first file, the rows of the second one would be late.
func TestParquetSideBySide(t *testing.T) {
	const size = 164 << 20
	e := newEnumerator(sourceContext(t, false), &Parquet[sale]("*").config)
	e.add(foundFile{path: "a", size: size}, foundFile{path: "b", size: size})
	for reader, path := range []string{"a", "b"} {
		splits, _, err := e.Next(reader, 2, 1)
		if err != nil || len(splits) != 1 {
			t.Fatal(len(splits), err)
		}
		if got, err := decodeSplit(nil, splits[0]); err != nil || len(got) != 1 || got[0].path != path || !got[0].whole {
			t.Errorf("reader %d gets %+v, %v; want all of %s", reader, got, err, path)
		}
	}
}

// TestWatchedRowsUndivided checks that Watch divides no file of rows. The next listing may find
// another file of the same period.
func TestWatchedRowsUndivided(t *testing.T) {
	for _, config := range []*sourceConfig{&Parquet[sale]("*", Watch(time.Second)).config, &CSV[note]("*", Watch(time.Second)).config} {
		e := newEnumerator(sourceContext(t, false), config)
		if e.add(foundFile{path: "a", size: 164 << 20}); len(e.left) != 1 || !e.left[0].whole {
			t.Errorf("%+v, want one undivided file", e.left)
		}
	}
}

// TestPiecesOfRows: the splits of a divided file cover it in order and become small near the end,
// so that all readers finish together. A file within SplitSize stays undivided.
func TestPiecesOfRows(t *testing.T) {
	const size = 164 << 20
	assigned := func(opts ...Option) (all []fileRange) {
		e := newEnumerator(sourceContext(t, false), &Parquet[sale]("a", opts...).config)
		e.add(foundFile{path: "a", size: size})
		splits, none, err := e.Next(0, 2, 1000)
		if err != nil || !none {
			t.Fatal(none, err)
		}
		for _, b := range splits {
			if all, err = decodeSplit(all, b); err != nil {
				t.Fatal(err)
			}
		}
		return all
	}
	next, all := int64(0), assigned()
	for _, r := range all {
		if r.next != next || r.aligned != (next == 0) || !r.rows || r.left() > max(2*minPiece, (size-next)/4) {
			t.Errorf("after byte %d: %+v", next, r)
		}
		next = r.end
	}
	if next != size || len(all) > 50 {
		t.Errorf("%d ranges end at byte %d", len(all), next)
	}
	if all := assigned(SplitSize(math.MaxInt64)); len(all) != 1 || !all[0].whole {
		t.Errorf("%+v, want one undivided file", all)
	}
	if all := assigned(SplitSize(1)); len(all) > maxRowRanges {
		t.Errorf("%d ranges with the smallest SplitSize", len(all))
	}
}
