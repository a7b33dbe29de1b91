package run

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/weirstream/weir/statebackend/objstore"
)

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
	until  []byte // no block is read that has only keys after it; nil: no bound
	end    int    // number of the first such block; 0: not looked up yet

	block   int    // number of the current block of an SSTable
	loaded  uint64 // offset of the block of x that entries reads, or noBlock
	buffer  blockBuffer
	ahead   []byte // bytes of the file from aheadAt on
	aheadAt uint64
	entries dataBlock

	plain   plainCursor // decodes the blocks of a plain file
	content []byte      // of the loaded block of a plain file
}

const noBlock = math.MaxUint64

// Get returns the entry of key in the file of x. Its bytes are valid until the cursor is used again.
// It does not ask the filter; see Probe.
func (c *Cursor) Get(x *Index, key []byte) (e Entry, ok bool, err error) {
	c.Seek(x, key, nil)
	c.until = key
	e, ok = c.Next()
	return e, ok && bytes.Equal(e.Key, key), c.err
}

// Seek makes Next return the entries of x with keys in [lo, hi); a nil hi is no bound. The bounds must not
// change while the cursor is used.
func (c *Cursor) Seek(x *Index, lo, hi []byte) {
	if x != c.x {
		c.x, c.loaded, c.ahead = x, noBlock, c.ahead[:0]
		c.plain.rest = nil
	}
	c.lo, c.hi, c.err, c.until, c.end = lo, hi, nil, hi, 0
}

// needs reports whether block n, which follows one that was read, exists and may have keys within the bounds.
func (c *Cursor) needs(n int) (bool, error) {
	if c.until == nil || n >= c.x.blocks {
		return n < c.x.blocks, nil
	}
	if c.end == 0 {
		last, err := c.x.find(c.until)
		if err != nil {
			return false, err
		}
		c.end = last + 1
	}
	return n < c.end, nil
}

// Next implements Source.
func (c *Cursor) Next() (e Entry, ok bool) {
	if c.err != nil {
		return Entry{}, false
	}
	defer func() {
		if p := recover(); p != nil {
			ok, c.err = false, c.corrupt(fmt.Errorf("the SSTable reader panicked: %v", p))
		}
	}()
	e, ok, c.err = c.next()
	return e, ok && (c.hi == nil || bytes.Compare(e.Key, c.hi) < 0)
}

func (c *Cursor) next() (e Entry, ok bool, err error) {
	if c.x.isPlain {
		return c.nextPlain()
	}
	lo, more := c.lo, true
	c.lo = nil
	if lo != nil {
		if c.block, err = c.x.find(lo); err != nil {
			return Entry{}, false, err
		}
	} else if c.entries.next() {
		return c.entry()
	} else {
		c.block++
		more, err = c.needs(c.block)
	}
	for ; more && c.block < c.x.blocks; more, err = c.needs(c.block) {
		if err := c.load(); err != nil {
			return Entry{}, false, err
		}
		if c.entries.seek(lo) { // all keys are at least nil
			return c.entry()
		}
		c.block++
	}
	c.entries.clear()
	c.loaded = noBlock
	return Entry{}, false, err
}

func (c *Cursor) entry() (e Entry, ok bool, err error) {
	if e, ok, err = c.entries.entry(); err != nil {
		err = c.corrupt(err)
	}
	return e, ok, err
}

// load makes entries read the current block.
func (c *Cursor) load() error {
	b, err := c.x.place(c.block)
	h := block.Handle{Offset: uint64(b.at), Length: uint64(b.size)}
	if err != nil || h.Offset == c.loaded {
		return err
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
		return c.readTwice(read)
	}
	id := blockID{c.x.id, offset}
	if data = c.Cache.blocks[id]; data != nil {
		return data, nil
	}
	if data, err = c.readTwice(read); err == nil {
		c.Cache.put(id, data)
	}
	return data, err
}

func (c *Cursor) read(h block.Handle) error {
	data, err := c.cached(h.Offset, func() ([]byte, error) { return c.readBlock(h) })
	if err != nil {
		return err
	}
	c.entries.init(data)
	return nil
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
	if r := c.x.prefetcher; r != nil && r.ReadPrefetched(p, int64(off)) {
		return nil
	}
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
