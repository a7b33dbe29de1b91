package parquetcheck

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"
	"github.com/parquet-go/parquet-go/encoding/rle"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// ErrIrregular means that a page is damaged or has a rare form. A Cursor can read it, or returns the
// library's error, which says what is wrong.
var ErrIrregular = errors.New("a page is damaged or has a rare form")

// FlatPage is a decoded page of a column that is neither nested nor repeated.
type FlatPage struct {
	Dictionary bool // Values is the dictionary of the following pages
	Len        int  // number of rows, or of the values of a dictionary

	// Levels has a 1 for each row that has a value. It is nil if all have one.
	Levels []byte

	// A page has at least one value for each such row, or else exactly one valid index in the
	// dictionary.
	Values  encoding.Values
	Indexes []int32
}

// FlatPages reads the pages of a column that is neither nested nor repeated. It makes the checks
// of the library's reader, which can't be given another decoder and whose own takes several times
// as long for plain strings. It belongs to one goroutine.
type FlatPages struct {
	column *parquet.Column

	file  recordingReader
	chunk *io.SectionReader
	in    bufio.Reader // of chunk
	first int64        // offset in chunk of the first data page to return; 0: the next one

	dictionary int // number of its values; -1 before it is read
	buffers    buffers
}

// recordingReader keeps the error of a file, which must not be taken for damage.
type recordingReader struct {
	io.ReaderAt
	err error
}

