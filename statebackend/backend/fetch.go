package backend

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/stream"
)

// A fetch copies a part of a restored file to the local disk, namely the part that the subtask
// needs. If the cache has an intact copy, the fetch uses that copy (cached.go). Otherwise it
// downloads the part from the store, several byte ranges at a time. The diagram shows the states of
// a fetch. In the state "open" the fetch has an open reader of the file in the store, and in the
// state "closed" it has none.
//
//	cached ──── verified ─────────────────────────────┐
//	   │ damaged                                      ▼
//	   └──► closed ── begin ──► open ── download ──► arrived
//	           ▲                 │ error
//	           └─────────────────┘
type fetch struct {
	l         *List
	part      run.Part
	path      string
	groups    stream.KeyGroupRange // the key groups that a downloaded copy covers
	store     run.Opener
	pieces    chan []byte     // the pool of buffers that limits the parallel requests
	remaining *remainingBytes // counts the bytes still to download; may be nil

	keep      func(digest []byte, x cachedCopy) // tells the cache about the copy at path
	wasCached bool                              // the fetch has begun with a copy from the cache
	discarded func()                            // called if the cached copy is discarded; may be nil

	// mu is read-locked during each read of the cached copy or of the file in the store, so that
	// neither is closed meanwhile.
	mu sync.RWMutex
	// cached is true while the fetch's path is a link to an unverified copy in the cache. It is set to
	// false only with mu locked.
	cached atomic.Bool
	copy   openFile // the cached copy, opened for reading
	// remote is the reader of the file in the store, or nil if that file is not open. The file is open
	// only while the download is incomplete. During that time only the tail of the local file is
	// verified, so all other blocks must be read from the store.
	remote  objstore.Reader
	arrived bool
}

// newFetch returns a fetch for c, which is a file of run e. If the cache has a copy of the file,
// the fetch begins with a link to that copy.
func (l *List) newFetch(e *entry, c *coldFile, keep func(digest []byte, x cachedCopy)) *fetch {
	f := &fetch{
		l: l, part: run.Part{Run: e.run, File: c.n, From: c.from, To: c.to}, path: c.path, groups: c.groups,
		store: l.opener(e), pieces: l.o.Cache.pieces, keep: keep,
	}
	if f.linkCached(); f.part.Whole() {
		f.groups = stream.AllKeyGroups
	}
	return f
}

func (f *fetch) file() run.File { return f.part.Run.Files[f.part.File] }

// begin lets the cold tier read the file before the file has been downloaded. It opens the file in
// the store, and copies the file's tail to the local path. It must not be called while the fetch
// still uses a copy from the cache, because it replaces the file at the local path.
func (f *fetch) begin(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.arrived || f.remote != nil {
		return nil
	}
	// Remove any existing file instead of overwriting it. The path may be a hard link to a file in the
	// cache, and that file must not change.
	if err := os.Remove(f.path); err != nil && !os.IsNotExist(err) {
		return err
	}
	r, tail, err := f.part.Open(ctx, f.store)
	if errors.Is(err, statebackend.ErrCorrupt) { // retry once: the stored file may be intact, and only the read corrupt
		r, tail, err = f.part.Open(ctx, f.store)
	}
	if err != nil {
		return err
	}
	err = f.onLocal(os.O_WRONLY|os.O_CREATE|os.O_EXCL, func(file *os.File) error {
		_, err := file.WriteAt(tail, r.Size()-int64(len(tail)))
		return err
	})
	if err != nil {
		return errors.Join(err, r.Close())
	}
	disableReadAhead(r)
	f.remote = r
	return nil
}

