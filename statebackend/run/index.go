package run

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime/debug"
	"sort"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"

	"github.com/weirstream/weir/statebackend/objstore"
)

// Index has the places of a file's blocks and its Bloom filter, so that a Cursor finds a key with
// one read of the file. Several goroutines may use it, each with its own Cursor, but not during Map
// or Close.
//
// All that grows with the file is in data, which Map moves to the disk. Its layout is the same for
// SSTables and plain files, and is not persisted. Numbers are little endian:
//
//	lines    of the filter; see filter.go
//	heads    for each block the first 2 bytes of its key, which decide most steps of a search
//	starts   for each block, and for the end, the position of its record in data (4 bytes)
//	records  for each block a crc32c of the rest that begins with the block's number (4 bytes), its
//	         offset (8), its size << 1 | 1 if it is a compressed plain block (uvarint), and its key
//
// The key of a block is its first in a plain file, and at least its last in an SSTable. A page may
// come back from the disk with other bytes, so each answer rests only on verified lines and records.
type Index struct {
	data     []byte
	lines    uint32 // of the filter; 0: there is none
	blocks   int
	isPlain  bool
	mapped   bool
	operands bool // the file has some

	id         uint64 // unique in the process
	run, file  string // for errors
	r          objstore.Reader
	prefetcher Prefetcher // r, if it is one
	checksum   block.ChecksumType
}

// indexes counts the indexes that were read.
var indexes atomic.Uint64

// ReadIndex reads the index of file n, and with filter also its Bloom filter. r has the bytes of that file
// alone; for an inline run r is not used. It makes the checks of Open. Cursors read
// from r, and nothing closes it.
func (run Run) ReadIndex(ctx context.Context, n int, r objstore.Reader, filter bool) (*Index, error) {
	t, err := run.openKept(ctx, n, r)
	if err != nil {
		return nil, err
	}
	x := &Index{id: indexes.Add(1), run: run.ID, file: t.file.Name, operands: t.prop.Operands > 0}
	x.SetReader(t.rd.r.(keptOpen).Reader)
	if err := errors.Join(t.guard("read the index", func() error { return x.read(t, filter) }), t.Close()); err != nil {
		return nil, err
	}
	return x, nil
}

// openKept opens file n, whose bytes r has unless the run is inline. Closing the table does not close r.
func (run Run) openKept(ctx context.Context, n int, r objstore.Reader) (*Table, error) {
	if run.Inline != nil {
		return Open(ctx, keptOpen{objstore.BytesReader(run.Inline)}, run.ID, n, run.inlineFile())
	}
	t, err := Open(ctx, keptOpen{r}, run.ID, n, run.Files[n])
	if err != nil && discards(r, err) {
		return Open(ctx, keptOpen{r}, run.ID, n, run.Files[n])
	}
	return t, err
}

// keptOpen is a reader whose Close does nothing.
type keptOpen struct{ objstore.Reader }

func (keptOpen) Close() error { return nil }

// read builds the index from the verified tail of t.
func (x *Index) read(t *Table, withFilter bool) error {
	if x.isPlain = t.reader == nil; x.isPlain {
		x.build(t.blocks, nil)
		return nil
	}
	layout, err := t.reader.Layout()
	if err != nil {
		return err
	}
	if len(layout.Index) != 1 || !layout.Format.BlockColumnar() {
		return fmt.Errorf("%d index blocks in table format %v: %w", len(layout.Index), layout.Format, ErrFormat)
	}
	x.checksum = t.reader.BlockReader().ChecksumType()
	read := func(h block.Handle) ([]byte, error) {
		var b blockBuffer
		if err := t.rd.ReadAt(context.Background(), b.room(h), int64(h.Offset)); err != nil {
			return nil, err
		}
		return b.open(x.checksum, h)
	}
	index, err := read(layout.Index[0])
	if err != nil {
		return err
	}
	blocks, err := appendBlocks(make([]blockPlace, 0, len(layout.Data)), index, uint64(t.file.Size))
	if err != nil {
		return err
	}
	var filter []byte
	if h, ok := layout.FilterByName(filterBlockName); ok && withFilter {
		if filter, err = read(h); err != nil {
			return err
		}
	}
	x.build(blocks, filter)
	return nil
}

// appendBlocks decodes the index block of an SSTable of size bytes. The keys refer to index.
func appendBlocks(blocks []blockPlace, index []byte, size uint64) ([]blockPlace, error) {
	var it colblk.IndexIter
	if err := it.Init(sstable.DefaultComparer, index, sstable.NoTransforms); err != nil {
		return nil, err
	}
	var last []byte
	for ok := it.First(); ok; ok = it.Next() {
		h, err := it.BlockHandleWithProperties()
		switch {
		case err != nil:
			return nil, err
		case h.Length > size || h.Offset > size-h.Length:
			return nil, fmt.Errorf("a block of %d bytes at offset %d is beyond the end of the file at %d", h.Length, h.Offset, size)
		case bytes.Compare(it.Separator(), last) < 0:
			return nil, errors.New("the index is not sorted")
		}
		last = it.Separator()
		blocks = append(blocks, blockPlace{at: int64(h.Offset), size: int(h.Length), key: last})
	}
	return blocks, nil
}

