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

// This file manages the files of a Preloader, which are in the preloader's folder. Each file that
// the preloader has fetched is also linked into the Cache, and a restore gets it from there. From
// the preloader, the restore takes only two things that it would otherwise have to compute: the
// indexes, and the runs that were rewritten for a cold tier.

// copyID identifies the local copy of a run. It includes the run's visible key groups
// (run.Run.Visible), because a copy has only the files of those key groups.
type copyID struct {
	runID
	first, last uint16
}

func copyIDOf(r run.Run) copyID {
	return copyID{idOf(r), uint16(r.Visible.First), uint16(r.Visible.Last)}
}

// runCopy is the local copy of a run, or as much of it as has arrived.
type runCopy struct {
	files     []*fileCopy // the run's files; the slice is fixed once the runCopy is created
	rewritten *entry      // the run rewritten as SSTables, or nil; set with Preloader.mu locked
}

// fileCopy is the local copy of one file of a run. It embeds a coldFile, but uses that coldFile
// only for the file's path and indexes.
type fileCopy struct {
	*coldFile
	// The field e is the run that the file belongs to, taken from the latest checkpoint. The field is
	// updated with each checkpoint, because the file's location in the store may change from a pack to
	// an object of its own.
	e         *entry
	here      bool
	cached    *keptCopy // the reference to the file in the cache, or nil
	remaining remainingBytes
}

// wants reports whether the preloader keeps a local copy of the run e. Usually the preloader copies
// each run that has files.
//
// The exception is a preloader that loads a table for a job without a cold tier. The restore then
// needs no files, so large runs are not copied. Small runs are still copied, because they are
// usually the newest ones, which the preloader reads again to compute the next difference
// (delta.go). By then the running job may have deleted them from the store.
func (p *Preloader) wants(e *entry) bool {
	return e.run.Inline == nil && (p.filesOnly() || p.o.Runs.Cold || e.run.Bytes <= mergeNewestBytes)
}

// rewrites reports whether a restore would rewrite the run e as SSTables. That is the case if the
// job has a cold tier and e was written without one.
func (p *Preloader) rewrites(e *entry) bool { return p.o.Runs.Cold && needsRewrite(e.run) }

// findFiles looks on this host for the files of the given runs, and links those that it finds into
// the preloader's folder. It returns the files that must still be downloaded or verified.
func (p *Preloader) findFiles(runs []*entry) (missing []*fileCopy) {
	for _, e := range runs {
		if !p.wants(e) {
			continue
		}
		c := p.copies[copyIDOf(e.run)]
		if c == nil {
			c = &runCopy{}
			for _, f := range p.list.filesAs(e, p.list.name()) {
				c.files = append(c.files, &fileCopy{coldFile: f, remaining: remainingBytes{total: &p.remaining}})
			}
			p.mu.Lock()
			p.copies[copyIDOf(e.run)] = c
			p.mu.Unlock()
		}
		for _, f := range c.files {
			if f.e = e; p.find(f) != nil {
				missing = append(missing, f)
			}
		}
	}
	return missing
}

// find looks for the file f on this host, and links it into the preloader's folder if it is there.
// It also records how many bytes remain to be downloaded. If the file must still be downloaded or
// verified, find returns a fetch with which the caller does that. Otherwise it returns nil.
//
// A copy from the cache must be verified only if the preloader will load or rewrite its entries.
// Verifying any other copy would be wasted work, because the restore verifies it anyway.
func (p *Preloader) find(f *fileCopy) *fetch {
	l, cache := p.list, p.list.o.Cache
	if f.here && (f.cached == nil || cache.has(f.cached) && p.stillWhole(f)) {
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
		} else if p.filesOnly() && !p.rewrites(f.e) {
			todo = nil
		}
	}
	f.here = todo == nil
	f.remaining.set(remaining)
	return todo
}

// stillWhole reports whether the local file of f still has the right size, and is still linked into
// the cache. The check is needed because the preloader of a standby copy keeps a file for days, and
// somebody may clean up the disk meanwhile. Other damage is found only when a restore reads the
// file.
func (p *Preloader) stillWhole(f *fileCopy) bool {
	info, err := os.Stat(f.path)
	if err == nil && info.Size() != f.Size() {
		p.list.discardCopy(f.run.Files[f.n], f.path, fmt.Errorf("it has %d bytes instead of %d", info.Size(), f.Size()))
		return false
	}
	return err == nil && sameFile(f.path, f.cached.path)
}

