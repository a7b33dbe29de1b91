// Package parquetcheck reads the columns of Parquet files without the pitfalls of the library.
// Columns finds those that the library would decode to other values without an error, and a Cursor
// reads the values of the others. FlatPages reads whole pages, which is faster, and leaves those that
// are damaged to a Cursor, unless they have too many or too few values. The package starts no
// goroutine, and its only global state is a pool of buffers.
package parquetcheck

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/parquet-go/parquet-go"
	codec "github.com/parquet-go/parquet-go/compress/snappy"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weirstream/weir/internal/base/snappy"
)

// Open opens a file, and reads only its footer. The library reads the offset index of a column chunk
// when it is needed.
func Open(r io.ReaderAt, size int64) (*parquet.File, error) {
	return parquet.OpenFile(r, size, parquet.SkipBloomFilters(true), parquet.SkipPageIndex(true),
		parquet.FileCompressionCodecs(&snappyCodec{}))
}

// snappyCodec is the library's codec with a faster decoder.
type snappyCodec struct{ codec.Codec }

// Decode implements compress.Codec.
func (*snappyCodec) Decode(dst, src []byte) ([]byte, error) { return snappy.Decode(dst, src) }

// Columns returns an error if one of the columns of f that are in read can't be decoded exactly.
//
// DuckDB computes the differences of 32-bit integers without overflow, and so packs some with 33
// bits, which the format does not allow.
func Columns(f *parquet.File, read *parquet.Schema) error {
	m := f.Metadata()
	if !strings.HasPrefix(m.CreatedBy, "DuckDB") {
		return nil
	}
	for _, g := range m.RowGroups {
		for i := range g.Columns {
			c := &g.Columns[i].MetaData
			if c.Type != format.Int32 || !slices.Contains(c.Encoding, format.DeltaBinaryPacked) || isNarrow(&c.Statistics) {
				continue
			}
			if slices.ContainsFunc(read.Fields(), func(f parquet.Field) bool { return slices.Contains(c.PathInSchema, f.Name()) }) {
				return fmt.Errorf("column %q: DuckDB's delta encoding of 32-bit integers that are far apart can't be read "+
					"exactly; write the file without PARQUET_VERSION v2, or cast the column to BIGINT", strings.Join(c.PathInSchema, "."))
			}
		}
	}
	return nil
}

// isNarrow reports whether the values are known to differ by less than 2^31, so that the range of
// their differences fits into 32 bits.
func isNarrow(s *format.Statistics) bool {
	if len(s.MinValue) != 4 || len(s.MaxValue) != 4 {
		return false
	}
	low, high := int32(binary.LittleEndian.Uint32(s.MinValue)), int32(binary.LittleEndian.Uint32(s.MaxValue))
	return low <= high && int64(high)-int64(low) < 1<<31
}
