package parquetcheck

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress"
	"github.com/parquet-go/parquet-go/encoding"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// randomFile returns a file with one column and one row group.
func randomFile(t testing.TB, rnd *rand.Rand, codecs ...compress.Codec) []byte {
	t.Helper()
	kinds := []struct {
		typ       parquet.Type
		encodings []encoding.Encoding
	}{
		{parquet.BooleanType, []encoding.Encoding{&parquet.RLE}},
		{parquet.Int32Type, []encoding.Encoding{&parquet.DeltaBinaryPacked}},
		{parquet.Int64Type, []encoding.Encoding{&parquet.DeltaBinaryPacked}},
		{parquet.DoubleType, []encoding.Encoding{&parquet.ByteStreamSplit}},
		{parquet.FixedLenByteArrayType(5), []encoding.Encoding{&parquet.DeltaByteArray}},
		{parquet.ByteArrayType, []encoding.Encoding{&parquet.DeltaByteArray, &parquet.DeltaLengthByteArray}},
		{parquet.ByteArrayType, nil},
	}
	kind := kinds[rnd.IntN(len(kinds))]
	encodings := append(kind.encodings, &parquet.Plain, &parquet.RLEDictionary)
	node, nulls := parquet.Encoded(parquet.Leaf(kind.typ), encodings[rnd.IntN(len(encodings))]), 0.0
	level := rnd.IntN(2)
	if level == 1 {
		node, nulls = parquet.Optional(node), []float64{0, 0.02, 0.5, 1}[rnd.IntN(4)]
	}
	var b bytes.Buffer
	w := parquet.NewWriter(&b, parquet.NewSchema("file", parquet.Group{"c": node}), parquet.PageBufferSize(64<<rnd.IntN(8)),
		parquet.DataPageVersion(1+rnd.IntN(2)), parquet.DictionaryMaxBytes(64<<rnd.IntN(10)), parquet.Compression(codecs[rnd.IntN(len(codecs))]))
	distinct := 2 << rnd.IntN(12)
	for range 1 + rnd.IntN(500) {
		v := valueOf(kind.typ.Kind(), rnd.IntN(distinct)).Level(0, level, 0)
		if rnd.Float64() < nulls {
			v = parquet.NullValue().Level(0, 0, 0)
		}
		if _, err := w.WriteRows([]parquet.Row{{v}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func valueOf(kind parquet.Kind, n int) parquet.Value {
	switch kind {
	case parquet.Boolean:
		return parquet.BooleanValue(n%2 == 0)
	case parquet.Int32:
		return parquet.Int32Value(int32(n))
	case parquet.Int64:
		return parquet.Int64Value(int64(n) * 1001)
	case parquet.Double:
		return parquet.DoubleValue(float64(n) / 4)
	case parquet.FixedLenByteArray:
		return parquet.FixedLenByteArrayValue(fmt.Appendf(nil, "%05d", n))
	}
	return parquet.ByteArrayValue(bytes.Repeat(fmt.Append(nil, n, "abc"), 12)[:n%41])
}

const null = "null"

// textOf returns value i as its bytes in quotes.
func textOf(v encoding.Values, i int) string {
	data, offsets := v.Data()
	size := map[encoding.Kind]int{encoding.Int32: 4, encoding.Float: 4, encoding.Int64: 8, encoding.Double: 8, encoding.Int96: 12}[v.Kind()]
	switch v.Kind() {
	case encoding.Boolean:
		return fmt.Sprintf("%q", []byte{data[i/8] >> (i % 8) & 1})
	case encoding.ByteArray:
		return fmt.Sprintf("%q", data[offsets[i]:offsets[i+1]])
	case encoding.FixedLenByteArray:
		_, size = v.FixedLenByteArray()
	}
	return fmt.Sprintf("%q", data[i*size:][:size])
}

var errPanic = errors.New("panic")

func recoverTo(err *error) {
	if reason := recover(); reason != nil {
		*err = fmt.Errorf("%w: %v", errPanic, reason)
	}
}

// readFlat returns the rows of a column in the first row group from row on, up to the first error.
func readFlat(f *parquet.File, column *parquet.Column, row int64) (rows []string, err error) {
	var pages FlatPages
	defer pages.Close()
	skip, err := pages.Open(f, 0, column, row)
	var dictionary []string
	for err == nil {
		var page FlatPage
		func() {
			defer recoverTo(&err) // only here, because a page that was returned must be complete
			page, err = pages.Next()
		}()
		for i, next := 0, 0; err == nil && i < page.Len; i++ {
			switch {
			case page.Dictionary:
				dictionary = append(dictionary, textOf(page.Values, i))
			case page.Levels != nil && page.Levels[i] != 1:
				rows = append(rows, null)
			case page.Indexes != nil:
				rows, next = append(rows, dictionary[page.Indexes[next]]), next+1
			default:
				rows, next = append(rows, textOf(page.Values, next)), next+1
			}
		}
	}
	return rows[min(int(skip), len(rows)):], err
}

// readLibrary is readFlat from the first row on, with only the library's code.
func readLibrary(file []byte, column int) (rows []string, err error) {
	defer recoverTo(&err)
	f, err := parquet.OpenFile(bytes.NewReader(file), int64(len(file)), parquet.SkipPageIndex(true))
	if err != nil {
		return nil, err
	}
	c := Cursor{Column: column}
	defer c.Close()
	for err = c.Open(f.RowGroups()[0], 0); err == nil; {
		var v *parquet.Value
		switch v, err = c.Take(); {
		case err != nil:
		case v.IsNull():
			rows = append(rows, null)
		default:
			rows = append(rows, fmt.Sprintf("%q", v.Bytes()))
		}
	}
	return rows, err
}

func open(t testing.TB, file []byte) *parquet.File {
	t.Helper()
	f, err := Open(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// sameFlatColumns fails unless each flat column has the library's rows, from the first and from a
// random one on.
func sameFlatColumns(t *testing.T, name string, file []byte, rnd *rand.Rand) {
	t.Helper()
	f := open(t, file)
	for _, column := range f.Root().Columns() {
		if !column.Leaf() || column.Repeated() || column.Type().String() == "NULL" {
			continue
		}
		want, err := readLibrary(file, column.Index())
		if err != io.EOF {
			t.Fatalf("%s, column %s: %v", name, column.Name(), err)
		}
		for _, row := range []int{0, rnd.IntN(len(want))} {
			if got, err := readFlat(f, column, int64(row)); err != io.EOF || !slices.Equal(got, want[row:]) {
				t.Fatalf("%s, column %s from row %d: %v and %v, want %v", name, column.Name(), row, got, err, want[row:])
			}
		}
	}
}

// TestFlatPages: no page that the library writes is irregular.
func TestFlatPages(t *testing.T) {
	for seed := range uint64(500) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		file := randomFile(t, rnd, &parquet.Uncompressed, &parquet.Snappy, &parquet.Snappy, &parquet.Gzip, &parquet.Zstd, &parquet.Lz4Raw, &parquet.Brotli)
		sameFlatColumns(t, fmt.Sprint("seed ", seed), file, rnd)
	}
}

// TestFlatPagesOfOthers: nor is one of DuckDB, pyarrow or Spark.
func TestFlatPagesOfOthers(t *testing.T) {
	names, err := filepath.Glob("../../../connectors/file/testdata/*.parquet")
	if err != nil || len(names) == 0 {
		t.Fatal("no files: ", err)
	}
	for _, name := range names {
		file, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		sameFlatColumns(t, name, file, rand.New(rand.NewPCG(1, 0)))
	}
}

// storedPage is where a page is in a file.
type storedPage struct {
	header, body, end int
	checksum          int32
}

func storedPages(t testing.TB, file []byte) (all []storedPage) {
	t.Helper()
	size := open(t, file).Metadata().RowGroups[0].Columns[0].MetaData.TotalCompressedSize
	for at := len("PAR1"); at < len("PAR1")+int(size); at = all[len(all)-1].end {
		var h format.PageHeader
		r := new(thrift.CompactProtocol).NewReaderFromBytes(file[at:])
		if err := thrift.NewDecoder(r).Decode(&h); err != nil {
			t.Fatal(err)
		}
		body := at + r.BytesRead()
		all = append(all, storedPage{at, body, body + int(h.CompressedPageSize), h.CRC})
	}
	return all
}

// removeChecksum overwrites the checksum of a page with a 0 of as many bytes.
func removeChecksum(file []byte, p storedPage) {
	if p.checksum != 0 {
		stored := binary.AppendVarint(nil, int64(p.checksum))
		at := p.header + bytes.Index(file[p.header:p.body], stored)
		copy(file[at:], append(bytes.Repeat([]byte{0x80}, len(stored)-1), 0))
	}
}

// damage changes a byte of a page without a checksum. It fails if FlatPages returns a row or an end
// that the library does not, and returns the error of FlatPages.
func damage(t *testing.T, seed uint64, place uint16, bits byte) error {
	rnd := rand.New(rand.NewPCG(seed, 1))
	file := randomFile(t, rnd, &parquet.Uncompressed)
	pages := storedPages(t, file)
	page := pages[rnd.IntN(len(pages))]
	removeChecksum(file, page)
	at := page.header + int(place)%(page.end-page.header)
	file[at] ^= bits & 0x7f // the highest bit would turn short lengths into gigabytes
	if hasLongVarint(file[page.body:page.end]) {
		return nil // so would the library's decoders, if they took it for the length of a run
	}

	f := open(t, file)
	got, err := readFlat(f, f.Root().Columns()[0], 0)
	want, wantErr := readLibrary(file, 0)
	if len(got) > len(want) || !slices.Equal(got, want[:len(got)]) || err == io.EOF && (wantErr != io.EOF || len(got) < len(want)) {
		t.Fatalf("seed %d, byte %d: %v and %v, the library has %v and %v", seed, at, got, err, want, wantErr)
	}
	return err
}

// hasLongVarint reports whether b has a varint of more than three bytes at any offset.
func hasLongVarint(b []byte) bool {
	for i := 2; i < len(b); i++ {
		if b[i-2]&b[i-1]&b[i] >= 0x80 {
			return true
		}
	}
	return false
}

func TestDamagedPages(t *testing.T) {
	const seeds = 1500
	rnd, irregular := rand.New(rand.NewPCG(1, 0)), 0
	for seed := range uint64(seeds) {
		if damage(t, seed, uint16(rnd.IntN(1<<(5+rnd.IntN(7)))), 1<<rnd.IntN(7)) == ErrIrregular {
			irregular++
		}
	}
	if irregular < seeds/10 || irregular > seeds*9/10 {
		t.Errorf("%d of %d files are irregular", irregular, seeds)
	}
}

func FuzzDamagedPages(f *testing.F) {
	f.Add(uint64(2000), uint16(30), byte(1))
	f.Fuzz(func(t *testing.T, seed uint64, place uint16, bits byte) { _ = damage(t, seed, place, bits) })
}

func TestChecksums(t *testing.T) {
	for seed := range uint64(100) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		file := randomFile(t, rnd, &parquet.Uncompressed, &parquet.Snappy)
		pages := slices.DeleteFunc(storedPages(t, file), func(p storedPage) bool { return p.body == p.end })
		page := pages[rnd.IntN(len(pages))]
		file[page.body+rnd.IntN(page.end-page.body)] ^= 1
		f := open(t, file)
		if _, err := readFlat(f, f.Root().Columns()[0], 0); err != ErrIrregular {
			t.Errorf("seed %d: %v, want ErrIrregular", seed, err)
		}
	}
}

// failingFile can't be read from byte from on, once that is set.
type failingFile struct {
	*bytes.Reader
	from int64
}

var errOutage = errors.New("outage")

func (f *failingFile) ReadAt(b []byte, at int64) (int, error) {
	if f.from == 0 || at+int64(len(b)) <= f.from {
		return f.Reader.ReadAt(b, at)
	}
	n, _ := f.Reader.ReadAt(b[:max(0, f.from-at)], at)
	return n, errOutage
}

// TestReadErrors: an error of the file is taken neither for damage nor for the column's end.
func TestReadErrors(t *testing.T) {
	file := randomFile(t, rand.New(rand.NewPCG(1, 3)), &parquet.Snappy)
	for _, page := range storedPages(t, file) {
		for _, at := range []int{page.header, page.header + 1, page.end - 1} {
			failing := &failingFile{Reader: bytes.NewReader(file)}
			f, err := Open(failing, int64(len(file)))
			if err != nil {
				t.Fatal(err)
			}
			failing.from = int64(at)
			if _, err := readFlat(f, f.Root().Columns()[0], 0); err != errOutage {
				t.Errorf("byte %d: %v, want the file's error", at, err)
			}
		}
	}
}
