package backend

import (
	"context"
	"os"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// This file has the first state of a fetch, in which its path is a link to a copy in the cache.
//
// The cold tier reads such a copy before it has been verified. That is as safe as reading the list's
// own files: package run compares the digest of the tail, which has the index, and the checksum of each
// block. If that fails, the copy is discarded and the read is repeated in the store, where the file
// stays because its run is pinned. Merges and repairs read only verified copies.

// linkCached links a copy in the cache that has the part to path, if there is one.
func (f *fetch) linkCached() {
	for _, x := range f.l.o.Cache.copiesOf(f.file().Digest, f.groups) {
		if os.Link(x.path, f.path) == nil {
			f.wasCached = true
			f.cached.Store(true)
			f.keep(f.file().Digest, cachedCopy{f.path, x.groups})
			return
		}
	}
}

// readCached reads the cached copy; ok is false if there is none, or no unverified one.
func (f *fetch) readCached(p []byte, off int64) (n int, ok bool, err error) {
	if !f.cached.Load() {
		return 0, false, nil
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	if ok = f.cached.Load(); ok {
		n, err = f.copy.readAt(f.path, p, off)
	}
	return n, ok, err
}

// verifyCached reads all of the cached copy through the reader that pace returns. It reports whether
// the part has arrived by that. Otherwise the copy has been discarded, unless ctx has ended.
func (f *fetch) verifyCached(ctx context.Context, pace func(objstore.Reader) objstore.Reader) (arrived bool) {
	if !f.cached.Load() {
		return false
	}
	err := f.onLocal(os.O_RDONLY, func(file *os.File) error {
		info, err := file.Stat()
		if err != nil {
			return err
		}
		return f.part.Verify(ctx, pace(sized{file, info.Size()}))
	})
	if err != nil {
		if ctx.Err() == nil {
			f.discard(err)
		}
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.cached.Load() {
		return false
	}
	f.cached.Store(false)
	f.arrived = true
	_ = f.copy.close() // it was only read
	return true
}

// unpaced is the argument of verifyCached for a caller that waits for the result.
func unpaced(r objstore.Reader) objstore.Reader { return r }

// discard gives up the cached copy, if there is one, because reading it has failed with cause.
func (f *fetch) discard(cause error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.cached.Load() {
		return
	}
	f.cached.Store(false)
	_ = f.copy.close() // it was only read
	f.l.discardCopy(f.file(), f.path, cause)
	if f.discarded != nil {
		f.discarded()
	}
}

// discardCopy reports that the copy of file at path is damaged, and removes it from the cache.
func (l *List) discardCopy(file run.File, path string, cause error) {
	l.o.Log.Warn("the local copy of a file of keyed state is damaged; the file is downloaded", "file", file.Name, "cause", cause)
	l.o.Cache.discard(file.Digest, path)
}

// Discard implements run.Discarder.
func (f *coldFile) Discard(cause error) bool {
	if f.fetch == nil || !f.fetch.wasCached {
		return false
	}
	f.fetch.discard(cause)
	return true
}
