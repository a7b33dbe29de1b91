package file

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/connectors/persisted"
	"github.com/weirstream/weir/internal/snapshot/position"
)

// Flags of a file in position.FoundCopiesFormat.
const (
	flagInherited = 1 << iota
	flagDetached
	flagForgotten
	flagModified // latest differs from first
	flagAside    // only in the keyed state
	flagPartial
	flagReplaced
)

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

// encode returns the known files as position.FoundCopiesFormat, followed by
//
//	uvarint   copiedAt
//	1 byte    1 for incomplete, otherwise 0
//	uvarint   number of roots, then each with a slash at its end; see position.AppendPath
//
// and the files, sorted by path, and then the forgotten ones:
//
//	uvarint   length of the prefix that the path shares with the previous one (0 for the first)
//	uvarint   length of the rest of the path, then the rest
//	uvarint   size at the last listing plus 1; 0: size, times and inode number are not known
//	varint    modification time, ns since 1970
//	varint    modification time minus creation time; the latter is 0 if it is not known
//	uvarint   inode number; it may be 0 if the creation time is known
//	uvarint   time since which listings lack it, ms since 1970; 0: it was in the last one
//	1 byte    flags
//	bytes     first and, with flagModified, latest; see fingerprint.appendTo
//
// If the keyed state has entries, the format is position.FoundKeyedStateFormat. It omits the spilled
// files, and has three uvarints after its first byte: keyedFiles.owner, and the count and the sum
// of keyedFiles.total.
//
// Format 0x82 has only the files, without flags and fingerprints. Format 0x81 has only the paths of the
// existing files.
//
// NB: persisted; a new layout takes a new format number.
func (m *memory) encode() []byte {
	b := []byte{position.FoundCopiesFormat}
	if a := &m.keyed; a.total.count > 0 {
		b[0] = position.FoundKeyedStateFormat
		b = binary.AppendUvarint(b, uint64(a.owner))
		b = binary.AppendUvarint(b, a.total.count)
		b = binary.AppendUvarint(b, a.total.sum)
	}
	b = binary.AppendUvarint(b, uint64(m.copiedAt))
	b = append(b, flagIf(m.incomplete, 1))
	b = binary.AppendUvarint(b, uint64(len(m.roots)))
	for _, root := range m.roots {
		b = position.AppendPath(b, "", root+"/")
	}
	before := ""
	for _, path := range slices.Sorted(maps.Keys(m.files)) {
		for _, k := range m.files[path] {
			b = k.appendTo(position.AppendPath(b, before, path), 0)
			before = path
		}
	}
	for _, k := range m.forgotten[m.keyed.forgotten:] {
		b = k.appendTo(position.AppendPath(b, before, k.path), flagForgotten)
		before = k.path
	}
	return b
}

func (k *knownFile) appendTo(b []byte, flags byte) []byte {
	k.collect()
	b = binary.AppendUvarint(b, uint64(k.size+1))
	b = binary.AppendVarint(b, k.mtime)
	b = binary.AppendVarint(b, k.mtime-k.born)
	b = binary.AppendUvarint(b, k.inode)
	b = binary.AppendUvarint(b, uint64(k.gone))
	flags |= flagIf(k.inherited, flagInherited) | flagIf(k.detached, flagDetached) | flagIf(k.latest != k.first, flagModified)
	flags |= flagIf(k.partial, flagPartial) | flagIf(k.replaced, flagReplaced)
	b = k.first.appendTo(append(b, flags))
	if k.latest != k.first {
		b = k.latest.appendTo(b)
	}
	return b
}

func (m *memory) decode(b []byte) error {
	format := b[0]
	d := &position.FileDecoder{Reader: persisted.Reader{Rest: b[1:]}}
	if format == position.FoundKeyedStateFormat {
		m.keyed.owner = uint32(d.Uvarint())
		m.keyed.total.count = d.Uvarint()
		m.keyed.total.sum = d.Uvarint()
	}
	if format >= position.FoundCopiesFormat {
		m.copiedAt = d.Count()
		m.incomplete = d.Byte() == 1
		for n := d.Count(); n > 0 && !d.Bad; n-- {
			m.roots = append(m.roots, strings.TrimSuffix(d.Path(""), "/"))
		}
	}
	for path := ""; len(d.Rest) > 0 && !d.Bad; {
		path = d.Path(path)
		k, forgotten := decodeKnown(d, format)
		if forgotten {
			m.forgotten = append(m.forgotten, pathFile{path, k})
		} else {
			m.files[path] = append(m.files[path], k)
		}
		// This format does not tell whether files were forgotten. That is likely if one is about to be.
		if format == position.FoundFormat && k.gone != 0 && time.Since(time.UnixMilli(k.gone)) > rememberGone/2 {
			m.incomplete = true
		}
	}
	if d.Bad {
		return fmt.Errorf("%w: the files that were found", position.ErrRanges)
	}
	forgotten, err := m.keyed.load()
	m.forgotten = append(forgotten, m.forgotten...)
	return err
}

func decodeKnown(d *position.FileDecoder, format byte) (k knownFile, forgotten bool) {
	if format == position.FoundNamesFormat {
		return knownFile{size: unknownSize}, false
	}
	k.size = d.Count() - 1
	k.mtime = d.Varint()
	k.born = k.mtime - d.Varint()
	k.inode = d.Uvarint()
	k.gone = d.Count()
	if format == position.FoundFormat {
		return k, false
	}
	flags := d.Byte()
	k.inherited = flags&flagInherited != 0
	k.detached = flags&flagDetached != 0
	k.aside = flags&flagAside != 0
	k.partial = flags&flagPartial != 0
	k.replaced = flags&flagReplaced != 0
	k.first = decodeFingerprint(d)
	k.latest = k.first
	if flags&flagModified != 0 {
		k.latest = decodeFingerprint(d)
	}
	return k, flags&flagForgotten != 0
}

// appendEntry appends the value of an entry of the keyed state. The entry has no version of its
// own, because the element of the list state that describes the keyed state has one:
//
//	4 bytes   keyedFiles.owner, little endian
//	bytes     the path; see position.AppendPath
//	bytes     the files with that path, each as in encode from its size on
//
// NB: persisted.
func appendEntry(b []byte, owner uint32, path string, known []knownFile) []byte {
	b = binary.LittleEndian.AppendUint32(b, owner)
	b = position.AppendPath(b, "", path)
	for i := range known {
		k := &known[i]
		b = k.appendTo(b, flagIf(k.aside, flagAside))
	}
	return b
}

// decodeEntry is the inverse of appendEntry. It appends the files to dst. path is "" if the entry has
// another owner or is damaged; keyedFiles.load notices the latter by its checksum.
func decodeEntry(dst []knownFile, owner uint32, b []byte) (path string, known []knownFile) {
	if len(b) < 4 || binary.LittleEndian.Uint32(b) != owner {
		return "", nil
	}
	d := &position.FileDecoder{Reader: persisted.Reader{Rest: b[4:]}}
	path = d.Path("")
	for len(d.Rest) > 0 && !d.Bad {
		k, _ := decodeKnown(d, position.FoundKeyedStateFormat)
		dst = append(dst, k)
	}
	if d.Bad || len(dst) == 0 {
		return "", nil
	}
	return path, dst
}
