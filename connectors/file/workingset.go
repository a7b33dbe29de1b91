package file

import (
	"maps"
	"slices"
)

// Known files are changed only in the working set, memory.files, which each snapshot has in full. The
// functions here load files from the enumerator's keyed state into the working set, and spill them
// back.

// maxWorkingSet is the number of known files up to which a source uses no keyed state. That many
// files take about 20 KB, so each snapshot can afford to store them in full. Tests change the
// limit.
var maxWorkingSet = 256

// get returns the known files of a path, for reading.
func (m *memory) get(path string) []knownFile {
	if known, ok := m.files[path]; ok {
		return known
	}
	if stored, known := m.keyed.get(pathKey(path)); stored == path {
		return known
	}
	return nil
}

// edit is like get, but moves the files into the working set. They may be changed until the next trim.
func (m *memory) edit(path string) []knownFile {
	known := m.get(path)
	if known != nil && m.files[path] == nil {
		m.keyed.remove(pathKey(path), known)
		m.files[path] = known
	}
	return known
}

// pin keeps paths in the working set for as long as they are awaited, so that no listing omits them.
func (m *memory) pin(awaited map[string][]fileRange) {
	m.pinned = awaited
	for path := range awaited {
		m.edit(path)
	}
}

// visit calls f for the paths of the working set, and for the spilled ones with these keys, which
// it moves there first. f may be called more than once for a path.
func (m *memory) visit(keys []uint64, f func(path string)) {
	paths := slices.Collect(maps.Keys(m.files))
	for i := range m.stepper.upTo(len(paths)) {
		m.edit(paths[i]) // a snapshot may have spilled it
		f(paths[i])
	}
	for i := range m.stepper.upTo(len(keys)) {
		key := keys[i]
		if path, known := m.keyed.get(key); path != "" {
			m.keyed.remove(key, known)
			m.files[path] = known
			f(path)
			m.trim()
		}
	}
}

// rewrite lets change modify the files of each path and return their new path. It is for a restore.
// change may get files again that it has changed, and must then leave them as they are.
func (m *memory) rewrite(change func(path string, known []knownFile) string) {
	var keys []uint64
	var before []knownFile
	m.keyed.each(func(key uint64, _ []byte, path string, known []knownFile) {
		before = append(before[:0], known...)
		if change(path, known) != path || !slices.Equal(before, known) {
			keys = append(keys, key)
		}
	})
	insert := func(path string, known []knownFile) {
		path = change(path, known)
		if others := m.edit(path); others != nil {
			change(path, others)
			known = append(others, known...)
		}
		m.files[path] = known
	}
	old := m.files
	m.files = make(map[string][]knownFile, len(old))
	for _, path := range slices.Sorted(maps.Keys(old)) {
		insert(path, old[path])
	}
	for _, key := range keys {
		if path, known := m.keyed.get(key); path != "" {
			m.keyed.remove(key, known)
			insert(path, known)
			m.trim()
		}
	}
}

// trim spills the working set if it has grown enough for that to take constant time for each file.
func (m *memory) trim() {
	if m.keyed.store != nil && len(m.files) > maxWorkingSet+2*m.stayed {
		m.spill()
	}
}

// spill moves all paths that are at rest to the keyed state.
func (m *memory) spill() {
	stay := map[string][]knownFile{} // a map does not shrink
	for path, known := range m.files {
		if m.pinned[path] != nil || !isAtRest(known) || !m.keyed.add(path, known) {
			stay[path] = known
		}
	}
	m.files = stay
	m.stayed = len(stay)
}

// isAtRest reports whether the files of a path wait neither for a fingerprint, nor for forget to decide
// which of them is gone.
func isAtRest(known []knownFile) bool {
	expected := 0
	for i := range known {
		k := &known[i]
		if k.sample != nil && !isClosed(k.sample.done) {
			return false
		}
		if k.expected() {
			expected++
		}
	}
	return expected <= 1
}

// snapshot spills the files that are at rest, unless the source knows few files, and encodes the
// rest.
func (m *memory) snapshot() ([]byte, error) {
	if a := &m.keyed; a.store != nil && (a.total.count > 0 || len(m.files)+len(m.forgotten) > maxWorkingSet) {
		m.spill()
		a.addForgotten(m.forgotten)
	}
	return m.encode(), m.keyed.err()
}
