package file

import (
	"cmp"
	"hash/maphash"
	"path/filepath"
	"slices"
)

// nameIndex finds known files by their size and the last part of their path. A file takes 16 bytes.
type nameIndex struct {
	files   []indexedName // sorted
	folders []string
}

type indexedName struct {
	hash   uint64 // see hashName
	folder int    // index in folders
}

func (n indexedName) compare(other indexedName) int {
	return cmp.Or(cmp.Compare(n.hash, other.hash), cmp.Compare(n.folder, other.folder))
}

func hashName(name string, size int64) uint64 { return maphash.String(hashSeed, name) + uint64(size) }

// indexNames returns an index of the wanted files. It is for a restore.
func (m *memory) indexNames(wanted func(*knownFile) bool) (index nameIndex) {
	numbers := map[string]int{}
	add := func(path string, known []knownFile) {
		folder, name := filepath.Split(path)
		for i := range known {
			if !wanted(&known[i]) {
				continue
			}
			if _, ok := numbers[folder]; !ok {
				numbers[folder] = len(index.folders)
				index.folders = append(index.folders, folder)
			}
			index.files = append(index.files, indexedName{hashName(name, known[i].size), numbers[folder]})
		}
	}
	for path, known := range m.files {
		add(path, known)
	}
	m.keyed.each(func(_ uint64, _ []byte, path string, known []knownFile) { add(path, known) })
	slices.SortFunc(index.files, indexedName.compare)
	index.files = slices.Compact(index.files)
	return index
}

// namesakes returns the paths that may have a file with the name and the size of f.
func (x *nameIndex) namesakes(f foundFile) (paths []string) {
	name := filepath.Base(f.path)
	hash := hashName(name, f.size)
	i, _ := slices.BinarySearchFunc(x.files, indexedName{hash: hash}, indexedName.compare)
	for ; i < len(x.files) && x.files[i].hash == hash; i++ {
		paths = append(paths, x.folders[x.files[i].folder]+name)
	}
	return paths
}

// unnamedLike returns the files with the name and the size of f that the patterns do not name.
func (m *memory) unnamedLike(f foundFile) (files []foundFile) {
	for _, path := range m.unnamed.namesakes(f) {
		for _, k := range m.get(path) {
			if k.aside && k.size == f.size {
				files = append(files, foundFile{path, k.size, k.mtime})
			}
		}
	}
	return files
}
