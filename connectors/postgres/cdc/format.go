package cdc

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirstream/weir/connectors/persisted"
	"github.com/weirstream/weir/operator"
)

// This file has the format of splits. NB: persisted. Numbers are uvarints, and a text is its length
// and its bytes. A list, in brackets, is its length and its elements. format1.go reads version 1.
//
//	split    = version (1 byte) kind (1 byte) origin position [relation chunk] [relation piece]
//	origin   = system timeline publication version attributes start [table]
//	table    = name [kind column subject value] [oid name attachment file since until]
//	position = end commit commit [relation steps]    the last transaction, and the partly emitted one
//	commit   = start time
//	chunk    = number part key key                   the keys after the first, up to the second
//	piece    = chunk-number part last key mark xmax [xmax - running]
//	key      = [text]                                empty: open
//
// A table whose name follows removedPrefix is one of split.removed, and has empty lists.
const formatVersion = 2

// removedPrefix begins no name of a table. So releases that do not know it discard the entry, like
// any table that the program lacks.
const removedPrefix = "\x00"

// The names of the connectors; see operator.SourceInfo. NB: persisted.
const (
	tableConnector  = "postgres-changes"
	tablesConnector = "postgres-tables"
)

func (s *split) encode() []byte {
	o := &s.origin
	b := []byte{formatVersion, byte(s.kind)}
	b = appendNumbers(appendTexts(b, o.system), o.timeline)
	b = appendTexts(b, o.publication, o.revision.version, o.revision.attributes)
	b = appendNumbers(b, uint64(o.start))
	tables := slices.Clip(o.tables)
	for _, name := range s.removed {
		tables = append(tables, &tableOrigin{name: removedPrefix + name})
	}
	b = appendList(b, tables, appendTable)
	b = appendNumbers(b, uint64(s.at.end), uint64(s.at.last.commit), s.at.last.time, uint64(s.at.next.commit), s.at.next.time)
	b = appendList(b, slices.Sorted(maps.Keys(s.at.steps)), func(b []byte, relation uint32) []byte {
		return appendNumbers(b, uint64(relation), s.at.steps[relation])
	})
	b = appendList(b, s.chunks, func(b []byte, c chunk) []byte {
		b = appendNumbers(b, uint64(c.relation), c.number, c.part)
		return appendKey(appendKey(b, c.from), c.until)
	})
	return appendList(b, s.pieces, appendPiece)
}

func appendTable(b []byte, t *tableOrigin) []byte {
	b = appendTexts(b, t.name)
	b = appendList(b, t.facts, func(b []byte, f fact) []byte {
		return appendTexts(append(b, byte(f.kind)), f.column, f.subject, f.value)
	})
	return appendList(b, t.relations, func(b []byte, r relation) []byte {
		b = appendNumbers(b, uint64(r.oid))
		b = appendTexts(b, r.quoted, r.attachment, r.file)
		return appendNumbers(b, uint64(r.since), uint64(r.until))
	})
}

func appendPiece(b []byte, p piece) []byte {
	last := uint64(0)
	if p.last {
		last = 1
	}
	b = appendNumbers(b, uint64(p.relation), p.chunk, p.part, last)
	b = appendKey(b, p.until)
	b = appendNumbers(b, p.mark, p.snapshot.xmax)
	return appendList(b, p.snapshot.running, func(b []byte, xid uint64) []byte { return appendNumbers(b, p.snapshot.xmax-xid) })
}

func appendList[T any](b []byte, list []T, element func([]byte, T) []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, e := range list {
		b = element(b, e)
	}
	return b
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func appendTexts[T string | []byte](b []byte, texts ...T) []byte {
	for _, text := range texts {
		b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
	}
	return b
}

func appendKey[T string | []byte](b []byte, k []T) []byte {
	return appendTexts(binary.AppendUvarint(b, uint64(len(k))), k...)
}

func decodeSplit(b []byte) (s split, err error) {
	r := &splitReader{persisted.Reader{Rest: b}}
	version := r.Byte()
	s.kind = splitKind(r.Byte())
	switch {
	case r.Bad:
	case version == 1:
		r.version1(&s)
	case version == formatVersion:
		r.version2(&s)
	default:
		return s, refuse("the source's state has format %d, and this version of Weir reads formats up to %d; use the version that wrote it", version, formatVersion)
	}
	if r.Bad || len(r.Rest) > 0 || s.kind == noSplit || s.kind > handedSplit {
		return s, operator.Fatal(fmt.Errorf("a split of %d bytes in the source's state is malformed", len(b)))
	}
	return s, nil
}

// splitReader reads the parts of a split.
type splitReader struct{ persisted.Reader }

func (r *splitReader) version2(s *split) {
	s.origin = origin{server{r.text(), r.Uvarint()}, r.text(), revision{r.text(), r.text()}, lsn(r.Uvarint()), nil}
	for _, t := range readList(r, r.table) {
		if name, removed := strings.CutPrefix(t.name, removedPrefix); removed {
			s.removed = append(s.removed, name)
		} else {
			s.origin.tables = append(s.origin.tables, t)
		}
	}
	s.at = r.position()
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		s.at.setSteps(r.oid(), r.Uvarint())
	}
	s.chunks = readList(r, func() chunk { return r.chunk(r.oid()) })
	s.pieces = readList(r, func() piece { return r.piece(r.oid()) })
}

func readList[T any](r *splitReader, element func() T) (list []T) {
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		list = append(list, element())
	}
	return list
}

func (r *splitReader) text() string { return string(r.Text()) }
func (r *splitReader) oid() uint32  { return uint32(r.Uvarint()) }
func (r *splitReader) key() key     { return readList(r, r.text) }
func (r *splitReader) fact() fact   { return fact{factKind(r.Byte()), r.text(), r.text(), r.text()} }

func (r *splitReader) table() *tableOrigin {
	return &tableOrigin{r.text(), readList(r, r.fact), readList(r, r.relation)}
}

func (r *splitReader) relation() relation {
	return relation{r.oid(), r.text(), r.text(), r.text(), lsn(r.Uvarint()), lsn(r.Uvarint())}
}

// position reads a position without its steps.
func (r *splitReader) position() position {
	return position{end: lsn(r.Uvarint()), last: r.transaction(), next: r.transaction()}
}

func (r *splitReader) transaction() transaction { return transaction{lsn(r.Uvarint()), r.Uvarint()} }

func (r *splitReader) chunk(relation uint32) chunk {
	return chunk{relation, r.Uvarint(), r.Uvarint(), r.key(), r.key()}
}

func (r *splitReader) piece(relation uint32) piece {
	p := piece{relation: relation, chunk: r.Uvarint(), part: r.Uvarint(), last: r.Uvarint() != 0, until: r.key(), mark: r.Uvarint()}
	p.snapshot.xmax = r.Uvarint()
	p.snapshot.running = readList(r, func() uint64 { return p.snapshot.xmax - r.Uvarint() })
	return p
}
