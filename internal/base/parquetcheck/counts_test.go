package parquetcheck

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// fileWithPage returns a file with one column of that many rows, whose only data page is of version
// 1 and has body. Its dictionary, if it has one, has the integers from 0 to rows-1.
func fileWithPage(t *testing.T, node parquet.Node, rows int, body []byte) *parquet.File {
	t.Helper()
	var b bytes.Buffer
	w := parquet.NewWriter(&b, parquet.NewSchema("file", parquet.Group{"c": node}), parquet.DataPageVersion(1))
	level := 0
	if node.Optional() {
		level = 1
	}
	for i := range rows {
		v := parquet.Int32Value(int32(i))
		if kind := node.Type().Kind(); kind != parquet.Int32 {
			v = valueOf(kind, i)
		}
		if _, err := w.WriteRows([]parquet.Row{{v.Level(0, level, 0)}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	file := b.Bytes()
	pages := storedPages(t, file)
	last := pages[len(pages)-1]
	var h format.PageHeader
	if err := thrift.Unmarshal(new(thrift.CompactProtocol), file[last.header:last.body], &h); err != nil {
		t.Fatal(err)
	}
	h.CRC, h.CompressedPageSize, h.UncompressedPageSize = 0, int32(len(body)), int32(len(body))
	header, err := thrift.Marshal(new(thrift.CompactProtocol), &h)
	if err != nil {
		t.Fatal(err)
	}
	f := open(t, slices.Concat(file[:last.header], header, body, file[last.end:]))
	f.Metadata().RowGroups[0].Columns[0].MetaData.TotalCompressedSize += int64(len(header) + len(body) - (last.end - last.header))
	return f
}

// TestShortLastRun: the last run of indexes may end after its last index, but not earlier.
func TestShortLastRun(t *testing.T) {
	node := parquet.Encoded(parquet.Leaf(parquet.Int32Type), &parquet.RLEDictionary)
	for rows := 1; rows < 140; rows++ {
		body := binary.AppendUvarint([]byte{16}, uint64((rows+7)/8<<1|1))
		var want []string
		for i := range rows {
			body = binary.LittleEndian.AppendUint16(body, uint16(i))
			want = append(want, fmt.Sprintf("%q", parquet.Int32Value(int32(i)).Bytes()))
		}
		f := fileWithPage(t, node, rows, body)
		if got, err := readFlat(f, f.Root().Columns()[0], 0); err != io.EOF || !slices.Equal(got, want) {
			t.Errorf("%d rows: got %d and %v", rows, len(got), err)
		}
		f = fileWithPage(t, node, rows, body[:len(body)-1])
		if got, err := readFlat(f, f.Root().Columns()[0], 0); len(got) > 0 || !errors.Is(err, parquet.ErrCorrupted) {
			t.Errorf("%d rows without the last byte: got %d and %v", rows, len(got), err)
		}
	}
}

// TestTooManyValues: a page that claims far more values than it has rows is neither decoded nor left
// to the library.
func TestTooManyValues(t *testing.T) {
	const many = 1 << 24
	repeated := append(binary.AppendUvarint(nil, many<<1), 0)
	packed := binary.AppendUvarint(nil, many<<1|1)
	sized := append(binary.LittleEndian.AppendUint32(nil, uint32(len(repeated))), repeated...)
	deltas := append(binary.AppendUvarint([]byte{0x80, 1, 4}, many), 0)
	integer, text := parquet.Leaf(parquet.Int32Type), parquet.Leaf(parquet.ByteArrayType)
	for name, c := range map[string]struct {
		node parquet.Node
		body []byte
	}{
		"levels":            {parquet.Optional(integer), sized},
		"booleans":          {parquet.Encoded(parquet.Leaf(parquet.BooleanType), &parquet.RLE), sized},
		"repeated indexes":  {parquet.Encoded(integer, &parquet.RLEDictionary), append([]byte{4}, repeated...)},
		"packed indexes":    {parquet.Encoded(integer, &parquet.RLEDictionary), append([]byte{4}, packed...)},
		"indexes of 0 bits": {parquet.Encoded(integer, &parquet.RLEDictionary), append([]byte{0}, packed...)},
		"deltas":            {parquet.Encoded(integer, &parquet.DeltaBinaryPacked), deltas},
		"lengths":           {parquet.Encoded(text, &parquet.DeltaLengthByteArray), deltas},
		"prefixes":          {parquet.Encoded(text, &parquet.DeltaByteArray), deltas},
	} {
		f := fileWithPage(t, c.node, 10, c.body)
		if got, err := readFlat(f, f.Root().Columns()[0], 0); len(got) > 0 || !errors.Is(err, parquet.ErrCorrupted) {
			t.Errorf("%s: got %d rows and %v", name, len(got), err)
		}
	}
}
