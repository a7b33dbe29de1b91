package run

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"

	"github.com/weirstream/weir/statebackend/objstore"
)

// Index has the index block and the Bloom filter of an SSTable in memory, or the index of a plain
// file, so that a Cursor finds a key with one read of the file.
// It is immutable: several goroutines may use it, each with its own Cursor.
type Index struct {
	id        uint64 // unique in the process
	run, file string // for errors
	r         objstore.Reader
	checksum  block.ChecksumType
	blocks    colblk.IndexBlockDecoder
	filter    []byte // nil: none
	bytes     int64

	isPlain bool
	plain   []plainBlock
}

// indexes counts the indexes that were read.
var indexes atomic.Uint64

// keySchema is the layout of keys in data blocks: Pebble's default.
var keySchema = colblk.DefaultKeySchema(sstable.DefaultComparer, 16)

// ReadIndex reads the index of file n, and with filter also its Bloom filter. r has the bytes of that file
// alone; for an inline run r is not used. It makes the checks of Open. Cursors read
// from r, and nothing closes it.
func (run Run) ReadIndex(ctx context.Context, n int, r objstore.Reader, filter bool) (*Index, error) {
	f := run.inlineFile()
	if run.Inline != nil {
		r = objstore.BytesReader(run.Inline)
	} else {
		f = run.Files[n]
	}
	t, err := Open(ctx, keptOpen{r}, run.ID, n, f)
	if err != nil {
		return nil, err
	}
	x := &Index{id: indexes.Add(1), run: run.ID, file: f.Name, r: r}
	if err := errors.Join(t.guard("read the index", func() error { return x.read(t, filter) }), t.Close()); err != nil {
		return nil, err
	}
	return x, nil
}

// keptOpen is a reader whose Close does nothing.
type keptOpen struct{ objstore.Reader }

func (keptOpen) Close() error { return nil }

// read copies the blocks of the index from the verified tail of t.
func (x *Index) read(t *Table, filter bool) error {
	if t.reader == nil {
		x.readPlain(t)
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
		data, err := b.open(x.checksum, h)
		x.bytes += int64(len(data))
		return data, err
	}
	index, err := read(layout.Index[0])
	if err != nil {
		return err
	}
	x.blocks.Init(index)
	if h, ok := layout.FilterByName("fullfilter." + filterPolicy.Name()); ok && filter {
		x.filter, err = read(h)
	}
	return err
}

// Bytes returns the memory that the index and the filter take.
func (x *Index) Bytes() int64 { return x.bytes }

const filterPolicy = bloom.FilterPolicy(FilterBits)

// blockBuffer has one block of an SSTable. Pebble's decoders need blocks that begin at a multiple of 8, as
// allocations do.
type blockBuffer struct {
	stored   []byte // as in the file, with its trailer
	unpacked []byte // if it is compressed
}

// room returns the bytes into which block h must be read before open.
func (b *blockBuffer) room(h block.Handle) []byte {
	n := int(h.Length) + block.TrailerLen
	b.stored = slices.Grow(b.stored[:0], max(n, 16))[:n]
	return b.stored
}

// open compares the checksum of block h, and returns its content.
func (b *blockBuffer) open(checksum block.ChecksumType, h block.Handle) ([]byte, error) {
	if err := block.ValidateChecksum(checksum, b.stored, h); err != nil {
		return nil, err
	}
	data, compression := b.stored[:h.Length], block.CompressionIndicator(b.stored[h.Length])
	if compression == block.NoCompressionIndicator {
		return data, nil
	}
	n, err := block.DecompressedLen(compression, data)
	if err != nil {
		return nil, err
	}
	b.unpacked = slices.Grow(b.unpacked[:0], max(n, 16))[:n]
	return b.unpacked, block.DecompressInto(compression, data, b.unpacked)
}

// Cursor reads entries from any key on, through an Index. It keeps the last block that it has read, so near
// keys of the same file need no read. The zero value is ready. After Seek it is a Source.
// It returns long values in chunks.
type Cursor struct {
	// Cache has blocks that cursors have read before; nil: none are kept.
	Cache *BlockCache

	x      *Index
	lo, hi []byte // of Seek; lo is nil once the cursor is positioned
	err    error

	blocks  colblk.IndexIter
	loaded  uint64 // offset of the block of x that entries reads, or noBlock
	buffer  blockBuffer
	ahead   []byte // bytes of the file from aheadAt on
	aheadAt uint64
	decoder colblk.DataBlockDecoder
	entries colblk.DataBlockIter

	plain   plainCursor // decodes the blocks of a plain file
	content []byte      // of the loaded block of a plain file
}

const noBlock = math.MaxUint64

// Get returns the entry of key in the file of x. Its bytes are valid until the cursor is used again.
func (c *Cursor) Get(x *Index, key []byte) (e Entry, ok bool, err error) {
	if x.filter != nil && !filterPolicy.MayContain(sstable.TableFilter, x.filter, key) {
		return Entry{}, false, nil
	}
	c.Seek(x, key, nil)
	e, ok = c.Next()
	return e, ok && bytes.Equal(e.Key, key), c.err
}

// Seek makes Next return the entries of x with keys in [lo, hi); a nil hi is no bound. The bounds must not
// change while the cursor is used.
func (c *Cursor) Seek(x *Index, lo, hi []byte) {
	if x != c.x {
		c.x, c.loaded, c.ahead = x, noBlock, c.ahead[:0]
		if c.plain.rest = nil; !x.isPlain {
			c.blocks.InitWithDecoder(sstable.DefaultComparer, &x.blocks, sstable.NoTransforms)
		}
	}
	c.lo, c.hi, c.err = lo, hi, nil
}

