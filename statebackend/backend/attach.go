package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// attachRestored makes the files of the restored runs readable for the cold tier. The subtask waits
// for this call, so attachRestored does as little I/O as possible. It distinguishes these cases:
//   - A file whose store is on the same file system as the list's folder is hard-linked into that
//     folder. If the cache has a copy of a file, the copy is hard-linked too, and is then verified
//     in the background.
//   - A file in a pack is small, and is copied immediately.
//   - For any other file, only the size and the digest of the tail are checked, and the file is
//     then copied in the background. Until the copy is complete, the cold tier reads the file in
//     its store, even if that store belongs to another job.
//   - A run that was written without a cold tier is rewritten as SSTables, unless a preloader has
//     done that.
//
// The caller holds mu, so that the list does not change meanwhile.
func (l *List) attachRestored(ctx context.Context) (err error) {
	var files []restoredFile
	for i, e := range l.mu.entries {
		switch name := fmt.Sprint("restored-", i); {
		case e.own, l.takeRewritten(e, name):
		case needsRewrite(e.run):
			var r run.Run
			if r, err = l.rewrite(ctx, e, name); err == nil {
				e.cold = l.localFiles(r)
				l.setCopy(e, r)
			}
		case e.run.Inline != nil:
			e.cold, err = l.localFiles(e.run), e.run.Verify(ctx, nil)
		case e.copy.Load() != nil:
			e.cold = l.localFiles(e.copy.Load().run)
		default:
			e.cold = l.filesAs(e, name)
			files = appendFiles(files, e, e.cold)
		}
		if err != nil {
			return runError(e, err)
		}
	}
	if err := eachFile(files, func(f restoredFile) error { return l.attach(ctx, f.e, f.coldFile) }); err != nil {
		return err
	}
	for _, e := range l.mu.entries {
		l.takeIndexes(e)
	}
	l.copyRemote(slices.DeleteFunc(files, func(f restoredFile) bool { return f.fetch == nil }))
	return nil
}

// restoredFile is a file of a restored run. The field e is that run.
type restoredFile struct {
	*coldFile
	e *entry
}

func appendFiles(all []restoredFile, e *entry, files []*coldFile) []restoredFile {
	for _, f := range files {
		all = append(all, restoredFile{f, e})
	}
	return all
}

// filesAs returns the files of the run e that overlap the subtask's key groups, and assigns a local
// path to each of them. The paths are in the list's folder, and the file names are derived from the
// parameter id instead of the run's own id. filesAs creates nothing on the disk.
func (l *List) filesAs(e *entry, id string) []*coldFile {
	return l.coldFiles(e.run, func(n int) string { return filepath.Join(l.o.Dir, run.FileName(id, n)) })
}

// movedTo returns a copy of the run r that refers to the given local files in the list's folder. It
// only changes the run's description, and moves no file on the disk.
func movedTo(r run.Run, files []*coldFile) run.Run {
	for _, f := range files {
		r = r.Moved(f.n, filepath.Base(f.path))
	}
	return r
}

// parallelFiles is the number of restored files that a list opens or downloads at the same time.
// The files are handled in parallel because opening each one costs a round trip to a remote store.
const parallelFiles = 16

// eachFile calls f for all files, several at a time, until a call fails.
func eachFile[F any](files []F, f func(F) error) error {
	errs := make([]error, len(files))
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(parallelFiles, len(files)) {
		wg.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(files)); i = next.Add(1) - 1 {
				if errs[i] = f(files[i]); errs[i] != nil {
					next.Store(int64(len(files)))
				}
			}
		})
	}
	wg.Wait()
	return cmp.Or(errs...)
}

// attach makes c, a file of the restored run e, readable for the cold tier. It hard-links the file
// to c.path if it can, and otherwise begins a fetch. A file in a pack is downloaded completely
// before attach returns, unless the cache has a copy.
func (l *List) attach(ctx context.Context, e *entry, c *coldFile) error {
	if l.link(e, c) {
		return nil
	}
	switch c.fetch = l.newFetch(e, c, l.o.Cache.add); {
	case c.fetch.cached.Load():
		return nil
	case e.run.Files[c.n].PackSize > 0:
		return c.fetch.finish(ctx)
	}
	return c.fetch.begin(ctx)
}

// link hard-links a file of a restored run to its local path, and reports whether that has
// succeeded. A file in a pack can't be linked, because it is only a range of an object.
func (l *List) link(e *entry, c *coldFile) bool {
	f := e.run.Files[c.n]
	folder, err := objstore.LocalPath(cmp.Or(e.base, l.o.Store.URL()))
	return err == nil && f.PackSize == 0 && objstore.ValidName(f.Name) == nil &&
		os.Link(filepath.Join(folder, filepath.FromSlash(f.Name)), c.path) == nil
}

