package sst

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"github.com/cockroachdb/pebble/v2/record"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// file is what a MANIFEST says about a table.
type file struct {
	number, size uint64
	family       uint64
	from, to     []byte // the keys and range deletions of the table are in [from, to)
	seq          uint64 // the highest sequence number
}

// manifest is the result of the edits that were read so far.
type manifest struct {
	families map[uint64]string
	files    map[uint64]*file // by their numbers
}

var tableName = regexp.MustCompile(`(\d+)\.sst\W*$`)

// ApplyManifest reads the MANIFEST file of a database, adds its metadata to the tables, and returns
// them. It must be called before Scan: only the MANIFEST has the bounds of range deletions, and the
// column families and sequence numbers of ingested files.
//
// It fails unless the tables are exactly those that the MANIFEST lists. A RocksDB checkpoint
// contains no other tables, so an unlisted one means that the MANIFEST is truncated.
func ApplyManifest(name string, r io.Reader, tables []*Table) ([]*Table, error) {
	m := manifest{families: map[uint64]string{0: "default"}, files: map[uint64]*file{}}
	if err := m.read(r); err != nil {
		return nil, inFile(name, err)
	}
	files := make([]*file, len(tables))
	for i, t := range tables {
		if match := tableName.FindStringSubmatch(t.name); match != nil {
			number, _ := strconv.ParseUint(match[1], 10, 64) // no file has a number that is out of range
			files[i] = m.files[number]
			delete(m.files, number)
		}
		if files[i] == nil {
			return nil, inFile(name, damaged("it does not list the file %q", t.name))
		} else if files[i].size != uint64(t.size) {
			return nil, inFile(t.name, damaged("it has %d bytes, but %d according to %q", t.size, files[i].size, name))
		}
	}
	if len(m.files) > 0 {
		return nil, inFile(name, damaged("it lists %06d.sst, which the snapshot lacks", slices.Min(slices.Collect(maps.Keys(m.files)))))
	}
	for i, t := range tables {
		t.file, t.family = files[i], m.families[files[i].family]
	}
	return tables, nil
}

func (m *manifest) read(r io.Reader) error {
	records := record.NewReader(r, 0)
	var edit bytes.Buffer
	for n := 0; ; n++ {
		next, err := records.Next()
		if err == io.EOF && n > 0 {
			return nil
		}
		if edit.Reset(); err == nil {
			_, err = edit.ReadFrom(io.LimitReader(next, javaio.MaxLength+1))
		}
		switch {
		case err == io.EOF, edit.Len() > javaio.MaxLength, errors.Is(err, record.ErrUnexpectedEOF),
			errors.Is(err, record.ErrInvalidChunk), errors.Is(err, record.ErrZeroedChunk):
			return damaged("its record %d is incomplete or has a wrong checksum", n+1)
		case err == nil:
			err = m.apply(edit.Bytes())
		}
		if err != nil {
			return err
		}
	}
}

// Tags of the fields of an edit.
const (
	tagComparator     = 1
	tagLogNumber      = 2
	tagNextFileNumber = 3
	tagLastSequence   = 4
	tagCompactCursor  = 5
	tagDeletedFile    = 6
	tagPrevLogNumber  = 9
	tagMinLogNumber   = 10
	tagNewFile2       = 100
	tagNewFile4       = 103
	tagFamily         = 200
	tagFamilyAdd      = 201
	tagFamilyDrop     = 202
	tagMaxFamily      = 203
	tagAtomicGroup    = 300
	tagBlobFile       = 400
	tagIgnorable      = 1 << 13 // a bit in the tags of fields that have a length and may be skipped
)

// apply applies one edit, which concerns one column family.
func (m *manifest) apply(edit []byte) error {
	var family uint64
	var added []*file
	var name []byte
	var create, drop bool
	f := fields{b: edit}
	for len(f.b) > 0 {
		switch tag := f.uvarint(); tag {
		case tagComparator:
			f.bytes() // each table names it, too
		case tagLogNumber, tagNextFileNumber, tagLastSequence, tagPrevLogNumber, tagMinLogNumber, tagMaxFamily, tagAtomicGroup:
			f.uvarint()
		case tagCompactCursor:
			f.uvarint()
			f.bytes()
		case tagDeletedFile:
			f.uvarint() // the level
			delete(m.files, f.uvarint())
		case tagNewFile2, tagNewFile4:
			added = append(added, readFile(&f, tag == tagNewFile4))
		case tagFamily:
			family = f.uvarint()
		case tagFamilyAdd:
			name, create = f.bytes(), true
		case tagFamilyDrop:
			drop = true
		case tagBlobFile:
			return unsupported("a database with blob files (BlobDB)")
		default:
			if tag&tagIgnorable == 0 && !f.bad {
				return unsupported("an edit with the tag %d", tag)
			}
			f.bytes()
		}
	}
	if create {
		m.families[family] = string(name)
	}
	if _, ok := m.families[family]; f.bad || !ok {
		return damaged("an edit is malformed")
	}
	for _, file := range added { // after the deletions, because a file may move to another level
		file.family, m.files[file.number] = family, file
	}
	if drop {
		delete(m.families, family)
		maps.DeleteFunc(m.files, func(_ uint64, f *file) bool { return f.family == family })
	}
	return nil
}

func readFile(f *fields, hasExtras bool) *file {
	const lastExtra, maxSeq = 1, 1<<56 - 1
	f.uvarint() // the level
	number, size := f.uvarint(), f.uvarint()
	smallest, ok1 := parseKey(f.bytes())
	largest, ok2 := parseKey(f.bytes())
	f.uvarint() // the lowest sequence number
	seq := f.uvarint()
	for hasExtras && !f.bad && f.uvarint() != lastExtra {
		f.bytes()
	}
	if !ok1 || !ok2 {
		f.fail()
	}
	to := bytes.Clone(largest.user)
	if largest.seq != maxSeq { // otherwise it is the end of a range deletion, which is exclusive
		to = append(to, 0)
	}
	return &file{number: number, size: size, from: bytes.Clone(smallest.user), to: to, seq: seq}
}
