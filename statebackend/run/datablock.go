package run

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
)

// A data block of an SSTable begins with the length of its longest key, and has the columns of Pebble's
// default key schema. Only three of them have content in a run: the comparer gives keys no suffix,
// and all values are in their block.
const (
	dataHeaderSize = 4

	keyColumn     = 0
	trailerColumn = 2 // sequence number << 8 | kind
	valueColumn   = 4
)

// dataBlock reads the entries of a data block. Pebble's iterator would allocate for each block, and
// decode all columns, although most blocks are read for one key. Like Pebble's, its methods may
// panic if a block has a valid checksum but does not decode.
type dataBlock struct {
	decoder  colblk.BlockDecoder
	keys     colblk.PrefixBytes
	trailers colblk.UnsafeUints
	values   colblk.RawBytes
	rows     int

	row int
	key colblk.PrefixBytesIter // of row
}

// init makes b read the block with that content. seek must follow.
func (b *dataBlock) init(data []byte) {
	d := &b.decoder
	d.Init(data, dataHeaderSize)
	b.keys = d.PrefixBytes(keyColumn)
	b.trailers = d.Uints(trailerColumn)
	b.values = d.RawBytes(valueColumn)
	b.rows = d.Rows()
	b.key.Init(int(binary.LittleEndian.Uint32(data)), nil)
}

// clear leaves b without entries.
func (b *dataBlock) clear() { b.rows = 0 }

// seek moves to the first entry whose key is at least lo, and reports whether there is one.
func (b *dataBlock) seek(lo []byte) bool {
	if b.row = 0; lo != nil {
		b.row, _ = b.keys.Search(lo)
	}
	if b.row >= b.rows {
		return false
	}
	b.keys.SetAt(&b.key, b.row)
	return true
}

// next moves to the next entry, and reports whether there is one.
func (b *dataBlock) next() bool {
	if b.row++; b.row >= b.rows {
		return false
	}
	b.keys.SetNext(&b.key)
	return true
}

// entry returns the current entry.
func (b *dataBlock) entry() (e Entry, ok bool, err error) {
	key := sstable.InternalKey{UserKey: b.key.Buf}
	assign(&key.Trailer, b.trailers.At(b.row))
	return tableEntry(key, b.values.At(b.row))
}
