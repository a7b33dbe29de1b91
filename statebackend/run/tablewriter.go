package run

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"math/bits"
	"slices"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/block/blockkind"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
)

// tableWriter writes an SSTable, with Pebble's encoders for its blocks. Pebble's own writer passes
// each block to another goroutine, computes the size of the block for each entry, and allocates 16
// times the index. With the small blocks of a cold tier that takes longer than the encoding.
type tableWriter struct {
	to     *sink
	prop   *properties
	target int // size of a data block

	data  colblk.DataBlockEncoder
	bound int // estimate of the size of data, from above
	last  sstable.InternalKey
	index colblk.IndexBlockWriter

	filter     filterWriter // nil: the file has none
	compressor block.Compressor
	checksum   block.Checksummer
	stats      sstable.Properties

	stored, separator []byte // scratch
}

type filterWriter interface {
	AddKey(key []byte)
	Finish(dst []byte) []byte
}

// keySchema is the layout of keys in data blocks: Pebble's default.
var keySchema = colblk.DefaultKeySchema(sstable.DefaultComparer, 16)

// snappyData compresses data blocks only. Opening a file reads its whole index, which takes 0.6 ms
// for a file of 32 MiB with blocks of 4 KiB if the index is compressed, and a restore opens
// hundreds of files. If compression does not help in a tenth of the blocks, the others are left
// uncompressed.
var snappyData = func() *sstable.CompressionProfile {
	p := *sstable.SnappyCompression
	p.Name, p.OtherBlocks = "SnappyData", sstable.NoCompression.OtherBlocks
	p.AdaptiveReductionCutoffPercent = p.MinReductionPercent
	return &p
}()

func newTableWriter(to *sink, prop *properties, o *Options) *tableWriter {
	compression := snappyData
	if o.Compression == NoCompression {
		compression = sstable.NoCompression
	}
	w := &tableWriter{to: to, prop: prop, target: o.BlockSize, bound: o.BlockSize}
	w.data.Init(&keySchema)
	w.index.Init()
	w.compressor = block.MakeCompressor(compression)
	w.checksum.Type = block.ChecksumTypeCRC32c
	w.stats.CompressionName = compression.Name
	if o.Filter {
		w.filter = filterPolicy.NewWriter(sstable.TableFilter)
	}
	return w
}

func (w *tableWriter) add(kind Kind, key, value []byte, common int) error {
	return w.addChunk(kind, key, value, common, 0)
}

// addChunk is add for a value of which rest bytes follow in further entries of the same key.
func (w *tableWriter) addChunk(kind Kind, key, value []byte, common int, rest int64) error {
	if w.bound += len(key) + len(value) + maxRowOverhead; w.bound > w.target {
		if w.full(len(key) - common + len(value)) {
			w.separator = sstable.DefaultComparer.Separator(w.separator[:0], w.last.UserKey, key)
			if err := w.flush(w.separator); err != nil {
				return err
			}
		}
		w.bound = w.data.Size() + len(key) + len(value) + maxRowOverhead
	}
	// Pebble calls an entry obsolete if the one before has its key and hides it.
	obsolete := common == len(key) && w.last.Kind() != sstable.InternalKeyKindMerge
	if w.data.Rows() == 0 {
		common = 0
	}
	w.last.UserKey = append(w.last.UserKey[:0], key...)
	assign(&w.last.Trailer, uint64(rest)<<8|storedKinds[kind]) // the sequence number and the kind
	w.data.Add(w.last, value, 0, colblk.KeyComparison{PrefixLen: int32(len(key)), CommonPrefixLen: int32(common)}, obsolete)
	if w.filter != nil {
		w.filter.AddKey(key)
	}
	w.stats.RawKeySize += uint64(w.last.Size())
	w.stats.RawValueSize += uint64(len(value))
	if kind == KindDelete {
		w.stats.NumDeletions++
		w.stats.RawPointTombstoneKeySize += uint64(len(key))
	}
	return nil
}

// storedKinds are Pebble's numbers for the kinds of entries.
var storedKinds = [...]uint64{
	KindSet:    uint64(sstable.InternalKeyKindSet),
	KindDelete: uint64(sstable.InternalKeyKindDelete),
	KindMerge:  uint64(sstable.InternalKeyKindMerge),
}

// maxRowOverhead covers the offsets and the trailer of an entry in a data block.
const maxRowOverhead = 16

// full reports whether the data block must end before an entry that adds about size bytes. As in
// Pebble, a block has at least nine tenths of its target.
func (w *tableWriter) full(size int) bool {
	if w.data.Rows() == 0 {
		return false
	}
	now := w.data.Size()
	return now+size > w.target && 10*now >= 9*w.target
}

// flush writes the data block. separator is at least its last key, and at most the next one.
func (w *tableWriter) flush(separator []byte) error {
	content, _ := w.data.Finish(w.data.Rows(), w.data.Size())
	h, err := w.writeBlock(content, blockkind.SSTableData)
	w.index.AddBlockHandle(separator, h, nil)
	w.data.Reset()
	return err
}

// writeBlock writes a block with its checksum. Only data blocks are compressed.
func (w *tableWriter) writeBlock(content []byte, kind block.Kind) (block.Handle, error) {
	b := block.CompressAndChecksum(&w.stored, content, kind, &w.compressor, &w.checksum)
	h := block.Handle{Offset: uint64(w.to.size), Length: uint64(b.LengthWithoutTrailer())}
	_, err := b.WriteTo(w.to)
	return h, err
}

