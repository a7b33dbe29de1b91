package file

import (
	"encoding/binary"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/connectors/persisted"
	"github.com/weirstream/weir/internal/snapshot/position"
)

// An enumerator with Watch remembers the files that it has found. A listing alone does not show
// whether a file is new: while a share is not mounted, its mount point is an empty folder, or has
// other files. So a file that is missing from a listing is remembered for a while, with its size
// and times. If it comes back unchanged, it is not new; another file with its name is.

const (
	// rememberGone is how long a missing file is remembered: longer than a share stays unmounted
	// over a holiday, and short enough that the state stays small if files are removed after they
	// are read.
	rememberGone = 7 * 24 * time.Hour
	// maxSameName is how many files with the same name are remembered: more than the number of
	// shares that are mounted at one place by mistake. Without a limit, a file that is replaced
	// every second would have 600,000 predecessors.
	maxSameName = 16
	// maxForgotten is how many forgotten files are kept for a restore on a copy. They take some 500 KB.
	maxForgotten = 10_000
)

// origin distinguishes a file from another one with the same name, by its creation time, or by its
// inode number if the file system has no creation times. Both are 0 for objects of a store.
type origin struct {
	born  int64 // ns since 1970
	inode uint64
}

// watchedFile is a file in a listing, with its origin.
type watchedFile struct {
	foundFile
	origin
}

// withOrigins adds their origins to files.
func withOrigins(files []foundFile) []watchedFile {
	all := make([]watchedFile, len(files))
	for i, f := range files {
		if all[i].foundFile = f; !isRemote(f.path) {
			all[i].describe()
		}
	}
	return all
}

// knownFile describes a file by its latest listing.
type knownFile struct {
	size  int64 // bytes; unknownSize if it comes from a snapshot with names only
	mtime int64 // ns since 1970
	origin
	gone int64 // time since which it is missing from listings, in ms since 1970; 0: it was in the last one

	first, latest fingerprint // as it was found, and as it was after its last modification
	inherited     bool        // another site has found it; see inherited.go
	detached      bool        // its times and origin are those of no file here, so only its contents identify it

	sample *sample // for latest; it stays if it has failed
	look   uint64  // number of the last listing with this file
	warned bool    // its modification was logged
	aside  bool    // the patterns do not name it, so listings say nothing about it
}

// pathFile is a known file with its path.
type pathFile struct {
	path string
	knownFile
}

// unknownSize is the size of a file from a snapshot in the first format.
const unknownSize = -1

// is reports whether f, a file with the same path, is the file k.
func (k *knownFile) is(f *watchedFile) bool {
	switch {
	case k.detached:
		return false
	case k.size == unknownSize:
		return k.gone == 0 || f.mtime < k.gone*int64(time.Millisecond)
	case k.size == f.size && k.mtime == f.mtime:
		return true // inode numbers may change when a share is mounted again
	case k.born != 0 && f.born != 0:
		return k.born == f.born // the same file, with other contents
	}
	return k.gone == 0 && k.inode == f.inode // a new file may get the inode number of a removed one
}

// memory holds the files that an enumerator with Watch has found, by path. Files with the same path
// are in the order in which they were found.
type memory struct {
	files map[string][]knownFile
	looks uint64 // number of listings so far
	// unnamed has the files that the patterns do not name, by the last part of their paths.
	unnamed map[string][]foundFile

	// The rest is for a restore on a copy.
	roots      []string   // of the patterns; see roots.go
	wanted     []*sample  // fingerprints that are to be taken
	forgotten  []pathFile // the latest ones, oldest first
	incomplete bool       // files were forgotten that are not in forgotten
	copiedAt   int64      // time of the last restore on a copy, in ms since 1970; 0: there was none
}

// take compares a listing with the known files, and returns the new ones. It calls changed once for
// each file that was modified since it was found.
func (m *memory) take(listed []watchedFile, at time.Time, changed func(*watchedFile)) (found []foundFile) {
	m.looks++
	m.doubt(listed)
	for i := range listed {
		f := &listed[i]
		known := m.files[f.path]
		if f.size == 0 { // not written yet, or truncated: its next contents are new
			for i := range known {
				known[i].origin = origin{}
			}
			continue
		}
		at := slices.IndexFunc(known, func(k knownFile) bool { return k.is(f) })
		if at < 0 {
			found = append(found, f.foundFile)
			m.note(m.add(f.path), f)
			continue
		}
		k := &known[at]
		if k.size != unknownSize && k.size != f.size && !k.warned {
			k.warned = true
			changed(f)
		}
		m.note(k, f)
	}
	m.forget(at.UnixMilli(), len(listed) > 0)
	return found
}

// add returns a new known file with a path.
func (m *memory) add(path string) *knownFile {
	excess := 1 - maxSameName
	for _, k := range m.files[path] {
		if !k.inherited {
			excess++
		}
	}
	m.drop(path, func(knownFile) bool {
		excess--
		return excess >= 0
	})
	known := append(m.files[path], knownFile{})
	m.files[path] = known
	return &known[len(known)-1]
}

