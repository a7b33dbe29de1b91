package file

import (
	"bytes"
	"hash/maphash"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"unicode"
)

// A new file may have the records of a known one: it was copied, compressed, or renamed after a
// change. Watch reads it, because different files may have equal contents, and warns. The goroutine
// that takes the file's fingerprint looks for its original, so that needs no further request.

const (
	// maxRecent is the number of files in a generation of recentFiles. Both take some 8 MB.
	maxRecent = 1 << 14
	// minDistinct is the length from which equal contents suggest a copy. Shorter files may have only
	// a header or a status, so they need more evidence.
	minDistinct = 512 // bytes
)

// recentFile is a file as it was found.
type recentFile struct {
	watchedFile
	contents fingerprint
}

// recentFiles is an index of the files that were found, changed or lost last, by origin, by contents and
// by their beginning. Each key has only its latest file. It is safe for concurrent use.
type recentFiles struct {
	headerLines int // number of lines at the beginning of each file that are no records

	mu       sync.Mutex
	new, old map[uint64]*recentFile
	added    int  // number of files in new
	plain    bool // there was a file that is not compressed
}

func hashOf[T comparable](key T) uint64 { return maphash.Comparable(hashSeed, key) }

// beginnings returns a key for each of the prefixes in p, the shortest first.
func (p fingerprint) beginnings() (keys []uint64) {
	var prefixes [len(prefixLengths)]uint16
	for i, n := range prefixLengths {
		if n <= p.length {
			prefixes[i] = p.prefixes[i]
			keys = append(keys, hashOf(prefixes)+uint64(i))
		}
	}
	return keys
}

// add adds f, and returns the files that had one of the keys before.
func (x *recentFiles) add(f *recentFile, keys ...uint64) (found []*recentFile) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, key := range keys {
		if other := x.get(key); other != nil && !slices.Contains(found, other) {
			found = append(found, other)
		}
	}
	if x.new == nil || x.added == maxRecent {
		x.old = x.new
		x.new = map[uint64]*recentFile{}
		x.added = 0
	}
	x.added++
	x.plain = x.plain || compressionOf(f.path) == Plain
	if f.origin != (origin{}) {
		x.new[hashOf(f.origin)] = f
	}
	if f.contents.length > 0 {
		x.new[hashOf(f.contents)] = f
	}
	if keys := f.contents.beginnings(); len(keys) > 0 {
		x.new[keys[len(keys)-1]] = f
	}
	return found
}

// get must be called with mu held.
func (x *recentFiles) get(key uint64) *recentFile {
	if f := x.new[key]; f != nil {
		return f
	}
	return x.old[key]
}

// addKnown adds the known files of a path.
func (x *recentFiles) addKnown(path string, known []knownFile) {
	for _, k := range known {
		if k.collect(); !k.detached && k.size != unknownSize {
			x.add(&recentFile{watchedFile{foundFile{path, k.size, k.mtime}, k.origin}, k.first})
		}
	}
}

// withOrigin returns the file with an origin, or nil.
func (x *recentFiles) withOrigin(o origin) *recentFile {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.get(hashOf(o))
}

func (x *recentFiles) hasPlain() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.plain
}

// lacksRecords reports whether text is empty or only a header, which any number of files may have.
func (x *recentFiles) lacksRecords(text []byte) bool {
	lines := bytes.TrimRight(text, "\r\n")
	breaks := max(bytes.Count(lines, []byte("\n")), bytes.Count(lines, []byte("\r")))
	return len(text) == 0 || len(text) < 2*sampleSize && breaks < x.headerLines
}

