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

// coldFile is a file of a run as the cold tier reads it. It implements objstore.Reader. A local
// file is not opened until its first read, so the size of the file does not affect the duration of
// a restore.
//
// The cold tier usually reads the file in the list's folder. If a restored file has not been copied
// to that folder yet (copying.go), the cold tier reads the file in the store instead. During that
// time the file's run must stay in the list (I45). Otherwise later checkpoints would not list the
// file, and it would be deleted from the store while the cold tier still reads it.
type coldFile struct {
	groups   stream.KeyGroupRange // the key groups of the file that belong to this subtask
	index    atomic.Pointer[run.Index]
	from, to []byte // the keys of the file that belong to this subtask: [from, to)
	// The mutex indexing keeps several goroutines of GetMany from reading the same index. A goroutine
	// holds the mutex while it reads the index from the file.
	indexing sync.Mutex

	run   run.Run
	n     int      // the file's index in run.Files
	path  string   // the local path, where the file is or will be; "" if the run is inline
	local openFile // the file at path
	fetch *fetch   // brings the file to path; nil if the file was local from the start

	timers      atomic.Pointer[run.TimerIndex] // the timer index that a preloader has read, or nil
	timersKnown bool                           // Cold.NextTimerIndex has already returned this file's timer index

	// prefetched points to the record of prefetched blocks that all files of the cold tier share. It
	// is nil until a block of this file is prefetched.
	prefetched atomic.Pointer[prefetched]
	extents    []*extent      // the file's prefetched ranges, by offset; guarded by prefetched.mu
	requests   sync.WaitGroup // counts the running requests for extents
}

// coldFiles returns the files of r that have keys of the subtask. The call path(n) must return the
// local path of r.Files[n].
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
		// The end of the range is exclusive, but the range must include f.Largest. Appending a zero byte
		// gives the next possible key.
		end := append(bytes.Clone(f.Largest), 0)
		c := &coldFile{from: run.MaxKey(from, f.Smallest), to: run.MinKey(to, end), run: r, n: n, path: path(n)}
		if bytes.Compare(c.from, c.to) < 0 {
			c.groups, _ = visible.Intersect(stream.KeyGroupRange{First: statebackend.GroupOf(f.Smallest), Last: statebackend.GroupOf(f.Largest)})
			files = append(files, c)
		}
	}
	return files
}

// localFiles returns the files of r that have keys of the subtask. The run r must be inline, or its
// files must already be in the list's folder under their own names.
func (l *List) localFiles(r run.Run) []*coldFile {
	return l.coldFiles(r, func(n int) string { return filepath.Join(l.o.Dir, r.Files[n].Base()) })
}

// covers reports whether key, which is in the given key group, lies in the part of f that belongs
// to this subtask. After a rescale, a file also has keys of other subtasks.
func (f *coldFile) covers(group stream.KeyGroup, key []byte) bool {
	return f.groups.Contains(group) && (group > f.groups.First || bytes.Compare(key, f.from) >= 0) &&
		(group < f.groups.Last || bytes.Compare(key, f.to) < 0)
}

// maxOpenFiles is the number of files that all cold tiers of a process keep open. Each further file
// is opened and closed for every read, which about doubles the time of that read.
const maxOpenFiles = 1024

var openFiles atomic.Int32

// openFile is a handle for a local file. It opens the file at the first read and keeps it open for
// later reads. If maxOpenFiles files are already open, it closes the file after each read instead.
type openFile struct{ atomic.Pointer[os.File] }

// readAt reads from the file at offset off into p. If the file is not open yet, readAt opens it
// with the given path.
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

// Size implements objstore.Reader. It takes the file's size from the run's metadata, and does not
// look at the file. A file that is too short is still detected, because reading its tail fails.
func (f *coldFile) Size() int64 { return f.run.Files[f.n].Size }

// Close implements io.Closer. It waits for running prefetches. Only the cold tier calls it, when no
// other read of the file is running.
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

// remove closes the file and deletes it. Errors are ignored, because a leftover file is deleted
// later, together with the list's folder.
func (f *coldFile) remove() {
	if _ = f.Close(); f.path != "" {
		_ = os.Remove(f.path)
	}
}
