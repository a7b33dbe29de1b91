package backend

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// This file has the files of a Preloader. Each is in the preloader's folder, and is referenced in
// the Cache, where any restore finds it. A restore takes from the preloader itself only what it
// would have to compute: the indexes, and the runs that are rewritten for a cold tier.

// copyID identifies the local copy of a run. Only the files of its visible key groups are copied.
type copyID struct {
	runID
	first, last uint16
}

func copyIDOf(r run.Run) copyID {
	return copyID{idOf(r), uint16(r.Visible.First), uint16(r.Visible.Last)}
}

// runCopy is the local copy of a run, or as much of it as has arrived.
type runCopy struct {
	files     []*fileCopy // the slice does not change
	rewritten *entry      // the run as SSTables, with its indexes; nil: none. It is set with Preloader.mu locked
}

// fileCopy is the local copy of a file. Of its coldFile only the path and the indexes are used.
type fileCopy struct {
	*coldFile
	e         *entry // the run as the last checkpoint lists it: a file may move from a pack to an object
	here      bool
	cached    *keptCopy // nil: the cache does not have it
	remaining remainingBytes
}

// wants reports whether the preloader keeps a copy of e. A table without a cold tier needs only
// small runs: the next checkpoint may replace them, and they may be deleted before the switch reads
// them.
func (s *Preloader) wants(e *entry) bool {
	return e.run.Inline == nil && (s.filesOnly() || s.o.Runs.Cold || e.run.Bytes <= mergeNewestBytes)
}

// rewrites reports whether a restore would rewrite e.
func (s *Preloader) rewrites(e *entry) bool { return s.o.Runs.Cold && needsRewrite(e.run) }

// findFiles takes those files of runs that are on this host, and returns the others.
func (s *Preloader) findFiles(runs []*entry) (missing []*fileCopy) {
	for _, e := range runs {
		if !s.wants(e) {
			continue
		}
		c := s.copies[copyIDOf(e.run)]
		if c == nil {
			c = &runCopy{}
			for _, f := range s.list.filesAs(e, s.list.name()) {
				c.files = append(c.files, &fileCopy{coldFile: f, remaining: remainingBytes{total: &s.remaining}})
			}
			s.mu.Lock()
			s.copies[copyIDOf(e.run)] = c
			s.mu.Unlock()
		}
		for _, f := range c.files {
			if f.e = e; s.find(f) != nil {
				missing = append(missing, f)
			}
		}
	}
	return missing
}

// find links f if it is on this host, and notes how many bytes it lacks. It returns the fetch that
// is still needed, or nil.
//
// A copy from the cache is verified only if the preloader reads its entries. Running subtasks may
// have written it a moment ago, and the restore verifies it anyway.
func (s *Preloader) find(f *fileCopy) *fetch {
	l, cache := s.list, s.list.o.Cache
	if f.here && (f.cached == nil || cache.has(f.cached) && s.stillWhole(f)) {
		return nil
	}
	f.remove()
	var todo *fetch
	var remaining int64
	if !l.link(f.e, f.coldFile) {
		todo = l.newFetch(f.e, f.coldFile, func(digest []byte, x cachedCopy) {
			before := f.cached
			f.cached = cache.acquire(digest, x)
			cache.release(before)
		})
		if !todo.cached.Load() {
			remaining = todo.size()
		} else if s.filesOnly() && !s.rewrites(f.e) {
			todo = nil
		}
	}
	f.here = todo == nil
	f.remaining.set(remaining)
	return todo
}

// stillWhole reports whether both names of f still lead to a file of its size. A standby copy keeps a file
// for days, and a user may clean the disk meanwhile. Other damage shows only when a restore reads the file.
func (s *Preloader) stillWhole(f *fileCopy) bool {
	info, err := os.Stat(f.path)
	if err == nil && info.Size() != f.Size() {
		s.list.discardCopy(f.run.Files[f.n], f.path, fmt.Errorf("it has %d bytes instead of %d", info.Size(), f.Size()))
		return false
	}
	return err == nil && sameFile(f.path, f.cached.path)
}