// Sizes in Index.data, in bytes.
const (
	headSize    = 2
	startSize   = 4
	recordFixed = sumSize + 8
)

// build sets data. filter is the filter block of an SSTable, or nil.
func (x *Index) build(blocks []blockPlace, filter []byte) {
	x.blocks, x.lines = len(blocks), linesOf(filter)
	records := x.startAt(x.blocks + 1)
	size := records
	for _, b := range blocks {
		size += recordFixed + binary.MaxVarintLen32 + len(b.key)
	}
	x.data = make([]byte, records, size)
	x.putLines(filter)
	for n, b := range blocks {
		start, size := len(x.data), uint64(b.size)<<1
		if b.packed {
			size |= 1
		}
		binary.LittleEndian.PutUint16(x.data[x.headAt(n):], headOf(b.key))
		binary.LittleEndian.PutUint32(x.data[x.startAt(n):], uint32(start))
		x.data = binary.LittleEndian.AppendUint64(x.data[:start+sumSize], uint64(b.at))
		x.data = binary.AppendUvarint(x.data, size)
		x.data = append(x.data, b.key...)
		binary.LittleEndian.PutUint32(x.data[start:], recordSum(n, x.data[start:]))
	}
	binary.LittleEndian.PutUint32(x.data[x.startAt(x.blocks):], uint32(len(x.data)))
}

func (x *Index) headAt(n int) int  { return int(x.lines)*lineSize + n*headSize }
func (x *Index) startAt(n int) int { return x.headAt(x.blocks) + n*startSize }

// headOf returns the first two bytes of key. The key of an SSTable's block may be shorter.
func headOf(key []byte) uint16 {
	var head [headSize]byte
	copy(head[:], key)
	return binary.BigEndian.Uint16(head[:])
}

func recordSum(n int, record []byte) uint32 {
	return crc32.Update(uint32(n), castagnoli, record[sumSize:])
}

// record returns the record of block n, unverified.
func (x *Index) record(n int) []byte {
	starts := x.data[x.startAt(n):]
	return x.data[binary.LittleEndian.Uint32(starts):binary.LittleEndian.Uint32(starts[startSize:])]
}

func decodeRecord(record []byte) blockPlace {
	size, n := binary.Uvarint(record[recordFixed:])
	return blockPlace{int64(binary.LittleEndian.Uint64(record[sumSize:])), int(size >> 1), size&1 != 0, record[recordFixed+n:]}
}

// verified returns the place of block n, and whether its record is intact. The key refers to data.
func (x *Index) verified(n int) (blockPlace, bool) {
	record := x.record(n)
	return decodeRecord(record), binary.LittleEndian.Uint32(record) == recordSum(n, record)
}

// place returns the place of block n, without its key.
func (x *Index) place(n int) (b blockPlace, err error) {
	defer x.catchFault(debug.SetPanicOnFault(true), &err)
	b, intact := x.verified(n)
	if b.key = nil; !intact {
		return b, x.unreadable("the place of a block has changed")
	}
	return b, nil
}

// find returns the number of the first block that may have keys from key on; x.blocks if none has.
func (x *Index) find(key []byte) (n int, err error) {
	defer x.catchFault(debug.SetPanicOnFault(true), &err)
	heads, head := x.data[x.headAt(0):], headOf(key)
	after := func(b blockPlace) bool {
		order := bytes.Compare(b.key, key)
		return order > 0 || order == 0 && !x.isPlain
	}
	n = sort.Search(x.blocks, func(i int) bool {
		if h := binary.LittleEndian.Uint16(heads[i*headSize:]); h != head {
			return h > head
		}
		return after(decodeRecord(x.record(i)))
	})
	// Whatever the search has read, it is right if key is between these two blocks.
	for i := max(n-1, 0); i < min(n+1, x.blocks); i++ {
		if b, intact := x.verified(i); !intact || after(b) != (i == n) {
			return 0, x.unreadable("the key of a block has changed")
		}
	}
	if x.isPlain {
		n = max(n-1, 0)
	}
	return n, nil
}

// Filtered reports whether the index has a Bloom filter.
func (x *Index) Filtered() bool { return x.lines > 0 }

// HasOperands reports whether some entries of the file continue those of older runs.
func (x *Index) HasOperands() bool { return x.operands }

// Prefetcher is a reader of a file that may have requested blocks before a Cursor reads them; see Index.Extent.
type Prefetcher interface {
	// ReadPrefetched fills p with the bytes at off and returns true, if they have been requested.
	ReadPrefetched(p []byte, off int64) bool
}

// Extent returns the offsets between which the blocks are that may have keys in [lo, hi), or the key lo if hi is nil.
// It leaves out the blocks after the first that end beyond limit bytes. from equals to if there is no block.
func (x *Index) Extent(lo, hi []byte, limit int64) (from, to int64, err error) {
	first, err := x.find(lo)
	last := first
	if err == nil && hi != nil {
		last, err = x.find(hi)
	}
	trailer := int64(block.TrailerLen)
	if x.isPlain {
		trailer = sumSize
	}
	for n := first; err == nil && n <= min(last, x.blocks-1); n++ {
		var b blockPlace
		if b, err = x.place(n); n == first {
			from = b.at
		}
		end := b.at + int64(b.size) + trailer
		if n > first && end-from > limit {
			break
		}
		to = end
	}
	return from, to, err
}