// ReadAt implements io.ReaderAt.
func (r *recordingReader) ReadAt(b []byte, at int64) (int, error) {
	n, err := r.ReaderAt.ReadAt(b, at)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

// Open begins to read a column of the row group with the index group, at the page of one of the
// group's rows or at an earlier page. It returns how many rows the pages have before that row.
func (p *FlatPages) Open(f *parquet.File, group int, column *parquet.Column, row int64) (skip int64, err error) {
	stored := &f.Metadata().RowGroups[group].Columns[column.Index()]
	begin := cmp.Or(stored.MetaData.DictionaryPageOffset, stored.MetaData.DataPageOffset)
	size := stored.MetaData.TotalCompressedSize
	if begin < 0 || size < 0 || stored.CryptoMetadata.Value != nil {
		return 0, ErrIrregular
	}
	p.column, p.first, p.dictionary = column, 0, -1
	p.file = recordingReader{ReaderAt: f}
	p.chunk = io.NewSectionReader(&p.file, begin, size)
	p.in.Reset(p.chunk)

	firstRow, offset, err := findPage(f.RowGroups()[group].ColumnChunks()[column.Index()], row)
	if firstRow == 0 {
		return row, err
	}
	if p.first = offset - begin; p.first <= 0 || p.first >= size {
		return 0, ErrIrregular
	}
	return row - firstRow, nil
}

// Next returns the next page, which is valid until the next call or Close. It returns io.EOF after
// the last one. The library's decoders panic for some damaged pages.
func (p *FlatPages) Next() (FlatPage, error) {
	p.buffers.release()
	page, err := p.next()
	if err != nil && p.file.err != nil {
		err = p.file.err
	}
	return page, err
}

func (p *FlatPages) next() (FlatPage, error) {
	h, err := p.readHeader()
	if err == nil && h.Type != format.DictionaryPage && p.first > 0 {
		_, _ = p.chunk.Seek(p.first, io.SeekStart) // fails only for a negative offset
		p.in.Reset(p.chunk)
		p.first = 0
		h, err = p.readHeader()
	}
	if err != nil {
		return FlatPage{}, err
	}
	body := p.buffers.get(int(h.CompressedPageSize))
	if _, err := io.ReadFull(&p.in, body); err != nil {
		return FlatPage{}, ErrIrregular
	}
	// As in the library, the checksum 0 means that there is none.
	if h.CRC != 0 && uint32(h.CRC) != crc32.ChecksumIEEE(body) {
		return FlatPage{}, ErrIrregular
	}
	switch size := int(h.UncompressedPageSize); {
	case h.Type == format.DictionaryPage && h.DictionaryPageHeader.Valid && p.dictionary < 0:
		return p.decodeDictionary(&h.DictionaryPageHeader.V, body, size)
	case h.Type == format.DataPage && h.DataPageHeader.Valid:
		return p.decodeV1(&h.DataPageHeader.V, body, size)
	case h.Type == format.DataPageV2 && h.DataPageHeaderV2.Valid:
		return p.decodeV2(&h.DataPageHeaderV2.V, body, size)
	}
	return FlatPage{}, ErrIrregular
}

// readHeader returns a header whose sizes and counts are plausible, or io.EOF at the chunk's end.
func (p *FlatPages) readHeader() (*format.PageHeader, error) {
	if _, err := p.in.Peek(1); err != nil {
		return nil, err
	}
	h := new(format.PageHeader)
	if err := thrift.NewDecoder(new(thrift.CompactProtocol).NewReader(&p.in)).Decode(h); err != nil {
		return nil, ErrIrregular
	}
	v1, v2 := &h.DataPageHeader.V, &h.DataPageHeaderV2.V
	least := min(h.CompressedPageSize, h.UncompressedPageSize, h.DictionaryPageHeader.V.NumValues, v1.NumValues,
		v2.NumValues, v2.NumNulls, v2.NumRows, v2.RepetitionLevelsByteLength, v2.DefinitionLevelsByteLength)
	if least < 0 || int64(h.CompressedPageSize) > p.chunk.Size() {
		return nil, ErrIrregular
	}
	return h, nil
}

func (p *FlatPages) decodeDictionary(h *format.DictionaryPageHeader, body []byte, size int) (page FlatPage, err error) {
	page = FlatPage{Dictionary: true, Len: int(h.NumValues)}
	if body, err = p.decompress(body, size); err != nil {
		return page, err
	}
	enc := h.Encoding
	//lint:ignore SA1019 writers of format version 1 use it
	if enc == format.PlainDictionary {
		enc = format.Plain
	}
	if page.Values, err = p.decodeValues(enc, body, page.Len); err != nil {
		return page, err
	}
	if page.Values.Kind() == encoding.ByteArray && countValues(page.Values) != page.Len {
		return page, ErrIrregular
	}
	p.dictionary = page.Len
	return page, nil
}

// decodeV1 decodes a page whose levels follow their size, and are compressed with the values.
func (p *FlatPages) decodeV1(h *format.DataPageHeader, body []byte, size int) (page FlatPage, err error) {
	page.Len = int(h.NumValues)
	if body, err = p.decompress(body, size); err != nil {
		return page, err
	}
	var levels []byte
	if p.column.Optional() {
		if h.DefinitionLevelEncoding != format.RLE || len(body) < 4 {
			return page, ErrIrregular
		}
		end := 4 + uint64(binary.LittleEndian.Uint32(body))
		if end > uint64(len(body)) {
			return page, ErrIrregular
		}
		levels, body = body[4:end], body[end:]
	}
	present, err := p.decodeLevels(&page, levels)
	if err != nil {
		return page, err
	}
	err = p.decodeData(&page, h.Encoding, body, present, present)
	return page, err
}

// decodeV2 decodes a page whose levels are not compressed, and whose header counts its nulls.
func (p *FlatPages) decodeV2(h *format.DataPageHeaderV2, body []byte, size int) (page FlatPage, err error) {
	page.Len = int(h.NumValues)
	// Some writers store repetition levels for a column that has none.
	begin := int64(h.RepetitionLevelsByteLength)
	end := begin + int64(h.DefinitionLevelsByteLength)
	if end > int64(len(body)) || h.NumNulls > h.NumValues {
		return page, ErrIrregular
	}
	present, err := p.decodeLevels(&page, body[begin:end])
	if err != nil {
		return page, err
	}
	if body = body[end:]; !h.IsCompressed.Valid || h.IsCompressed.V {
		if body, err = p.decompress(body, size); err != nil {
			return page, err
		}
	}
	err = p.decodeData(&page, h.Encoding, body, page.Len-int(h.NumNulls), present)
	return page, err
}

// decompress returns a body whose header gives it size bytes. Only the codec checks the size.
func (p *FlatPages) decompress(body []byte, size int) ([]byte, error) {
	codec := p.column.Compression()
	if codec.CompressionCodec() == format.Uncompressed {
		return body, nil
	}
	body, err := codec.Decode(p.buffers.get(size), body)
	if err != nil {
		return nil, ErrIrregular
	}
	return body, nil
}

// decodeLevels sets the levels of page, and returns how many of its rows have a value.
func (p *FlatPages) decodeLevels(page *FlatPage, data []byte) (present int, err error) {
	if !p.column.Optional() {
		return page.Len, nil
	}
	if err := p.checkCount(measureRuns(data, 1).stored, page.Len); err != nil {
		return 0, err
	}
	levels, err := (&rle.Encoding{BitWidth: 1}).DecodeLevels(p.buffers.get(page.Len), data)
	if err != nil || len(levels) < page.Len {
		return 0, ErrIrregular
	}
	levels = levels[:page.Len]
	if present = bytes.Count(levels, []byte{1}); present < page.Len {
		page.Levels = levels
	}
	return present, nil
}

// decodeData sets the values or indexes of page. Its header says that data has stored values, and
// its levels need present.
func (p *FlatPages) decodeData(page *FlatPage, enc format.Encoding, data []byte, stored, present int) (err error) {
	if err := p.checkCount(claimedValues(enc, data), page.Len); err != nil {
		return err
	}
	have := stored
	//lint:ignore SA1019 writers of format version 1 use it
	if enc == format.PlainDictionary || enc == format.RLEDictionary {
		page.Indexes, err = p.decodeIndexes(data, stored, page.Len)
	} else if page.Values, err = p.decodeValues(enc, data, stored); err == nil {
		have = min(stored, countValues(page.Values))
	}
	if err == nil && have < present {
		err = p.tooFewValues(have, present)
	}
	return err
}

// decodeIndexes returns n indexes in the dictionary, for a page of that many rows. The result is
// not nil.
func (p *FlatPages) decodeIndexes(data []byte, n, rows int) ([]int32, error) {
	data, err := p.completeIndexes(data, n, rows)
	if err != nil {
		return nil, err
	}
	room := encoding.Int32ValuesFromBytes(p.buffers.get(4 * (n + group)))
	indexes, err := parquet.RLEDictionary.DecodeInt32(room.Int32(), data)
	if err != nil || p.dictionary < 0 {
		return nil, ErrIrregular
	}
	// Some writers leave out the zeros at the end.
	indexes = append(indexes, make([]int32, max(0, n-len(indexes)))...)[:n]
	limit := uint32(p.dictionary)
	for _, index := range indexes {
		if uint32(index) >= limit {
			return nil, ErrIrregular
		}
	}
	return indexes, nil
}

// decodeValues returns at least n values, unless they are byte arrays. It may overwrite data.
func (p *FlatPages) decodeValues(id format.Encoding, data []byte, n int) (values encoding.Values, err error) {
	t, enc := p.column.Type(), parquet.LookupEncoding(id)
	room := data
	if !enc.CanDecodeInPlace() {
		room = p.buffers.get(t.EstimateDecodeSize(n, data, enc))
	}
	var offsets []uint32
	if t.Kind() == parquet.ByteArray {
		words := encoding.Int32ValuesFromBytes(p.buffers.get(4 * (n + 1)))
		if offsets = words.Uint32(); id == format.Plain {
			return decodePlainByteArrays(data, offsets)
		}
	}
	values, err = t.Decode(t.NewValues(room, offsets), data, enc)
	if err != nil || t.Kind() != parquet.ByteArray && countValues(values) < n {
		return values, ErrIrregular
	}
	return values, nil
}

// decodePlainByteArrays decodes byte arrays that each follow their length, by moving them to the
// front of data. It uses the memory of offsets.
func decodePlainByteArrays(data []byte, offsets []uint32) (encoding.Values, error) {
	// A move of a constant size needs no call, and no branch on the length. This size covers most
	// keys and names.
	const short = 32
	offsets = append(offsets[:0], 0)
	to := 0
	for from := 0; from < len(data); {
		rest := data[from:]
		if len(rest) < 4 {
			return encoding.Values{}, ErrIrregular
		}
		length := binary.LittleEndian.Uint32(rest)
		switch {
		case length <= short && len(rest) >= 4+short && to+short <= from: // so that no unread byte changes
			first, second := [16]byte(rest[4:]), [16]byte(rest[20:])
			moved := data[to : to+short]
			*(*[16]byte)(moved), *(*[16]byte)(moved[16:]) = first, second
		case uint64(length) <= uint64(len(rest)-4):
			copy(data[to:], rest[4:4+length])
		default:
			return encoding.Values{}, ErrIrregular
		}
		from += 4 + int(length)
		to += int(length)
		offsets = append(offsets, uint32(to))
	}
	return encoding.ByteArrayValues(data[:to], offsets), nil
}

// countValues returns the number of values, or for booleans the next multiple of 8.
func countValues(v encoding.Values) int {
	data, offsets := v.Data()
	switch v.Kind() {
	case encoding.Boolean:
		return len(data) * 8
	case encoding.Int32, encoding.Float:
		return len(data) / 4
	case encoding.Int64, encoding.Double:
		return len(data) / 8
	case encoding.Int96:
		return len(data) / 12
	case encoding.FixedLenByteArray:
		_, size := v.FixedLenByteArray()
		return len(data) / size
	}
	return max(0, len(offsets)-1) // a page of only nulls may have no offset
}

// Close releases the memory of the last page. The reader can be opened again.
func (p *FlatPages) Close() { p.buffers.release() }
