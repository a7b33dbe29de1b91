package file

import (
	"io"
	"io/fs"
	"iter"
	"os"
	"syscall"
)

// folderBatch is the number of entries that readFolder has in memory.
const folderBatch = 1024

// readFolder returns the entries of a local folder in any order. Unlike os.ReadDir it needs the same
// memory for any number of them. An error ends the sequence.
func readFolder(dir string) iter.Seq2[fs.DirEntry, error] {
	return func(yield func(fs.DirEntry, error) bool) {
		f, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
		if err != nil {
			yield(nil, err)
			return
		}
		defer f.Close()
		for err == nil {
			var entries []fs.DirEntry
			entries, err = f.ReadDir(folderBatch)
			for _, e := range entries {
				if !yield(e, nil) {
					return
				}
			}
		}
		if err != io.EOF {
			yield(nil, err)
		}
	}
}

// folderReader is readFolder or readWholeFolder.
type folderReader func(dir string) iter.Seq2[fs.DirEntry, error]

// readWholeFolder is like readFolder, but reads all names first. A folder that changes while it is open
// may show both names of a renamed file, or skip an entry, so this keeps that time short.
func readWholeFolder(dir string) iter.Seq2[fs.DirEntry, error] {
	return func(yield func(fs.DirEntry, error) bool) {
		entries, err := os.ReadDir(dir)
		if err != nil {
			yield(nil, err)
			return
		}
		for _, e := range entries {
			if !yield(e, nil) {
				return
			}
		}
	}
}

// isEmptyFolder reports whether dir can be read and has no entries.
func isEmptyFolder(dir string) bool {
	for range readFolder(dir) {
		return false
	}
	return true
}
