package run

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"slices"

	"github.com/golang/snappy"

	"github.com/weirstream/weir/statebackend"
)

// A plain file is a file of format version 3: that of a run written while all state is in memory.
// An entry takes half the time to write of one in an SSTable, and a quarter fewer bytes
// (BenchmarkWrite). It has neither a filter nor values in chunks.
// NB: persisted; nothing here may change, only be added under a new version.
//
//	blocks     entries, compressed with snappy or not, then their crc32c (4 bytes, little endian)
//	index      of each block: uvarint length in the file without the checksum << 1 | 1 if compressed,
//	           string first key
//	property   as in an SSTable (format.go), of version 2
//	footer     length of index and of property (4 bytes each, little endian), "weirrun", version: 3
//
// An entry is
//
//	uvarint    length of the value << 2 | Kind
//	uvarint    number of bytes that the key has in common with the key before it in the block
//	uvarint    number of the key's other bytes
//	…          these bytes, the value
const (
	plainVersion = 3
	plainMagic   = "weirrun"
	plainFooter  = 4 + 4 + len(plainMagic) + 1
	sumSize      = 4
)

// fileWriter writes the entries of one file, in order.
type fileWriter interface {
	// add adds an entry whose key has common bytes in common with the key before it.
	add(kind Kind, key, value []byte, common int) error
	// size estimates the size of the file if it ended now.
	size() uint64
	// close ends the file. data is the number of bytes before its tail.
	close() (data int64, err error)
}

// plainWriter writes a plain file.
type plainWriter struct {
	to       *sink
	prop     *properties
	target   int // size of a block
	compress int // percent of a block that compression must save to be used; 0: it is not

	block   []byte
	first   []byte // first key of the block
	index   []byte
	written int64
	blocks  int
	pays    bool // compression saved enough of the last block that it was tried on
	packed  []byte
}

// sampleEvery: once compression has not paid, only one block in so many tries it.
const sampleEvery = 16

func (w *plainWriter) add(kind Kind, key, value []byte, common int) error {
	if len(w.block) >= w.target {
		if err := w.flush(); err != nil {
			return err
		}
	}
	if len(w.block) == 0 {
		w.first, common = append(w.first[:0], key...), 0
	}
	b, size, other := w.block, uint64(len(value))<<2|uint64(kind), len(key)-common
	if size < 0x80 && len(key) < 0x80 { // as nearly always
		b = append(b, byte(size), byte(common), byte(other))
	} else {
		b = binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(b, size), uint64(common)), uint64(other))
	}
	w.block = append(append(b, key[common:]...), value...)
	return nil
}

// commonPrefix returns how many bytes at the beginning of a and b are equal.
func commonPrefix(a, b []byte) (n int) {
	for len(a)-n >= 8 && len(b)-n >= 8 {
		if x := binary.LittleEndian.Uint64(a[n:]) ^ binary.LittleEndian.Uint64(b[n:]); x != 0 {
			return n + bits.TrailingZeros64(x)/8
		}
		n += 8
	}
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

// flush writes the block, compressed if that pays.
func (w *plainWriter) flush() error {
	b, packed := w.block, uint64(0)
	if w.compress > 0 && (w.pays || w.blocks%sampleEvery == 0) && len(b) <= maxPacked {
		w.packed = snappy.Encode(w.packed[:cap(w.packed)], b)
		if w.pays = len(w.packed) <= len(b)/100*(100-w.compress); w.pays {
			b, packed = w.packed, 1
		}
	}
	w.blocks++
	w.index = appendString(binary.AppendUvarint(w.index, uint64(len(b))<<1|packed), w.first)
	err := w.write(binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)))
	w.block = w.block[:0]
	return err
}

// maxPacked is the size up to which a block is compressed: that of a larger one is that of its only value.
const maxPacked = 16 << 20

func (w *plainWriter) write(b []byte) error {
	w.written += int64(len(b))
	return w.to.Write(b)
}

func (w *plainWriter) size() uint64 { return uint64(w.written) + uint64(len(w.block)+len(w.index)) }

func (w *plainWriter) close() (data int64, err error) {
	if len(w.block) > 0 {
		if err := w.flush(); err != nil {
			return 0, err
		}
	}
	data = w.written
	prop := w.prop.append(nil)
	tail := slices.Concat(w.index, prop)
	tail = binary.LittleEndian.AppendUint32(tail, uint32(len(w.index)))
	tail = binary.LittleEndian.AppendUint32(tail, uint32(len(prop)))
	if err := w.write(append(append(tail, plainMagic...), plainVersion)); err != nil {
		return 0, err
	}
	return data, w.to.Finish()
}

// blockPlace is the place of a block in its file.
type blockPlace struct {
	at     int64
	size   int    // without the checksum
	packed bool   // a compressed block of a plain file
	key    []byte // see Index
}

// isPlain reports whether tail is that of a plain file.
func isPlain(tail []byte) bool {
	return len(tail) >= plainFooter && string(tail[len(tail)-1-len(plainMagic):len(tail)-1]) == plainMagic
}