// bring makes f arrive, after the downloads that go first.
func (s *Preloader) bring(ctx context.Context, f *fileCopy) error {
	cache := s.list.o.Cache
	files, pieces := cache.preloadLimits(s.o.Background)
	large := f.remaining.bytes.Load() > pieceSize
	if large {
		select {
		case files <- struct{}{}:
			defer func() { <-files }()
		case <-ctx.Done():
		}
	}
	if err := cache.yield(ctx, s.o.Background); err != nil {
		return err
	}
	todo := s.find(f) // a restore or another preloader may have brought it meanwhile
	if todo == nil {
		return nil
	}
	todo.store, todo.pieces, todo.remaining = s.interruptible(todo.store), pieces, &f.remaining
	if file := todo.file(); s.o.Background && file.PackSize > 0 {
		// The end of a pack belongs to its last file. The others would each download it again.
		tail := int64(1)
		if file.Offset+file.Size == file.PackSize {
			tail = file.Size
		}
		ctx = objstore.WithTailLimit(ctx, tail)
	}
	err := todo.finish(ctx)
	if f.here = err == nil; f.here && large {
		// Gigabytes of dirty pages would delay each fsync of a checkpoint.
		err = todo.onLocal(os.O_WRONLY, (*os.File).Sync)
	}
	if err != nil {
		if ctx.Err() != nil { // the error may be that of a closed reader
			return context.Cause(ctx)
		}
		return fmt.Errorf("preload %w", runError(f.e, err))
	}
	f.remaining.set(0)
	return nil
}

// interruptible returns an Opener whose readers are closed when the context of the call ends. That ends
// their requests. Those of a standby copy wait for their turn.
func (s *Preloader) interruptible(open run.Opener) run.Opener {
	return func(ctx context.Context, name string) (objstore.Reader, error) {
		r, err := open(ctx, name)
		if err != nil {
			return nil, err
		}
		disableReadAhead(r)
		w := &interruptibleReader{Reader: r, close: sync.OnceValue(r.Close)}
		if cache := s.list.o.Cache; s.o.Background {
			w.turn = func(request func() (int, error)) (int, error) { return cache.inBackground(ctx, request) }
		}
		w.stop = context.AfterFunc(ctx, func() { _ = w.close() }) // Close returns the error
		return w, nil
	}
}

type interruptibleReader struct {
	objstore.Reader
	close func() error
	stop  func() bool
	turn  func(request func() (int, error)) (int, error) // nil: requests do not wait
}

// ReadAt implements io.ReaderAt.
func (r *interruptibleReader) ReadAt(p []byte, off int64) (int, error) {
	if r.turn == nil {
		return r.Reader.ReadAt(p, off)
	}
	return r.turn(func() (int, error) { return r.Reader.ReadAt(p, off) })
}

// Close implements io.Closer.
func (r *interruptibleReader) Close() error {
	r.stop()
	return r.close()
}

// local returns the entry that reads the files of c, a copy of e, as they are.
func (c *runCopy) local(e *entry) *entry {
	r := e.run
	for _, f := range c.files {
		r = r.Moved(f.n, filepath.Base(f.path))
	}
	return &entry{run: r, local: true}
}

// nearest returns runs, with each that has a complete copy replaced by it.
func (s *Preloader) nearest(runs []*entry) []*entry {
	runs = slices.Clone(runs)
	for i, e := range runs {
		if c := s.copies[copyIDOf(e.run)]; c != nil && !slices.ContainsFunc(c.files, func(f *fileCopy) bool { return !f.here }) {
			runs[i] = c.local(e)
		}
	}
	return runs
}

// prepareCold does for the copies of runs what the cold tier would do before its first reads: it
// rewrites plain runs, and reads and maps indexes and filters.
func (s *Preloader) prepareCold(ctx context.Context, runs []*entry) error {
	for _, e := range runs {
		c := s.copies[copyIDOf(e.run)]
		switch {
		case c == nil || c.rewritten != nil:
		case s.rewrites(e):
			if err := s.rewrite(ctx, e, c); err != nil {
				return fmt.Errorf("preload %w", runError(e, err))
			}
			s.unread.Add(-e.run.Bytes)
		default:
			for _, f := range c.files {
				unread := f.unread()
				if err := s.readIndexOf(ctx, f); err != nil {
					return err
				}
				s.unread.Add(-unread)
			}
		}
	}
	s.unread.Store(0)
	return nil
}

// countUnread notes how many bytes prepareCold has to read.
func (s *Preloader) countUnread(runs []*entry) {
	var bytes int64
	for _, e := range runs {
		switch c := s.copies[copyIDOf(e.run)]; {
		case !s.o.Runs.Cold || c == nil || c.rewritten != nil:
		case s.rewrites(e):
			bytes += e.run.Bytes
		default:
			for _, f := range c.files {
				bytes += f.unread()
			}
		}
	}
	s.unread.Store(bytes)
}

// unread returns the size of the file's tail, unless its index has been read.
func (f *fileCopy) unread() int64 {
	if f.index.Load() != nil {
		return 0
	}
	return f.run.Files[f.n].TailSize
}