// finish returns when the needed part of the file is at the fetch's path, and has been verified.
// Only one goroutine may call it at a time.
//
// A corrupt download is repeated once, because the fault may be in the transfer. Without the second
// try, such a fault would make an intact file count as damaged, and the job would give up the whole
// checkpoint.
func (f *fetch) finish(ctx context.Context) error {
	if f.verifyCached(ctx, unpaced) {
		return nil
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	err := f.finishOnce(ctx)
	if errors.Is(err, statebackend.ErrCorrupt) {
		err = f.finishOnce(ctx)
	}
	return err
}

func (f *fetch) finishOnce(ctx context.Context) error {
	if f.file().PackSize > 0 {
		return f.unpack(ctx)
	}
	if err := f.begin(ctx); err != nil {
		return err
	}
	f.mu.RLock()
	remote := f.remote
	f.mu.RUnlock()
	if remote == nil {
		return nil
	}
	err := f.onLocal(os.O_RDWR, func(file *os.File) error {
		local := sized{file, remote.Size()}
		from, to, err := f.part.Blocks(ctx, local)
		if err == nil {
			err = f.download(ctx, remote, file, from, to)
		}
		if err == nil {
			err = f.part.Verify(ctx, local)
		}
		return err
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.remote = nil
	if err = errors.Join(err, remote.Close()); err != nil {
		return errors.Join(err, os.Remove(f.path)) // remove the partial file, because the disk may be full
	}
	f.arrive()
	return nil
}

// unpack downloads a file that is stored inside a pack. Such a file is small, so a single request
// reads it. That request does not count against the worker's limit of parallel requests. If it did,
// it would have to wait behind the downloads of large files.
func (f *fetch) unpack(ctx context.Context) error {
	var content bytes.Buffer
	if err := f.part.Run.CopyFile(ctx, f.part.File, f.store, &content); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	// The path may be a hard link to a file in the cache. Remove the link first, so that the write
	// below does not overwrite the cached file.
	if err := os.Remove(f.path); err != nil && !os.IsNotExist(err) {
		return err
	}
	if err := errors.Join(f.closeRemote(), os.WriteFile(f.path, content.Bytes(), 0o644)); err != nil {
		return err
	}
	f.groups = stream.AllKeyGroups
	f.arrive()
	return nil
}

// arrive records that the needed part of the file is at f.path and has been verified, and tells the
// cache about this copy. The caller holds mu.
func (f *fetch) arrive() {
	f.arrived = true
	f.keep(f.file().Digest, cachedCopy{f.path, f.groups})
}

// download copies the bytes between two offsets from the store to the local file. It divides them
// into pieces, and requests several pieces in parallel. It requests the last piece first, because
// the read-ahead of the HDFS reader can't be disabled. If that reader saw adjacent reads in
// ascending order, it would assume a scan, and would request the whole rest of the file.
func (f *fetch) download(ctx context.Context, remote objstore.Reader, file *os.File, from, to int64) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	pieces := f.pieces
	var wg sync.WaitGroup
	order := &f.l.cold.downloads
	order.join(f)
	for end := to; end > from && order.await(ctx, f); end -= pieceSize {
		select {
		case <-ctx.Done():
		case buf := <-pieces:
			wg.Go(func() {
				off := max(from, end-pieceSize)
				if int64(cap(buf)) < end-off {
					buf = make([]byte, end-off)
				}
				err := f.part.Read(remote, buf[:end-off], off)
				if err == nil {
					_, err = file.WriteAt(buf[:end-off], off)
					f.remaining.subtract(end - off)
				}
				if err != nil {
					cancel(err)
				}
				// Put the buffer back into the pool only if the pool is empty, because only then can another
				// request be waiting for it. Otherwise put back nil, and leave the buffer to the garbage
				// collector, because the next download may be days away.
				if len(pieces) > 0 {
					buf = nil
				}
				pieces <- buf
			})
		}
	}
	order.leave(f)
	wg.Wait()
	return context.Cause(ctx)
}

// readAt serves reads until the needed part of the file has arrived on the local disk. It reads
// data blocks from the store, and the tail from the local file. Once the part has arrived, readAt
// reads nothing and sets the result arrived to true. The caller must then read the local file
// itself.
func (f *fetch) readAt(p []byte, off int64) (n int, arrived bool, err error) {
	for f.mu.RLock(); !f.arrived && f.remote == nil; f.mu.RLock() {
		f.mu.RUnlock()
		if err := f.begin(context.Background()); err != nil {
			return 0, false, objstore.Unread(err)
		}
	}
	defer f.mu.RUnlock()
	switch file := f.file(); {
	case f.arrived:
	case off < file.Size-file.TailSize:
		n, err = f.remote.ReadAt(p, off)
	default:
		err = f.onLocal(os.O_RDONLY, func(file *os.File) (err error) {
			n, err = file.ReadAt(p, off)
			return err
		})
	}
	return n, f.arrived, err
}

// close closes the cached copy and the file in the store. Nothing may be reading them.
func (f *fetch) close() error { return errors.Join(f.copy.close(), f.closeRemote()) }

func (f *fetch) closeRemote() (err error) {
	if f.remote != nil {
		err, f.remote = f.remote.Close(), nil
	}
	return err
}

// onLocal opens the local file at f.path with the given flags, passes it to the function use, and
// closes it.
func (f *fetch) onLocal(flags int, use func(*os.File) error) error {
	file, err := os.OpenFile(f.path, flags, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(use(file), file.Close())
}

// sized adapts a local file to objstore.Reader. Its method Size returns the field size, and does
// not check the file's actual length. A truncated file is still detected, because reading its tail
// fails.
type sized struct {
	*os.File
	size int64
}

func (s sized) Size() int64 { return s.size }