// note records that the last listing has k as f.
func (m *memory) note(k *knownFile, f *watchedFile) {
	k.collect()
	if k.size != f.size || k.mtime != f.mtime || k.latest.length == 0 && k.sample == nil {
		k.latest = fingerprint{}
		k.sample = newSample(f.foundFile, nil)
		m.wanted = append(m.wanted, k.sample)
	}
	k.size = f.size
	k.mtime = f.mtime
	k.origin = f.origin
	k.gone = 0
	k.look = m.looks
	k.aside = false
}

// drop forgets the files of a path that are not inherited, and for which expired returns true.
func (m *memory) drop(path string, expired func(knownFile) bool) {
	m.keep(path, slices.DeleteFunc(m.files[path], func(k knownFile) bool {
		if k.inherited || !expired(k) {
			return false
		}
		m.forgotten = append(m.forgotten, pathFile{path, k})
		return true
	}))
	if excess := len(m.forgotten) - maxForgotten; excess > 0 {
		m.forgotten = m.forgotten[excess:]
		m.incomplete = true
	}
}

// respell gives the known files the paths with which s lists them, and sets the others aside.
func (m *memory) respell(s *selection) {
	files := make(map[string][]knownFile, len(m.files))
	m.unnamed = map[string][]foundFile{}
	for path, known := range m.files {
		path, named := s.spell(path)
		for _, k := range known {
			if k.aside = !named; k.aside {
				name := filepath.Base(path)
				m.unnamed[name] = append(m.unnamed[name], foundFile{path, k.size, k.mtime})
			}
			files[path] = append(files[path], k)
		}
	}
	m.files = files
	for i := range m.forgotten {
		m.forgotten[i].path, _ = s.spell(m.forgotten[i].path)
	}
}

// doubt forgets deleted objects. Stores have no times, so an object that comes back with the same
// size may be new. It counts as the same only if several objects disappeared at the same time and
// all of them came back unchanged at the same time: then a part of the store was unavailable.
func (m *memory) doubt(listed []watchedFile) {
	type group struct{ gone, back, same int }
	groups := map[int64]*group{} // by knownFile.gone
	object := func(k *knownFile) bool {
		return !k.aside && !k.detached && k.gone != 0 && k.mtime == 0 && k.size != unknownSize
	}
	for _, known := range m.files {
		for i := range known {
			if k := &known[i]; object(k) {
				if groups[k.gone] == nil {
					groups[k.gone] = &group{}
				}
				groups[k.gone].gone++
			}
		}
	}
	if len(groups) == 0 {
		return
	}
	for _, f := range listed {
		known := m.files[f.path]
		for i := range known {
			if k := &known[i]; object(k) {
				g := groups[k.gone]
				if g.back++; k.size == f.size {
					g.same++
				}
			}
		}
	}
	for path := range m.files {
		m.drop(path, func(k knownFile) bool {
			if !object(&k) {
				return false
			}
			g := groups[k.gone]
			return g.back > 0 && (g.gone == 1 || g.same < g.gone)
		})
	}
}

// keep sets the known files of a path.
func (m *memory) keep(path string, known []knownFile) {
	if m.files[path] = known; len(known) == 0 {
		delete(m.files, path)
	}
}

// forget marks the files that are missing from the last listing, and forgets those that have been
// missing for long. After an empty listing it forgets none: a share may be unmounted.
func (m *memory) forget(now int64, some bool) {
	for path := range m.files {
		m.drop(path, func(k knownFile) bool {
			return some && !k.aside && k.gone != 0 && k.look != m.looks && now-k.gone > rememberGone.Milliseconds()
		})
		known := m.files[path]
		for i := range known {
			if k := &known[i]; k.look != m.looks && k.gone == 0 && !k.aside && !k.detached {
				k.gone = now
			}
		}
	}
}

// Flags of a file in position.FoundCopiesFormat.
const (
	flagInherited = 1 << iota
	flagDetached
	flagForgotten
	flagModified // latest differs from first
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
//	uvarint   inode number; 0 if the creation time is known
//	uvarint   time since which listings lack it, ms since 1970; 0: it was in the last one
//	1 byte    flags
//	bytes     first and, with flagModified, latest; see fingerprint.appendTo
//
// Format 0x82 has only the files, without flags and fingerprints. Format 0x81 has only the paths of the
// existing files.
//
// NB: persisted; a new layout takes a new format number.
func (m *memory) encode() []byte {
	b := binary.AppendUvarint([]byte{position.FoundCopiesFormat}, uint64(m.copiedAt))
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
	for _, k := range m.forgotten {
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
	b = k.first.appendTo(append(b, flags))
	if k.latest != k.first {
		b = k.latest.appendTo(b)
	}
	return b
}

func (m *memory) decode(b []byte) error {
	format := b[0]
	d := &position.FileDecoder{Reader: persisted.Reader{Rest: b[1:]}}
	if format == position.FoundCopiesFormat {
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
	return nil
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
	k.first = decodeFingerprint(d)
	k.latest = k.first
	if flags&flagModified != 0 {
		k.latest = decodeFingerprint(d)
	}
	return k, flags&flagForgotten != 0
}
