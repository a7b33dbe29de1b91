package backend

import (
	"context"
	"os"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// This file implements the state "cached" of a fetch (see the diagram in fetch.go). In that state,
// the fetch's local path is a link to a copy in the cache that has not been verified yet.
//
// The cold tier reads such a copy before it has been verified. That is as safe as reading the
// list's own files, because package run checks the digest of the file's tail, which has the index,
// and the checksum of each block. If a check fails, the copy is discarded and the read is repeated
// in the store. The store still has the file, because the file's run is pinned. Merges and repairs
// read only verified copies.

// linkCached tries to save the download by using a copy of the file from the cache. If the cache
// has a copy that covers the needed key groups, linkCached creates a hard link to that copy at
// f.path.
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

// readCached reads from the file's copy in the cache while that copy has not been verified yet (the
// state "cached" in the diagram in fetch.go). In any other state of the fetch, readCached reads
// nothing and ok is false.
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

// verifyCached verifies the whole cached copy. If the copy is intact, verifyCached finishes the
// fetch and returns true. If the verification fails and ctx is not cancelled, the copy is
// discarded. If ctx is cancelled, the copy is kept, because the cancellation alone may have caused
// the failure. The parameter pace wraps the reader of the copy to limit the rate of reading.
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
	_ = f.copy.close() // closing a read-only file can't lose data
	return true
}

// unpaced returns r unchanged, without a rate limit. Callers pass unpaced to verifyCached when
// other work is waiting for the verification.
func unpaced(r objstore.Reader) objstore.Reader { return r }

// discard stops using the cached copy of the file after a read of that copy has failed, and removes
// the copy from the cache. The parameter cause is the error of the read. discard does nothing if
// the fetch is not using a cached copy.
func (f *fetch) discard(cause error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.cached.Load() {
		return
	}
	f.cached.Store(false)
	_ = f.copy.close() // closing a read-only file can't lose data
	f.l.discardCopy(f.file(), f.path, cause)
	if f.discarded != nil {
		f.discarded()
	}
}

// discardCopy logs that the local copy at path is damaged, and removes that copy from the cache.
// The parameter file describes the original in the store.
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