func (w *tableWriter) size() uint64 {
	return uint64(w.to.size) + uint64(w.data.Size()+w.index.Size())
}

func (w *tableWriter) close() (data int64, err error) {
	defer w.compressor.Close()
	if w.data.Rows() > 0 {
		if err := w.flush(sstable.DefaultComparer.Successor(nil, w.last.UserKey)); err != nil {
			return 0, err
		}
	}
	data = w.to.size
	if err := w.writeTail(); err != nil {
		return 0, err
	}
	return data, w.to.Finish()
}

// Names in the metaindex, the block that has the places of the others in the tail.
var filterBlockName = "fullfilter." + filterPolicy.Name()

const propertiesBlockName = "rocksdb.properties"

// writeTail writes the index, the filter, the properties, the metaindex and the footer.
func (w *tableWriter) writeTail() error {
	w.stats.DataSize = uint64(w.to.size)
	index, err := w.writeBlock(w.index.Finish(w.index.Rows()), blockkind.SSTableIndex)
	if err != nil {
		return err
	}
	w.stats.IndexSize = index.Length
	places := map[string][]byte{}
	if w.filter != nil {
		filter, err := w.writeBlock(w.filter.Finish(nil), blockkind.Filter)
		if err != nil {
			return err
		}
		w.stats.FilterSize = filter.Length
		places[filterBlockName] = appendHandle(nil, filter)
	}
	properties, err := w.writeBlock(keyValueBlock(w.tableProperties()), blockkind.Metadata)
	if err != nil {
		return err
	}
	places[propertiesBlockName] = appendHandle(nil, properties)
	metaindex, err := w.writeBlock(keyValueBlock(places), blockkind.Metadata)
	if err != nil {
		return err
	}
	return w.to.Write(tableFooter(metaindex, index))
}

// tableProperties returns the properties of the SSTable, by the names that Pebble reads.
func (w *tableWriter) tableProperties() map[string][]byte {
	number := func(n uint64) []byte { return binary.AppendUvarint(nil, n) }
	p := map[string][]byte{
		"pebble.colblk.schema":                 []byte(keySchema.Name),
		"pebble.raw.point-tombstone.key.size":  number(w.stats.RawPointTombstoneKeySize),
		"rocksdb.block.based.table.index.type": make([]byte, 4), // one level
		"rocksdb.comparator":                   []byte(sstable.DefaultComparer.Name),
		"rocksdb.compression":                  []byte(w.stats.CompressionName),
		"rocksdb.data.size":                    number(w.stats.DataSize),
		"rocksdb.deleted.keys":                 number(w.stats.NumDeletions),
		"rocksdb.filter.size":                  number(w.stats.FilterSize),
		"rocksdb.index.size":                   number(w.stats.IndexSize),
		"rocksdb.merge.operands":               number(w.prop.Operands),
		"rocksdb.merge.operator":               []byte(MergerName),
		"rocksdb.num.data.blocks":              number(uint64(w.index.Rows())),
		"rocksdb.num.entries":                  number(w.prop.Entries + w.prop.Chunks),
		"rocksdb.property.collectors":          []byte("[" + propertyName + "]"),
		"rocksdb.raw.key.size":                 number(w.stats.RawKeySize),
		"rocksdb.raw.value.size":               number(w.stats.RawValueSize),

		propertyName: w.prop.append([]byte{0}), // after its position among the collectors
	}
	if w.filter != nil {
		p["rocksdb.filter.policy"] = []byte(filterPolicy.Name())
	}
	return p
}

// keyValueBlock encodes the properties or the metaindex.
func keyValueBlock(values map[string][]byte) []byte {
	var w colblk.KeyValueBlockWriter
	w.Init()
	for _, name := range slices.Sorted(maps.Keys(values)) {
		w.AddKV([]byte(name), values[name])
	}
	return w.Finish(w.Rows())
}

func appendHandle(dst []byte, h block.Handle) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, h.Offset), h.Length)
}

// tableFooter returns the footer of table format 7. Numbers of a fixed size are little endian:
//
//	1 byte     type of the blocks' checksums
//	40 bytes   offset and length of the metaindex and of the index (uvarint), then zeros
//	4 bytes    attributes
//	4 bytes    masked crc32c of the other bytes of the footer
//	4 bytes    version
//	8 bytes    magic number
func tableFooter(metaindex, index block.Handle) []byte {
	const handlesEnd = 1 + 4*binary.MaxVarintLen64
	b := make([]byte, 0, sstable.TableFormatPebblev7.FooterSize())
	b = append(b, byte(block.ChecksumTypeCRC32c))
	b = appendHandle(appendHandle(b, metaindex), index)[:handlesEnd]
	b = binary.LittleEndian.AppendUint32(b, uint32(sstable.AttributePointKeys))
	magic, version := sstable.TableFormatPebblev7.AsTuple()
	end := append(binary.LittleEndian.AppendUint32(nil, version), magic...)
	sum := crc32.Update(crc32.Checksum(b, castagnoli), castagnoli, end)
	b = binary.LittleEndian.AppendUint32(b, bits.RotateLeft32(sum, -15)+checksumMask)
	return append(b, end...)
}

// checksumMask is added to a rotated CRC in all formats that descend from LevelDB's.
const checksumMask = 0xa282ead8
