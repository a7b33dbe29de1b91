package backend

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/stream"
)

// coldFile is a file of a run as the cold tier reads it. It implements objstore.Reader. It is opened by the first
// read, so a restore takes the same time for any size.
//
// The file is in the list's folder or, until it has been copied, in the store (copying.go). Until then its run
// stays in the list, because files of runs that are not listed are deleted, and so is the snapshot of another job
// once no checkpoint lists any of its files.
type coldFile struct {
	groups   stream.KeyGroupRange // of the keys that count
	index    atomic.Pointer[run.Index]
	from, to []byte     // the keys that count: [from, to)
	indexing sync.Mutex // held while index is read, so that the goroutines of GetMany read it once

	run   run.Run
	n     int      // the file's number in run
	path  string   // where the file is or will be; "": the run is inline
	local openFile // at path
	fetch *fetch   // brings the file to path; nil: it has been there from the start

	timers      atomic.Pointer[run.TimerIndex] // that a preloader has read; nil: none
	timersKnown bool                           // Cold.NextTimerIndex has returned its index

	prefetched atomic.Pointer[prefetched] // of the tier; nil: nothing was ever requested
	extents    []*extent                  // by offset; guarded by prefetched.mu
	requests   sync.WaitGroup             // of extents
}

// coldFiles returns the files of r that have keys of the subtask, with the path that path returns for each.
func (l *List) coldFiles(r run.Run, path func(n int) string) (files []*coldFile) {
	visible, ok := r.Visible.Intersect(l.o.Range)
	if !ok {
		return nil
	}
	from, to := statebackend.GroupStart(visible.First), statebackend.GroupEnd(visible.Last)
	if r.Inline != nil {
		return []*coldFile{{groups: visible, from: from, to: to, run: r}}
	}
	for n, f := range r.Files {
		end := append(bytes.Clone(f.Largest), 0) // Largest may be a key of the file
		c := &coldFile{from: run.MaxKey(from, f.Smallest), to: run.MinKey(to, end), run: r, n: n, path: path(n)}
		if bytes.Compare(c.from, c.to) < 0 {
			c.groups, _ = visible.Intersect(stream.KeyGroupRange{First: statebackend.GroupOf(f.Smallest), Last: statebackend.GroupOf(f.Largest)})
			files = append(files, c)
		}
	}
	return files
}

// localFiles is coldFiles for a run that the list has written.
func (l *List) localFiles(r run.Run) []*coldFile {
	return l.coldFiles(r, func(n int) string { return filepath.Join(l.o.Dir, r.Files[n].Base()) })
}

// covers reports whether key, which is of that group, counts if the file has it.
func (f *coldFile) covers(group stream.KeyGroup, key []byte) bool {
	return f.groups.Contains(group) && (group > f.groups.First || bytes.Compare(key, f.from) >= 0) &&
		(group < f.groups.Last || bytes.Compare(key, f.to) < 0)
}

// maxOpenFiles is the number of files that all cold tiers of a process keep open. Others are opened for each read,
// which takes as long as the read.
const maxOpenFiles = 1024

var openFiles atomic.Int32

// openFile keeps a local file open from its first read on, unless too many are open.
type openFile struct{ atomic.Pointer[os.File] }

// readAt reads the file, which is at path.
func (o *openFile) readAt(path string, p []byte, off int64) (int, error) {
	if file := o.Load(); file != nil {
		return file.ReadAt(p, off)
	}
	file, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	if openFiles.Add(1) > maxOpenFiles || !o.CompareAndSwap(nil, file) {
		openFiles.Add(-1)
		defer file.Close()
	}
	return file.ReadAt(p, off)
}

// close closes the file. No read may be running.
func (o *openFile) close() error {
	file := o.Swap(nil)
	if file == nil {
		return nil
	}
	openFiles.Add(-1)
	return file.Close()
}

// ReadAt implements io.ReaderAt.
func (f *coldFile) ReadAt(p []byte, off int64) (int, error) {
	if f.fetch != nil && f.local.Load() == nil {
		if n, ok, err := f.fetch.readCached(p, off); ok {
			return n, err
		}
		if n, arrived, err := f.fetch.readAt(p, off); !arrived {
			return n, err
		}
	}
	return f.local.readAt(f.path, p, off)
}

// Size implements objstore.Reader. If the file is shorter, reading its tail fails.
func (f *coldFile) Size() int64 { return f.run.Files[f.n].Size }

// Close implements io.Closer. Only the tier calls it, when no read is running but those of extents.
func (f *coldFile) Close() error {
	f.requests.Wait()
	err := f.local.close()
	if x := f.index.Swap(nil); x != nil {
		err = errors.Join(err, x.Close())
	}
	if f.fetch != nil {
		err = errors.Join(err, f.fetch.close())
	}
	return err
}

// remove closes the file and removes it. A file that cannot be removed is removed with the list's folder.
func (f *coldFile) remove() {
	if _ = f.Close(); f.path != "" {
		_ = os.Remove(f.path)
	}
}