// bring puts a copy of the file f into the preloader's folder. It first waits until no download
// with a higher priority is running. If the Cache has a copy of the file, bring uses that copy, and
// verifies it if necessary (see find). If the Cache has no copy, or if the verification fails,
// bring downloads the file.
func (p *Preloader) bring(ctx context.Context, f *fileCopy) error {
	cache := p.list.o.Cache
	files, pieces := cache.preloadLimits(p.o.Background)
	large := f.remaining.bytes.Load() > pieceSize
	if large {
		select {
		case files <- struct{}{}:
			defer func() { <-files }()
		case <-ctx.Done():
		}
	}
	if err := cache.yield(ctx, p.o.Background); err != nil {
		return err
	}
	todo := p.find(f) // a restore or another preloader may have fetched the file by now
	if todo == nil {
		return nil
	}
	todo.store, todo.pieces, todo.remaining = p.interruptible(todo.store), pieces, &f.remaining
	if file := todo.file(); p.o.Background && file.PackSize > 0 {
		// Avoid downloading bytes of the pack's other files. When a remote store opens an object, it
		// downloads the end of that object in advance. If this file is the last one in the pack, that
		// download is limited to the size of the file. For any other file it is useless, so it is limited
		// to one byte, the least that WithTailLimit accepts.
		tail := int64(1)
		if file.Offset+file.Size == file.PackSize {
			tail = file.Size
		}
		ctx = objstore.WithTailLimit(ctx, tail)
	}
	err := todo.finish(ctx)
	if f.here = err == nil; f.here && large {
		// A large file is synced as soon as it has arrived. If it were not, gigabytes of dirty pages
		// could accumulate, and would delay the fsync of each checkpoint on this host.
		err = todo.onLocal(os.O_WRONLY, (*os.File).Sync)
	}
	if err != nil {
		if ctx.Err() != nil { // the cancellation has closed the reader, which may have caused err
			return context.Cause(ctx)
		}
		return fmt.Errorf("preload %w", runError(f.e, err))
	}
	f.remaining.set(0)
	return nil
}

// interruptible wraps an Opener so that its downloads can be cancelled. Each reader is closed when
// the context with which it was opened ends, and closing a reader cancels its requests. If the
// preloader is a standby copy, each request also waits for more urgent transfers before it starts.
func (p *Preloader) interruptible(open run.Opener) run.Opener {
	return func(ctx context.Context, name string) (objstore.Reader, error) {
		r, err := open(ctx, name)
		if err != nil {
			return nil, err
		}
		disableReadAhead(r)
		w := &interruptibleReader{Reader: r, close: sync.OnceValue(r.Close)}
		if cache := p.list.o.Cache; p.o.Background {
			w.turn = func(request func() (int, error)) (int, error) { return cache.inBackground(ctx, request) }
		}
		// The error is ignored here because w.close runs only once and remembers its result. A later call
		// of the method Close returns that error.
		w.stop = context.AfterFunc(ctx, func() { _ = w.close() })
		return w, nil
	}
}

