package parquetcheck

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
)

// The library's decoders allocate memory for as many values as the encoded data claims to have,
// which a single wrong bit can turn into billions. So this file compares such counts with the page's
// header first. Its errors are not ErrIrregular, which would pass the page to the library.

const (
	// group is the number of values that are packed together.
	group = 8
	// maxSurplus is how many more values than rows a page may have. Writers fill up their last run
	// with at most a few hundred, so this leaves ample room and costs less than 1 MiB.
	maxSurplus = 1 << 16
)

// runs describes data in the hybrid of run-length encoding and bit packing.
type runs struct {
	claimed int64 // the number of values, according to the headers of the runs
	stored  int64 // the number of those whose bits are in the data
	missing int64 // bytes of the last run that the data lacks
}

// measureRuns describes runs of values of width bits, up to a header that the library refuses.
func measureRuns(data []byte, width int64) (r runs) {
	for len(data) > 0 {
		header, n := binary.Uvarint(data)
		if n <= 0 || header>>1 > math.MaxInt32 {
			break
		}
		data = data[n:]
		count, packed := int64(header>>1), header&1 == 1
		size := min(count, 1) * ((width + 7) / 8) // an empty run has no value
		if packed {
			count, size = count*group, count*width
		}
		if left := int64(len(data)); size > left {
			if packed {
				r = runs{claimed: r.claimed + count, stored: r.stored + left*8/width, missing: size - left}
			}
			break
		}
		r.claimed += count
		r.stored += count
		data = data[size:]
	}
	return r
}

// claimedValues returns how many values the decoder of an encoding allocates for data. It
// returns 0 for indexes, and if the size of data bounds that number.
func claimedValues(enc format.Encoding, data []byte) int64 {
	switch enc {
	case format.RLE: // booleans, which follow their size
		if len(data) < 4 {
			return 0
		}
		size := min(uint64(binary.LittleEndian.Uint32(data)), uint64(len(data)-4))
		return measureRuns(data[4:][:size], 1).stored
	case format.DeltaBinaryPacked, format.DeltaLengthByteArray, format.DeltaByteArray:
		var number uint64
		for range 3 { // the size of a block, the number of its parts, and the number of values
			var n int
			if number, n = binary.Uvarint(data); n <= 0 {
				return 0
			}
			data = data[n:]
		}
		return int64(min(number, math.MaxInt64))
	}
	return 0
}

// checkCount returns an error if a page of that many rows can't have that many values.
func (p *FlatPages) checkCount(values int64, rows int) error {
	if values > int64(rows)+maxSurplus {
		return fmt.Errorf("a page of column %q has %d values for %d rows: %w", p.column.Name(), values, rows, parquet.ErrCorrupted)
	}
	return nil
}

// completeIndexes checks the encoded indexes of a page, of which n are needed, and returns them with
// a complete last run. Some versions of fastparquet and Polars end that run after its last index,
// and the library's decoder would then read beyond the end of data.
func (p *FlatPages) completeIndexes(data []byte, n, rows int) ([]byte, error) {
	if len(data) == 0 || data[0] > 32 { // the first byte is the width; the library refuses a greater one
		return data, nil
	}
	r := measureRuns(data[1:], int64(data[0]))
	if err := p.checkCount(r.claimed, rows); err != nil {
		return nil, err
	}
	if r.missing == 0 {
		return data, nil
	}
	if r.stored < int64(n) {
		return nil, p.tooFewValues(int(r.stored), n)
	}
	complete := p.buffers.get(len(data) + int(r.missing))
	clear(complete[copy(complete, data):])
	return complete, nil
}

func (p *FlatPages) tooFewValues(have, want int) error {
	return fmt.Errorf("a page of column %q has %d of %d values: %w", p.column.Name(), have, want, parquet.ErrCorrupted)
}
