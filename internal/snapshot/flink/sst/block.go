package sst

import (
	"bytes"
	"compress/bzip2"
	"compress/flate"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math/bits"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"
	"github.com/golang/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/zeebo/xxh3"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// handle is the offset and the size of a block. The size does not include the trailer.
type handle struct{ offset, size uint64 }

// trailerSize is the size of the trailer of each block: a compression type and a checksum.
const trailerSize = 5

// blockReader reads the blocks of a table in ascending order. Its readahead grows with each read,
// because a block has only 4 KiB by default and each read may be a request to an object store.
type blockReader struct {
	t        *Table
	maxAhead uint64
	ahead    uint64
	next     uint64 // the end of the last block
	offset   uint64 // of buf in the file
	buf      []byte
	plain    []byte // buffer for the decompressed block
}

// raw returns a block and its trailer as they are stored.
func (b *blockReader) raw(h handle) ([]byte, error) {
	size, n := uint64(b.t.size), h.size+trailerSize
	switch {
	case h.size == 0 || h.size > size || h.offset > size || n > size-h.offset || h.offset < b.next:
		return nil, damaged("it can't have a block of %d bytes at byte %d", h.size, h.offset)
	case h.size > javaio.MaxLength:
		return nil, unsupported("a block of %d bytes, where the limit is %d,", h.size, javaio.MaxLength)
	}
	b.next = h.offset + n
	if b.next > b.offset+uint64(len(b.buf)) {
		want := int(min(n+b.ahead, size-h.offset))
		b.offset, b.buf = h.offset, slices.Grow(b.buf[:0], want)[:want]
		b.ahead = min(2*b.ahead+n, b.maxAhead)
		if err := b.t.readAt(b.buf, h.offset); err != nil {
			return nil, err
		}
	}
	return b.buf[h.offset-b.offset:][:n], nil
}

// read returns the contents of a block. They are valid until the next call.
func (b *blockReader) read(h handle) ([]byte, error) {
	raw, err := b.raw(h)
	if err == nil {
		err = b.t.verifyBlock(raw, h)
	}
	if err != nil {
		return nil, err
	}
	if raw[h.size] == noCompression {
		return raw[:h.size], nil
	}
	b.plain, err = decompress(b.plain, raw[:h.size], raw[h.size])
	if err != nil && !errors.Is(err, javaio.ErrUnsupported) {
		err = damaged("the block at byte %d can't be decompressed: %v", h.offset, err)
	}
	return b.plain, err
}

// Types of checksums.
const (
	noChecksum = iota
	checksumCRC32C
	checksumXXH32
	checksumXXH64
	checksumXXH3
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// verifyBlock checks a result of blockReader.raw.
func (t *Table) verifyBlock(raw []byte, h handle) error {
	return t.verify(raw[:h.size+1], h.offset, binary.LittleEndian.Uint32(raw[h.size+1:]))
}

// verify compares the checksum of data, which is at offset in the file, with the stored one.
func (t *Table) verify(data []byte, offset uint64, stored uint32) error {
	if t.checksum == noChecksum {
		return nil
	}
	sum, ok := checksum(t.checksum, data)
	if t.salt != 0 {
		sum += t.salt ^ (uint32(offset) + uint32(offset>>32))
	}
	switch {
	case t.checksum == checksumXXH32:
		return unsupported("the checksum xxHash")
	case !ok:
		return unsupported("the checksum of type %d", t.checksum)
	case sum != stored:
		return damaged("the block at byte %d has a wrong checksum", offset)
	}
	return nil
}

func checksum(kind byte, data []byte) (sum uint32, ok bool) {
	switch last := len(data) - 1; kind {
	case checksumCRC32C:
		return bits.RotateLeft32(crc32.Checksum(data, castagnoli), 17) + 0xa282ead8, true
	case checksumXXH64:
		return uint32(xxhash.Sum64(data)), true
	case checksumXXH3:
		return uint32(xxh3.Hash(data[:last])) ^ uint32(data[last])*0x6b9083d9, true
	}
	return 0, false
}

// Types of compression.
const (
	noCompression = iota
	compressionSnappy
	compressionZlib
	compressionBzip2
	compressionLZ4
	compressionLZ4HC
	compressionXpress
	compressionZstd
)

// maxRatio is the highest possible compression ratio of each type of compression.
var maxRatio = map[byte]uint64{compressionSnappy: 32, compressionLZ4: 256, compressionLZ4HC: 256, compressionZstd: 1 << 15}

var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true))
})

// decompress decompresses a block, reusing buf if it is large enough. A compressed block begins
// with its uncompressed size.
func decompress(buf, block []byte, kind byte) ([]byte, error) {
	size, skip := binary.Uvarint(block)
	// No block is empty, and the LZ4 library crashes if it is given a nil buffer.
	if ratio, ok := maxRatio[kind]; skip <= 0 || size == 0 || ok && size > ratio*uint64(len(block)) {
		return nil, errors.New("its size is impossible")
	} else if size > javaio.MaxLength {
		return nil, unsupported("a block of %d bytes, where the limit is %d,", size, javaio.MaxLength)
	} else if ok {
		buf = slices.Grow(buf[:0], int(size))[:size]
	}
	var err error
	switch body := block[skip:]; kind {
	case compressionSnappy:
		buf, err = snappy.Decode(buf, block)
	case compressionLZ4, compressionLZ4HC:
		var n int
		n, err = lz4.UncompressBlock(body, buf)
		buf = buf[:n]
	case compressionZstd:
		var d *zstd.Decoder
		if d, err = zstdDecoder(); err == nil {
			buf, err = d.DecodeAll(body, buf[:0])
		}
	case compressionZlib:
		buf, err = io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(body)), int64(size)+1))
	case compressionBzip2:
		buf, err = io.ReadAll(io.LimitReader(bzip2.NewReader(bytes.NewReader(body)), int64(size)+1))
	case compressionXpress:
		return nil, unsupported("the compression Xpress")
	default:
		return nil, unsupported("the compression of type %d", kind)
	}
	if err == nil && uint64(len(buf)) != size {
		err = errors.New("its size is wrong")
	}
	return buf, err
}
