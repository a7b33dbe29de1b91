package file

import (
	"hash/maphash"
	"maps"
	"sync"
	"sync/atomic"
)

// presence is an index of the spilled files that listings should have. It lets the goroutine that
// lists drop those that have not changed, without reading the keyed state.
//
// Listings are numbered. A listing marks each unchanged file with its number, and the mark becomes
// knownFile.look when the file leaves the keyed state. The next listing may run while one is taken,
// so a file is missing only if its mark is lower than the number of that one.
type presence struct {
	listings atomic.Uint64

	mu    sync.Mutex
	files map[uint64]presentFile // by pathKey
	marks map[uint64]int         // number of files, by their look
	peak  int                    // largest size of files
}

type presentFile struct {
	stamp uint64 // see stampOf; 0: memory.compare must see the file even if it has not changed
	look  uint64
}

// hashSeed is for hashes that are not persisted.
var hashSeed = maphash.MakeSeed()

// stampOf returns a hash of all that a listing says about a file, except for the path of one that has an
// origin. It is not 0.
func stampOf(f watchedFile) uint64 {
	if f.origin != (origin{}) {
		f.path = ""
	}
	return max(1, maphash.Comparable(hashSeed, f))
}

// newListing returns the number of a listing that begins.
func (p *presence) newListing() uint64 { return p.listings.Add(1) }

// mark reports whether f is spilled and has not changed. If so, it notes that the listing has it.
func (p *presence) mark(f *watchedFile, listing uint64) bool {
	key := pathKey(f.path)
	stamp := stampOf(*f)
	p.mu.Lock()
	defer p.mu.Unlock()
	known := p.files[key]
	if known.stamp != stamp && (f.born == 0 || known.stamp != stampOf(watchedFile{f.foundFile, origin{born: f.born}})) {
		return false
	}
	if known.look < listing {
		p.uncount(known.look)
		p.marks[listing]++
		p.files[key] = presentFile{stamp, listing}
	}
	return true
}

// uncount takes one file out of marks.
func (p *presence) uncount(look uint64) {
	p.marks[look]--
	if p.marks[look] == 0 {
		delete(p.marks, look)
	}
}

// unmarked returns the keys of the files that a listing has not marked, and whether there are others.
func (p *presence) unmarked(listing uint64) (keys []uint64, marked bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := 0
	for look, files := range p.marks {
		if look < listing {
			n += files
		}
	}
	keys = make([]uint64, 0, n)
	for key, f := range p.files {
		if len(keys) == n {
			break
		}
		if f.look < listing {
			keys = append(keys, key)
		}
	}
	return keys, len(keys) < len(p.files)
}

// unmarkedOr returns the keys of the files that a listing has not marked, or that have one of the stamps.
func (p *presence) unmarkedOr(listing uint64, stamps map[uint64]bool) (keys []uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key, f := range p.files {
		if f.look < listing || stamps[f.stamp] {
			keys = append(keys, key)
		}
	}
	return keys
}

// add indexes the expected one of the files of a path, if there is one.
func (p *presence) add(key uint64, path string, known []knownFile) {
	for i := range known {
		k := &known[i]
		if !k.expected() {
			continue
		}
		entry := presentFile{look: k.look}
		if f := (watchedFile{foundFile{path, k.size, k.mtime}, k.origin}); isSettled(&f, known, i) {
			entry.stamp = stampOf(f)
		}
		p.mu.Lock()
		p.files[key] = entry
		p.marks[entry.look]++
		p.peak = max(p.peak, len(p.files))
		p.mu.Unlock()
	}
}

// isSettled reports whether a listing with f would only show that known[at] is still there.
func isSettled(f *watchedFile, known []knownFile, at int) bool {
	for i := range known {
		if known[i].missingObject() || i < at && known[i].is(f) {
			return false
		}
	}
	return f.size > 0 && (known[at].latest.length > 0 || known[at].sample != nil)
}

// remove takes a key out of the index, and returns its mark.
func (p *presence) remove(key uint64) (look uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f, ok := p.files[key]
	if !ok {
		return 0
	}
	delete(p.files, key)
	p.uncount(f.look)
	if len(p.files) < p.peak/4 { // a map does not shrink
		smaller := make(map[uint64]presentFile, len(p.files))
		maps.Copy(smaller, p.files)
		p.files = smaller
		p.peak = len(smaller)
	}
	return f.look
}