// rewrite writes c, the copy of e, as SSTables.
func (s *Preloader) rewrite(ctx context.Context, e *entry, c *runCopy) error {
	l, from := s.list, &entry{run: e.run}
	from.copy.Store(c.local(e))
	r, err := l.rewrite(ctx, from, l.name())
	if err != nil {
		return err
	}
	rewritten := &entry{run: r, local: true, cold: l.localFiles(r)}
	for _, f := range rewritten.cold {
		if err := s.readIndex(ctx, f); err != nil {
			return errors.Join(err, closeCold([]*entry{rewritten}), l.removeFiles(rewritten))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c.rewritten = rewritten
	return nil
}

// readIndexOf reads the index of f. If that fails at a copy from the cache, it downloads the file.
func (s *Preloader) readIndexOf(ctx context.Context, f *fileCopy) error {
	err := s.readIndex(ctx, f.coldFile)
	if err != nil && ctx.Err() == nil && f.cached != nil {
		s.list.discardCopy(f.run.Files[f.n], f.path, err)
		f.here = false
		if err := s.bring(ctx, f); err != nil {
			return err
		}
		err = s.readIndex(ctx, f.coldFile)
	}
	if err != nil {
		return fmt.Errorf("preload the index of %w", runError(f.e, err))
	}
	return nil
}

// readIndex reads the timer index of f, and reads and maps its index, unless that is done. The file does
// not stay open, and an index that can't be mapped is left to the restore, because running subtasks need
// descriptors and memory.
func (s *Preloader) readIndex(ctx context.Context, f *coldFile) error {
	if f.index.Load() != nil || s.unmapped {
		return nil
	}
	file, err := os.Open(f.path)
	if err != nil {
		return err
	}
	defer file.Close()
	timers, err := f.run.ReadTimerIndex(ctx, f.n, sized{file, f.Size()})
	if err != nil {
		return err
	}
	x, err := f.run.ReadIndex(ctx, f.n, sized{file, f.Size()}, true)
	if err != nil {
		return err
	}
	if err := x.Map(s.list.createUnnamed); err != nil {
		s.o.Log.Warn("indexes of keyed state are not preloaded", "cause", err)
		s.unmapped = true
		return x.Close()
	}
	f.timers.Store(&timers)
	f.index.Store(x)
	return nil
}

// removeCopiesExcept removes the copies of all other runs than these.
func (s *Preloader) removeCopiesExcept(runs []*entry) {
	wanted := map[copyID]bool{}
	for _, e := range runs {
		wanted[copyIDOf(e.run)] = true
	}
	for id, c := range s.copies {
		if wanted[id] {
			continue
		}
		s.mu.Lock()
		delete(s.copies, id)
		s.mu.Unlock()
		for _, f := range c.files {
			f.remove()
			s.list.o.Cache.release(f.cached)
			f.remaining.set(0)
		}
		if c.rewritten != nil {
			for _, f := range c.rewritten.cold {
				f.remove()
			}
		}
	}
}

// takeRewritten links the SSTables that the list's preloader has written for e to the list's
// folder, as the files of e. It reports whether there are any.
func (l *List) takeRewritten(e *entry, id string) bool {
	s := l.preloader
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.copies[copyIDOf(e.run)]
	if c == nil || c.rewritten == nil {
		return false
	}
	files := l.filesAs(c.rewritten, id+"-preloaded")
	for i, f := range files {
		if os.Link(c.rewritten.cold[i].path, f.path) != nil { // the links so far are removed with the folder
			return false
		}
	}
	for i, f := range files {
		l.takeIndex(f, c.rewritten.cold[i])
	}
	e.cold = files
	l.setCopy(e, movedTo(c.rewritten.run, files))
	return true
}

// takeIndexes gives the files of e the indexes that the list's preloader has read from them.
func (l *List) takeIndexes(e *entry) {
	s := l.preloader
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.copies[copyIDOf(e.run)]; c != nil && c.rewritten == nil && len(c.files) == len(e.cold) {
		for i, f := range e.cold {
			l.takeIndex(f, c.files[i].coldFile)
		}
	}
}

// takeIndex moves the indexes of from to f, if both are links to one file: the tail of any other copy has
// not been compared with its digest.
func (l *List) takeIndex(f, from *coldFile) {
	if from.index.Load() == nil || !sameFile(f.path, from.path) {
		return
	}
	if x := from.index.Swap(nil); x != nil {
		x.SetReader(f)
		l.cold.indexBytes.Add(x.HeapBytes())
		f.index.Store(x)
		f.timers.Store(from.timers.Swap(nil))
	}
}