// isRemote reports whether the store at base is on another device than the list's folder. An empty
// base means the job's own store. Only the files of a remote store are worth copying.
func (l *List) isRemote(base string) bool {
	folder, err := objstore.LocalPath(cmp.Or(base, l.o.Store.URL()))
	if err != nil {
		return true
	}
	var theirs, ours syscall.Stat_t
	return syscall.Stat(folder, &theirs) == nil && syscall.Stat(l.o.Dir, &ours) == nil && theirs.Dev != ours.Dev
}

// copyRuns brings the files of the given runs to the list's folder. It hard-links each file if it
// can, and otherwise fetches the file. It returns the runs with the names that their files have in
// that folder. The local file names of runs[i] are derived from name(i).
func (l *List) copyRuns(ctx context.Context, runs []*entry, name func(i int) string) ([]run.Run, error) {
	var all []restoredFile
	copies := make([]run.Run, len(runs))
	for i, e := range runs {
		files := l.filesAs(e, name(i))
		all, copies[i] = appendFiles(all, e, files), movedTo(e.run, files)
	}
	return copies, eachFile(all, func(f restoredFile) error {
		if l.link(f.e, f.coldFile) {
			return nil
		}
		return l.newFetch(f.e, f.coldFile, l.o.Cache.add).finish(ctx)
	})
}

// copyRestored copies the restored runs that are in a remote store to the list's folder. The
// loading of their entries and later merges then read the local copies instead of the store.
func (l *List) copyRestored(ctx context.Context) error {
	runs := slices.DeleteFunc(l.copyEntries(), func(e *entry) bool { return e.run.Inline != nil || !l.isRemote(e.base) })
	copies, err := l.copyRuns(ctx, runs, func(i int) string { return fmt.Sprint("copy-", i) })
	for i := 0; err == nil && i < len(runs); i++ {
		l.setCopy(runs[i], copies[i])
	}
	return err
}

// setCopy makes merges read the local run r instead of reading the run e from the store. The run r
// must be a verified copy of e, and must be in the list's folder. setCopy does nothing if the store
// that has e is on the same device as that folder, because reading the store is then just as fast.
func (l *List) setCopy(e *entry, r run.Run) {
	if l.isRemote(e.base) {
		e.copy.Store(&entry{run: r, local: true})
	}
}

// preferLinks redirects merges to the cold tier's local files for each run that was restored from
// another job's snapshot. A merge would otherwise read such a run in the other job's folder, which
// may have been deleted by now. Pinned runs are skipped, because their local files are not complete
// or not verified yet.
func (l *List) preferLinks(runs []*entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range runs {
		if c := e.coldCopy(); c != nil && e.base != "" && !e.pinned {
			e.copy.CompareAndSwap(nil, c)
		}
	}
}

// coldCopy returns a version of the restored run e that is read from the cold tier's local files.
// The result is nil if e is not a restored run, or if it has no such files. The caller holds
// List.mu.
func (e *entry) coldCopy() *entry {
	if e.own || len(e.cold) == 0 || e.run.Inline != nil {
		return nil
	}
	return &entry{run: movedTo(e.cold[0].run, e.cold), local: true}
}

// rewrite writes the entries of a plain run as SSTables in the list's folder. That is necessary if
// the run was written without a cold tier, because its blocks are then too large for reading single
// keys.
func (l *List) rewrite(ctx context.Context, e *entry, id string) (run.Run, error) {
	from := cmp.Or(e.copy.Load(), e)
	if from == e && e.run.Inline == nil && l.isRemote(e.base) {
		copies, err := l.copyRuns(ctx, []*entry{e}, func(int) string { return id + "-plain" })
		if err != nil {
			return run.Run{}, err
		}
		from = &entry{run: copies[0], local: true}
		defer func() { _ = l.removeFiles(from) }() // files that remain are removed with the list's folder
	}
	w, err := run.NewWriter(run.Options{ID: id, Dir: l.o.Dir, BlockSize: coldBlock, Filter: true, Unsynced: true, Timers: l.timerStates()})
	if err != nil {
		return run.Run{}, err
	}
	it := run.NewIter(ctx, from.run, l.opener(from), l.o.Range)
	if err := errors.Join(run.Copy(ctx, w, it), it.Close()); err != nil {
		return run.Run{}, errors.Join(err, w.Abort())
	}
	return w.Finish()
}