// readPlain reads index and property of a plain file of size bytes, which tail ends.
func readPlain(tail []byte, size int64) (blocks []blockPlace, p properties, err error) {
	if v := tail[len(tail)-1]; v != plainVersion {
		return nil, p, fmt.Errorf("run format %d is not known (this version reads 1 to %d; a newer release wrote the snapshot): %w", v, FormatVersion, ErrFormat)
	}
	end := len(tail) - plainFooter
	index, prop := uint64(binary.LittleEndian.Uint32(tail[end:])), uint64(binary.LittleEndian.Uint32(tail[end+4:]))
	if index+prop > uint64(end) {
		return nil, p, fmt.Errorf("index of %d bytes and property of %d in a tail of %d", index, prop, len(tail))
	}
	begin := end - int(index+prop)
	if p, err = decodeProperties(tail[begin+int(index) : end]); err != nil {
		return nil, p, err
	}
	data := size - int64(len(tail)-begin) // bytes before the index
	d := decoder{}
	d.Rest = tail[begin : begin+int(index)]
	at := int64(0)
	for len(d.Rest) > 0 && !d.Failed {
		n := d.Uvarint()
		first := d.Bytes(d.Uvarint())
		if d.Failed || n>>1 > uint64(data) || int64(n>>1)+sumSize > data-at || len(blocks) > 0 && bytes.Compare(first, blocks[len(blocks)-1].key) <= 0 {
			return nil, p, errors.New("the index does not decode")
		}
		blocks = append(blocks, blockPlace{at, int(n >> 1), n&1 != 0, first})
		at += int64(n>>1) + sumSize
	}
	if d.Failed || at != data || (p.Entries > 0) != (len(blocks) > 0) {
		return nil, p, fmt.Errorf("the index has %d blocks that end at %d of %d bytes", len(blocks), at, data)
	}
	return blocks, p, nil
}

// plainCursor reads the entries of a plain file.
type plainCursor struct {
	ctx    context.Context
	t      *Table
	lo, hi []byte
	block  int    // to read next
	stored []byte // the block as it is in the file
	packed []byte // the block, if it is compressed
	rest   []byte // of the block
	key    []byte
}

func newPlainCursor(ctx context.Context, t *Table, lo, hi []byte) *plainCursor {
	first, found := slices.BinarySearchFunc(t.blocks, lo, func(b blockPlace, lo []byte) int { return bytes.Compare(b.key, lo) })
	if !found && first > 0 {
		first-- // lo may be in the block that begins before it
	}
	return &plainCursor{ctx: ctx, t: t, lo: lo, hi: hi, block: first}
}

func (c *plainCursor) next() (e Entry, ok bool, err error) {
	for {
		if len(c.rest) == 0 {
			if c.block == len(c.t.blocks) {
				return Entry{}, false, nil
			}
			if err := c.read(c.t.blocks[c.block]); err != nil {
				return Entry{}, false, err
			}
			c.block++
		}
		if e, err = c.entry(); err != nil {
			return Entry{}, false, err
		}
		if bytes.Compare(e.Key, c.hi) >= 0 {
			c.rest, c.block = nil, len(c.t.blocks)
			return Entry{}, false, nil
		}
		if c.lo == nil || bytes.Compare(e.Key, c.lo) >= 0 {
			c.lo = nil
			return e, true, nil
		}
	}
}

var errEntry = errors.New("an entry does not decode")

// shortHeader is longHeader for three numbers of one byte each, as nearly all entries have.
func shortHeader(b []byte) (size, common, other uint64, rest []byte, ok bool) {
	if len(b) > 3 && b[0]|b[1]|b[2] < 0x80 {
		return uint64(b[0]), uint64(b[1]), uint64(b[2]), b[3:], true
	}
	return 0, 0, 0, nil, false
}

// longHeader decodes the three numbers with which an entry begins.
func longHeader(b []byte) (size, common, other uint64, rest []byte, ok bool) {
	var numbers [3]uint64
	for i := range numbers {
		n := 0
		if numbers[i], n = binary.Uvarint(b); n <= 0 {
			return 0, 0, 0, nil, false
		}
		b = b[n:]
	}
	return numbers[0], numbers[1], numbers[2], b, true
}

func (c *plainCursor) entry() (Entry, error) {
	size, common, other, b, ok := shortHeader(c.rest)
	if !ok {
		if size, common, other, b, ok = longHeader(c.rest); !ok {
			return Entry{}, errEntry
		}
	}
	kind := Kind(size & 3)
	size >>= 2
	if common > uint64(len(c.key)) || other > uint64(len(b)) || size > uint64(len(b))-other || kind == 0 {
		return Entry{}, errEntry
	}
	c.key = append(c.key[:common], b[:other]...)
	if len(c.key) < statebackend.PrefixLen {
		return Entry{}, errEntry
	}
	end := other + size
	e := Entry{Key: c.key, Value: b[other:end:end], Kind: kind}
	c.rest = b[end:]
	return e, nil
}

// read makes the entries of block b the next ones.
func (c *plainCursor) read(b blockPlace) (err error) {
	if err := c.t.rd.ReadAt(c.ctx, c.room(b), b.at); err != nil {
		return err
	}
	c.key = c.key[:0]
	c.rest, err = c.open(b)
	return err
}

// room returns the bytes into which block b must be read before open.
func (c *plainCursor) room(b blockPlace) []byte {
	c.stored = slices.Grow(c.stored[:0], b.size+sumSize)[:b.size+sumSize]
	return c.stored
}

// open compares the checksum of block b, and returns its content.
func (c *plainCursor) open(b blockPlace) ([]byte, error) {
	data := c.stored[:b.size]
	if got, want := crc32.Checksum(data, castagnoli), binary.LittleEndian.Uint32(c.stored[b.size:]); got != want {
		return nil, fmt.Errorf("checksum of the block: want %08x, got %08x", want, got)
	}
	if !b.packed {
		return data, nil
	}
	n, err := snappy.DecodedLen(data)
	if err == nil && n > maxPacked {
		err = fmt.Errorf("a compressed block has %d bytes, the most is %d", n, maxPacked)
	}
	if err != nil {
		return nil, err
	}
	c.packed, err = snappy.Decode(c.packed[:cap(c.packed)], data)
	return c.packed, err
}

func (c *plainCursor) close() error { return nil }