type interruptibleReader struct {
	objstore.Reader
	close func() error
	stop  func() bool
	turn  func(request func() (int, error)) (int, error) // delays a request until it may run; nil if requests never wait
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

// local returns a version of the run e that refers to the files of the local copy c, instead of the
// files in the store.
func (c *runCopy) local(e *entry) *entry {
	r := e.run
	for _, f := range c.files {
		r = r.Moved(f.n, filepath.Base(f.path))
	}
	return &entry{run: r, local: true}
}

// nearest lets the preloader read runs from the local disk where possible. It returns a new slice
// with the given runs, in which each run that has a complete local copy is replaced by that copy.
func (p *Preloader) nearest(runs []*entry) []*entry {
	runs = slices.Clone(runs)
	for i, e := range runs {
		if c := p.copies[copyIDOf(e.run)]; c != nil && !slices.ContainsFunc(c.files, func(f *fileCopy) bool { return !f.here }) {
			runs[i] = c.local(e)
		}
	}
	return runs
}

// prepareCold prepares the local copies of the given runs for a cold tier, so that the restore does
// not have to. If a run was written without a cold tier, prepareCold rewrites it as SSTables. It
// also reads the indexes and Bloom filters of all files, and maps them into memory.
func (p *Preloader) prepareCold(ctx context.Context, runs []*entry) error {
	for _, e := range runs {
		c := p.copies[copyIDOf(e.run)]
		switch {
		case c == nil || c.rewritten != nil:
		case p.rewrites(e):
			if err := p.rewrite(ctx, e, c); err != nil {
				return fmt.Errorf("preload %w", runError(e, err))
			}
			p.unread.Add(-e.run.Bytes)
		default:
			for _, f := range c.files {
				unread := f.unread()
				if err := p.readIndexOf(ctx, f); err != nil {
					return err
				}
				p.unread.Add(-unread)
			}
		}
	}
	p.unread.Store(0)
	return nil
}

// countUnread sets p.unread to the number of bytes that prepareCold must read for the given runs.
// Preloader.Unread reports that number.
func (p *Preloader) countUnread(runs []*entry) {
	var bytes int64
	for _, e := range runs {
		switch c := p.copies[copyIDOf(e.run)]; {
		case !p.o.Runs.Cold || c == nil || c.rewritten != nil:
		case p.rewrites(e):
			bytes += e.run.Bytes
		default:
			for _, f := range c.files {
				bytes += f.unread()
			}
		}
	}
	p.unread.Store(bytes)
}

// unread returns the number of bytes that must still be read to get the index of f. That is the
// size of the file's tail, or 0 if the index has been read.
func (f *fileCopy) unread() int64 {
	if f.index.Load() != nil {
		return 0
	}
	return f.run.Files[f.n].TailSize
}

// rewrite converts the plain run e to SSTables, so that a cold tier can read it. It reads the run
// from its local copy c, and stores the new run in c.rewritten.
func (p *Preloader) rewrite(ctx context.Context, e *entry, c *runCopy) error {
	l, from := p.list, &entry{run: e.run}
	from.copy.Store(c.local(e))
	r, err := l.rewrite(ctx, from, l.name())
	if err != nil {
		return err
	}
	rewritten := &entry{run: r, local: true, cold: l.localFiles(r)}
	for _, f := range rewritten.cold {
		if err := p.readIndex(ctx, f); err != nil {
			return errors.Join(err, closeCold([]*entry{rewritten}), l.removeFiles(rewritten))
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.rewritten = rewritten
	return nil
}

// readIndexOf reads the index of f. If that fails for a copy from the cache, the copy may be
// damaged, so it downloads the file and tries again.
func (p *Preloader) readIndexOf(ctx context.Context, f *fileCopy) error {
	err := p.readIndex(ctx, f.coldFile)
	if err != nil && ctx.Err() == nil && f.cached != nil {
		p.list.discardCopy(f.run.Files[f.n], f.path, err)
		f.here = false
		if err := p.bring(ctx, f); err != nil {
			return err
		}
		err = p.readIndex(ctx, f.coldFile)
	}
	if err != nil {
		return fmt.Errorf("preload the index of %w", runError(f.e, err))
	}
	return nil
}

// readIndex reads the timer index and the block index of f, and maps the block index into memory.
// It does nothing if f has its indexes already.
//
// A preloader must leave file descriptors and memory to the subtasks that run in the same worker.
// So readIndex does not keep the file open. For the same reason, it drops a block index that can't
// be mapped, instead of keeping that index on the heap. The restore then reads the index itself.
func (p *Preloader) readIndex(ctx context.Context, f *coldFile) error {
	if f.index.Load() != nil || p.unmapped {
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
	if err := x.Map(p.list.createUnnamed); err != nil {
		p.o.Log.Warn("indexes of keyed state are not preloaded", "cause", err)
		p.unmapped = true
		return x.Close()
	}
	f.timers.Store(&timers)
	f.index.Store(x)
	return nil
}

// removeCopiesExcept removes the local copy of each run that is not in runs.
func (p *Preloader) removeCopiesExcept(runs []*entry) {
	wanted := map[copyID]bool{}
	for _, e := range runs {
		wanted[copyIDOf(e.run)] = true
	}
	for id, c := range p.copies {
		if wanted[id] {
			continue
		}
		p.mu.Lock()
		delete(p.copies, id)
		p.mu.Unlock()
		for _, f := range c.files {
			f.remove()
			p.list.o.Cache.release(f.cached)
			f.remaining.set(0)
		}
		if c.rewritten != nil {
			for _, f := range c.rewritten.cold {
				f.remove()
			}
		}
	}
}

// takeRewritten reuses the SSTables into which the list's preloader has rewritten the run e. It
// hard-links the SSTables into the list's folder, and makes them the files of e. It returns false
// if the preloader has not rewritten e, or if a link fails.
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
		if os.Link(c.rewritten.cold[i].path, f.path) != nil { // no clean-up: earlier links are removed with the list's folder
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

// takeIndexes saves the cold tier from reading the indexes of run e again. It moves the indexes
// that the list's preloader has already read to the run's files in the cold tier.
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

// takeIndex lets the cold tier reuse the indexes that a preloader has already read. The parameter
// from is the preloader's file, and f is the cold tier's file. The indexes are moved to f only if
// the two are hard links to the same file. If f is a separate copy, its index must be read from f
// itself, because that read verifies the tail of the copy.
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