// Next implements Source.
func (c *Cursor) Next() (e Entry, ok bool) {
	if c.err != nil {
		return Entry{}, false
	}
	defer func() {
		if p := recover(); p != nil {
			ok, c.err = false, c.corrupt(fmt.Errorf("the table reader panicked: %v", p))
		}
	}()
	e, ok, c.err = c.next()
	return e, ok && (c.hi == nil || bytes.Compare(e.Key, c.hi) < 0)
}

func (c *Cursor) next() (e Entry, ok bool, err error) {
	if c.x.isPlain {
		return c.nextPlain()
	}
	lo := c.lo
	c.lo = nil
	if lo != nil {
		ok = c.blocks.SeekGE(lo)
	} else if kv := c.entries.Next(); kv != nil {
		return c.entry(kv.K, kv.InPlaceValue())
	} else {
		ok = c.blocks.Next()
	}
	for ; ok; ok = c.blocks.Next() {
		if err := c.load(); err != nil {
			return Entry{}, false, err
		}
		if kv := c.entries.SeekGE(lo, 0); kv != nil { // all keys are at least nil
			return c.entry(kv.K, kv.InPlaceValue())
		}
	}
	c.entries.Invalidate()
	c.loaded = noBlock
	return Entry{}, false, nil
}

func (c *Cursor) entry(key sstable.InternalKey, value []byte) (e Entry, ok bool, err error) {
	if e, ok, err = tableEntry(key, value); err != nil {
		err = c.corrupt(err)
	}
	return e, ok, err
}

// load makes entries read the block at which blocks is.
func (c *Cursor) load() error {
	handle, err := c.blocks.BlockHandleWithProperties()
	h, x := handle.Handle, c.x
	switch size := uint64(x.r.Size()); {
	case err != nil:
		return c.corrupt(err)
	case h.Offset == c.loaded:
		return nil
	case h.Length > size || h.Offset > size-h.Length:
		return c.corrupt(fmt.Errorf("a block of %d bytes at offset %d is beyond the end of the file at %d", h.Length, h.Offset, size))
	}
	c.loaded = h.Offset // for corrupt
	if err = c.read(h); err != nil {
		c.loaded = noBlock
	}
	return err
}

// cached returns the content of the block at an offset, from the cache or else from read.
func (c *Cursor) cached(offset uint64, read func() ([]byte, error)) (data []byte, err error) {
	if c.Cache == nil {
		return read()
	}
	id := blockID{c.x.id, offset}
	if data = c.Cache.blocks[id]; data != nil {
		return data, nil
	}
	if data, err = read(); err == nil {
		c.Cache.put(id, data)
	}
	return data, err
}

func (c *Cursor) read(h block.Handle) error {
	data, err := c.cached(h.Offset, func() ([]byte, error) { return c.readBlock(h) })
	if err != nil {
		return err
	}
	c.decoder.Init(&keySchema, data)
	c.entries.InitOnce(&keySchema, sstable.DefaultComparer, nil) // runs have no values outside of data blocks
	return c.entries.Init(&c.decoder, sstable.NoTransforms)
}

// readBlock returns the content of a data block, which is valid until the next call.
func (c *Cursor) readBlock(h block.Handle) ([]byte, error) {
	switch err := c.readAt(c.buffer.room(h), h.Offset); {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return nil, c.corrupt(errors.New("the file ends within a block"))
	case err != nil:
		return nil, fileError("read", c.x.run, c.x.file, fmt.Errorf("read %d bytes at offset %d: %w", h.Length, h.Offset, err))
	}
	data, err := c.buffer.open(c.x.checksum, h)
	if err != nil {
		return nil, c.corrupt(err)
	}
	return data, nil
}

// maxAhead is the most that a Cursor reads at a time, unless a block is larger.
const maxAhead = 256 << 10

// readAt fills p from the file. While a range is read and each read begins near the end of the last one, reads
// double in size: the file may be in a remote store, where a read takes milliseconds.
func (c *Cursor) readAt(p []byte, off uint64) error {
	if c.hi == nil || len(p) >= maxAhead {
		return objstore.ReadFull(c.x.r, p, int64(off))
	}
	last, size := uint64(len(c.ahead)), uint64(len(p))
	if off < c.aheadAt || off+size > c.aheadAt+last {
		if off >= c.aheadAt && off <= c.aheadAt+4*last {
			size = max(size, min(2*last, maxAhead, uint64(c.x.r.Size())-off))
		}
		c.ahead, c.aheadAt = slices.Grow(c.ahead[:0], int(size))[:size], off
		if err := objstore.ReadFull(c.x.r, c.ahead, int64(off)); err != nil {
			c.ahead = c.ahead[:0]
			return err
		}
	}
	copy(p, c.ahead[off-c.aheadAt:])
	return nil
}

func (c *Cursor) corrupt(err error) error {
	offset := int64(c.loaded) // noBlock is -1
	c.loaded = noBlock
	return &CorruptError{Run: c.x.run, File: c.x.file, Offset: offset, What: "read", Err: err}
}

// Err implements Source.
func (c *Cursor) Err() error { return c.err }

// Close implements Source. A cursor has nothing to close, and may be used again.
func (c *Cursor) Close() error { return nil }