// findOriginal adds the file of s to the recent ones. If it is new, it sets s.original to the path of one
// whose records it seems to have. file and head are as for fingerprintOf, or nil if the file can't be read.
func (s *sample) findOriginal(file io.ReaderAt, head []byte) {
	f := &recentFile{watchedFile{s.file, s.origin}, s.own}
	if !s.isNew {
		s.recent.add(f)
		return
	}
	text := s.own
	hasText := file != nil && compressionOf(f.path) == Plain
	if file != nil && compressionOf(f.path) != Plain && (f.size < minDistinct || s.recent.hasPlain()) {
		head = unpackHead(file, f.foundFile)
		text, _ = fingerprintOf(nil, head, int64(len(head))) // it reads nothing of so short a text
		file = nil
		hasText = true
	}
	keys := append(text.beginnings(), hashOf(text), hashOf(s.own))
	for _, o := range f.origin.forms() {
		keys = append(keys, hashOf(o))
	}
	for _, other := range slices.Backward(s.recent.add(f, keys...)) {
		common := head
		if n := other.contents.length; n > 0 && n < int64(len(head)) && compressionOf(other.path) == Plain {
			common = head[:n]
		}
		if hasText && s.recent.lacksRecords(common) {
			continue
		}
		if f.mayRepeat(other) && f.contains(other, text, file, head) {
			s.original = other.path
			return
		}
	}
}

// unpackHead returns the first 2×sampleSize bytes of the text of a compressed file, or as many as it can.
func unpackHead(file io.ReaderAt, f foundFile) []byte {
	text, err := compressionOf(f.path).unpack(io.NewSectionReader(file, 0, f.size))
	if err != nil {
		return nil // its reader reports the error
	}
	defer text.close()
	head, _ := io.ReadAll(io.LimitReader(text.r, 2*sampleSize))
	return head
}

// mayRepeat reports whether f would be a likely copy of other if it had its contents.
func (f *recentFile) mayRepeat(other *recentFile) bool {
	switch {
	case other.contents.length >= minDistinct, f.hasOriginOf(other), compressionOf(f.path) != compressionOf(other.path):
		return true
	case filepath.Base(f.path) != filepath.Base(other.path) && haveSameStem(f.path, other.path):
		return true
	}
	return f.size == other.size && (f.mtime == other.mtime || f.path == other.path) // objects have no times
}

func (f *recentFile) hasOriginOf(other *recentFile) bool {
	return f.origin != origin{} && f.origin.same(other.origin)
}

// contains reports whether the text of f begins with all that other had. text is the fingerprint of head if
// file is nil, and otherwise that of file.
func (f *recentFile) contains(other *recentFile, text fingerprint, file io.ReaderAt, head []byte) bool {
	p := other.contents
	switch {
	case p.length == 0 || f.contents.length == 0: // a new file may get the inode number of a removed one
		return f.hasOriginOf(other) && f.path != other.path && (f.born != 0 || f.mtime == other.mtime)
	case p == f.contents || p == text:
		return true
	case !p.beginsLike(text):
		return false
	case p.length > text.length: // the rest is not unpacked, or not copied yet
		return text.length >= slices.Max(prefixLengths[:]) && (file == nil || haveSameStem(f.path, other.path) && f.path != other.path)
	}
	prefix, err := fingerprintOf(file, head, p.length)
	return err == nil && prefix == p
}

// haveSameStem reports whether a file has a name that a rotation may give the file at path old: for
// app.log those are app.log.1, app-1.log, and app.log in another folder.
func haveSameStem(path, old string) bool {
	stem, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(old), "."), ".")
	rest, ok := strings.CutPrefix(strings.TrimPrefix(filepath.Base(path), "."), stem)
	return ok && (rest == "" || unicode.IsPunct(rune(rest[0])))
}

// warnOfDuplicates warns of the samples that have an original.
func (e *enumerator) warnOfDuplicates(samples []*sample) {
	for _, s := range samples {
		if s.original != "" {
			e.repeats.add(s.file.path, true, 0, "%q seems to have the records of %q", s.file.path, s.original)
		}
	}
	e.repeats.flush(e.c.Runtime, e.c.UID, false)
}
