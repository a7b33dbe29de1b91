package run

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/zeebo/xxh3"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// The format of a run, version 4. NB: persisted; nothing here may change, only be added under a
// new version. Versions 1 and 2 are read too. Version 1 has no operands, no lists in pieces, and no count
// of operands in its property. Version 3, for state that fits into memory, is in plain.go.
//
// A run's files are SSTables of Pebble's table format 7: columnar blocks, block checksums crc32c,
// a footer checksum, and the comparer "leveldb.BytewiseComparator" (the order of bytes). They
// have no value blocks, blob references or range keys. They have a Bloom filter of the keys
// ("rocksdb.BuiltinBloomFilter") or none, and an index of one level. Every sequence number is 0.
// They name the merger MergerName. Blocks
// are compressed with snappy or not at all; the reader accepts each compression of the table
// format.
//
// Keys have the layout of statebackend.Key, of which this package reads only the key group.
// Kinds of entries: SET (a value), DELETE (a tombstone, no value), MERGE (an operand: elements to
// be appended to the list of older runs). operand.go says how operands are joined. Files with range
// deletions, which the format allowed but no release wrote, are refused with ErrFormat.
//
// A value begins with an envelope. statebackend/envelope.go describes it; it has the same version.
//
// The table property "weir.run" (after one byte, as Pebble has before each such property) is
//
//	byte       format version: 4
//	string     id of the run (string: uvarint length, bytes)
//	uvarint    number of the file in the run, from 0
//	string     name of the hash that key groups come from: "xxh3-64/seed0"
//	2 × 2      first and last key group of the file, big endian
//	uvarint    entries in the file
//	uvarint    operands among them (not in version 1)
//	uvarint    range deletions in the file: 0
//	uvarint    schemas in the run's table, then of each: uvarint state id, string schema
//
// The last of these schemas may be a timer index instead; see timers.go.
//
// Version 4 adds two things to version 2. A plain file may use them too, and keeps the 3 in its footer.
//
//   - A value of an SSTable may be in chunks: consecutive entries of one file with the same key. The
//     sequence number of each is the number of the value's bytes after it. The first has the kind of
//     the value, its whole envelope and the count of a list; the others are SETs. The property counts
//     the value as one entry, and has the number of the other chunks (uvarint) after the operands.
//   - An entry of a map whose values are slices, as the lists of windows are, may have operands. They
//     have the same schema as the value that they continue.
//
// Digests, in _metadata, are xxh3-128 with seed 0, 16 bytes big endian: of the whole file, and of
// its tail, which begins after the last data block. They find damage and mistakes, not an
// attacker: xxh3-128 takes 1 ns for 18 bytes, SHA-256 ten times as long.

// FormatVersion is the version of the SSTables that Writer writes, and of the property of all files.
const FormatVersion = 4

const (
	propertyName = "weir.run"
	// DigestSize is the length of a digest in bytes.
	DigestSize = 16
)

// Kind is the kind of an entry.
type Kind uint8

// The kinds of entries.
const (
	KindSet    Kind = 1 // Key has Value
	KindDelete Kind = 2 // Key has no value; hides older entries
	KindMerge  Kind = 3 // Value is a list, to be appended to the list of older entries
)

// Entry is one entry of a run. Its bytes belong to the source that returned it, and are valid
// until the next call there.
type Entry struct {
	Key   []byte
	Value []byte
	Kind  Kind
	// Rest is the number of the value's bytes that follow in the next entries, if Value is a chunk;
	// see chunk.go. Only the Kind of the first chunk counts.
	Rest int64
}

// Schema is one entry of a run's schema table.
type Schema struct {
	State statebackend.StateID
	Bytes []byte
}

// properties are the contents of the table property "weir.run".
type properties struct {
	ID       string
	Number   int
	Groups   stream.KeyGroupRange
	Entries  uint64
	Operands uint64 // among Entries
	Chunks   uint64 // that continue a value; they are not among Entries
	Schemas  []Schema
	Timers   TimerIndex // of a file that is being written; a decoded one has it in Schemas
}

func appendString[S string | []byte](dst []byte, s S) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

func (p *properties) append(dst []byte) []byte {
	dst = append(dst, FormatVersion)
	dst = appendString(dst, p.ID)
	dst = binary.AppendUvarint(dst, uint64(p.Number))
	dst = appendString(dst, stream.HashName)
	dst = binary.BigEndian.AppendUint16(dst, uint16(p.Groups.First))
	dst = binary.BigEndian.AppendUint16(dst, uint16(p.Groups.Last))
	dst = binary.AppendUvarint(dst, p.Entries)
	dst = binary.AppendUvarint(dst, p.Operands)
	dst = binary.AppendUvarint(dst, p.Chunks)
	dst = append(dst, 0) // range deletions
	schemas := p.Timers.appendTo(p.Schemas)
	dst = binary.AppendUvarint(dst, uint64(len(schemas)))
	for _, s := range schemas {
		dst = binary.AppendUvarint(dst, uint64(s.State))
		dst = appendString(dst, s.Bytes)
	}
	return dst
}

// decoder reads the fields of the properties.
type decoder struct{ statebackend.FieldDecoder }

func (d *decoder) uint16() uint16 {
	if b := d.Bytes(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

// decodeProperties is the inverse of append. Its result does not alias b.
func decodeProperties(b []byte) (p properties, err error) {
	if len(b) == 0 {
		return p, fmt.Errorf("the SSTable has no property %q: not a run: %w", propertyName, ErrCorrupt)
	}
	if b[0] < 1 || b[0] > FormatVersion || b[0] == plainVersion {
		return p, fmt.Errorf("run format %d is not known (this version reads 1 to %d; a newer release wrote the snapshot): %w", b[0], FormatVersion, ErrFormat)
	}
	d := decoder{statebackend.FieldDecoder{Rest: b[1:]}}
	p.ID = string(d.Bytes(d.Uvarint()))
	p.Number = int(min(d.Uvarint(), math.MaxInt32))
	hash := string(d.Bytes(d.Uvarint()))
	p.Groups = stream.KeyGroupRange{First: stream.KeyGroup(d.uint16()), Last: stream.KeyGroup(d.uint16())}
	p.Entries = d.Uvarint()
	if b[0] > 1 {
		p.Operands = d.Uvarint()
	}
	if b[0] >= 4 {
		p.Chunks = d.Uvarint()
	}
	rangeDeletions := d.Uvarint()
	n := d.Uvarint()
	if n > uint64(len(d.Rest)) { // each takes two bytes or more
		d.Failed = true
	}
	for i := uint64(0); i < n && !d.Failed; i++ {
		id := d.Uvarint()
		if id > math.MaxUint32 {
			d.Failed = true
		}
		p.Schemas = append(p.Schemas, Schema{statebackend.StateID(id), append([]byte(nil), d.Bytes(d.Uvarint())...)})
	}
	switch {
	case d.Failed, len(d.Rest) > 0, p.Groups.First > p.Groups.Last, p.Operands > p.Entries:
		return properties{}, fmt.Errorf("property %q of %d bytes does not decode: %w", propertyName, len(b), ErrCorrupt)
	case rangeDeletions > 0:
		return properties{}, fmt.Errorf("the file has %d range deletions, which this version does not read: %w", rangeDeletions, ErrFormat)
	case hash != stream.HashName:
		return properties{}, fmt.Errorf("key groups come from hash %.40q, this version knows %q: %w", hash, stream.HashName, ErrFormat)
	}
	return p, nil
}

// digest returns the xxh3-128 of b.
func digest(b []byte) []byte {
	d := xxh3.Hash128(b).Bytes()
	return d[:]
}
