// Package sst reads the files of a RocksDB database that Flink has put into a snapshot: its
// block-based SST files, and the MANIFEST that lists them.
//
// Pebble's reader accepts only version 2 of RocksDB's format, and Flink's files have version 5.
// Input is not trusted: errors about it wrap javaio.ErrDamaged or javaio.ErrUnsupported, and name
// the file. The package starts no goroutine. Read table.go first, then manifest.go and scan.go.
package sst

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"weak"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// Table is an SST file. After ApplyManifest, several goroutines may use it.
type Table struct {
	name string
	r    io.ReaderAt
	size int64

	// These fields are from the footer and the properties.
	checksum    byte
	salt        uint32 // if not zero, checksums depend on it and on the block's offset
	index       handle
	format      indexFormat
	partitioned bool
	ingested    bool // its keys are stored with sequence number 0, and use the file's instead
	mergeOp     string
	family      string
	tombstones  []tombstone

	file *file // what the MANIFEST says, or nil before ApplyManifest

	// cached is a weak pointer to the index. Successive scans can usually reuse it, but the indexes
	// of hundreds of files do not stay in memory.
	mu     sync.Mutex
	cached weak.Pointer[[]byte]
}

const (
	footerSize = 53
	tableMagic = 0x88e241b785f4cff7
	bytewise   = "leveldb.BytewiseComparator"
)

// Types of indexes.
const (
	partitionedIndex = 2
	firstKeyIndex    = 3
)

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", javaio.ErrDamaged, fmt.Sprintf(format, args...))
}

func unsupported(format string, args ...any) error {
	return fmt.Errorf("%s is %w", fmt.Sprintf(format, args...), javaio.ErrUnsupported)
}

// inFile adds the name of a file to an error.
func inFile(name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("RocksDB's file %q: %w", name, err)
}

// Open reads the footer and the properties of a file. The name is used in messages, and must end
// with RocksDB's name of the file, such as 000012.sst, by which ApplyManifest finds the table.
func Open(name string, r io.ReaderAt, size int64) (*Table, error) {
	t := &Table{name: name, r: r, size: size}
	if err := t.open(); err != nil {
		return nil, inFile(name, err)
	}
	return t, nil
}

// ColumnFamily returns the name of the table's column family. For an ingested file it is known only
// after ApplyManifest.
func (t *Table) ColumnFamily() string { return t.family }

func (t *Table) open() error {
	metaindex, err := t.readFooter()
	if err != nil {
		return err
	}
	blocks := blockReader{t: t}
	data, err := blocks.read(metaindex)
	if err != nil {
		return err
	}
	var properties, tombstones handle
	it := newBlockIter(data, indexFormat{})
	for it.next() {
		value := fields{b: it.value}
		switch string(it.key) {
		case "rocksdb.properties":
			properties = value.handle()
		case "rocksdb.range_del":
			tombstones = value.handle()
		case "rocksdb.index":
			t.index = value.handle()
		case "rocksdb.compression_dict":
			return unsupported("compression with a dictionary")
		}
		if value.bad {
			return damaged("the place of the block %q is malformed", it.key)
		}
	}
	if it.err != nil {
		return it.err
	}
	if err := t.readProperties(properties); err != nil || tombstones == (handle{}) {
		return err
	}
	return t.readTombstones(tombstones)
}

// readFooter returns the handle of the metaindex block, which lists the table's meta blocks.
func (t *Table) readFooter() (metaindex handle, err error) {
	if t.size < footerSize {
		return handle{}, damaged("it has only %d bytes", t.size)
	}
	footer, offset := make([]byte, footerSize), uint64(t.size-footerSize)
	if err := t.readAt(footer, offset); err != nil {
		return handle{}, err
	}
	if binary.LittleEndian.Uint64(footer[45:]) != tableMagic {
		return handle{}, damaged("it does not end as a block-based SSTable does")
	}
	t.checksum = footer[0]
	switch version := binary.LittleEndian.Uint32(footer[41:]); version {
	case 2, 3, 4, 5:
		f := fields{b: footer[1:41]}
		if metaindex, t.index = f.handle(), f.handle(); f.bad {
			return handle{}, damaged("its footer is malformed")
		}
		return metaindex, nil
	case 6: // the footer has a checksum, and the metaindex is right before it
		sum, size := binary.LittleEndian.Uint32(footer[5:]), uint64(binary.LittleEndian.Uint32(footer[13:]))
		t.salt = binary.LittleEndian.Uint32(footer[9:])
		clear(footer[5:9])
		return handle{offset - trailerSize - size, size}, t.verify(footer, offset, sum)
	default:
		return handle{}, unsupported("version %d of the format", version)
	}
}

// readAt fills b from the file.
func (t *Table) readAt(b []byte, offset uint64) error {
	switch n, err := t.r.ReadAt(b, int64(offset)); {
	case n == len(b):
		return nil
	case err == io.EOF:
		return damaged("it has less than %d bytes", t.size)
	default:
		return err
	}
}

func (t *Table) readProperties(h handle) error {
	blocks := blockReader{t: t}
	raw, err := blocks.raw(h)
	if err != nil {
		return err
	}
	var comparator string
	it := newBlockIter(raw[:h.size], indexFormat{}) // this block is never compressed
	for it.next() {
		first := byte(0) // the numbers of interest are small, and their low byte comes first
		if len(it.value) > 0 {
			first = it.value[0]
		}
		switch string(it.key) {
		case "rocksdb.column.family.name":
			t.family = string(it.value)
		case "rocksdb.comparator":
			comparator = string(it.value)
		case "rocksdb.merge.operator":
			t.mergeOp = string(it.value)
		case "rocksdb.block.based.table.index.type":
			t.partitioned, t.format.firstKeys = first == partitionedIndex, first == firstKeyIndex
		case "rocksdb.index.key.is.user.key":
			t.format.userKeys = first != 0
		case "rocksdb.index.value.is.delta.encoded":
			t.format.deltas = first != 0
		case "rocksdb.external_sst_file.version":
			t.ingested = first >= 2
		case "rocksdb.external_sst_file.global_seqno":
			clear(it.value) // ingestion may have written it without updating the checksum
		}
	}
	switch err := t.verifyBlock(raw, h); {
	case err != nil:
		return err
	case it.err != nil:
		return it.err
	case comparator != bytewise:
		return unsupported("the comparator %.100q", comparator)
	}
	return nil
}

func (t *Table) readTombstones(h handle) error {
	blocks := blockReader{t: t}
	data, err := blocks.read(h)
	if err != nil {
		return err
	}
	it := newBlockIter(data, indexFormat{})
	for copied := 0; it.next(); {
		// RocksDB uses no prefix compression in this block, so the keys can't be larger than the
		// block. Checking that keeps a damaged block from exhausting the memory.
		start, ok := parseKey(it.key)
		if copied += len(it.key); !ok || start.kind != kindRangeDelete || copied > len(data) {
			return damaged("a range deletion is malformed")
		}
		t.tombstones = append(t.tombstones, tombstone{bytes.Clone(start.user), bytes.Clone(it.value), start.seq})
	}
	return it.err
}

// readIndex returns the index, or its top level if it is partitioned.
func (t *Table) readIndex() (*[]byte, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if data := t.cached.Value(); data != nil {
		return data, nil
	}
	blocks := blockReader{t: t}
	data, err := blocks.read(t.index)
	if err != nil {
		return nil, err
	}
	t.cached = weak.Make(&data)
	return &data, nil
}
