package backend

import (
	"context"
	"errors"
	"os"
	"sync"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/stream"
)

// fetch brings the part of a restored file that a subtask needs to the local disk: from the cache if
// that has an intact copy, and otherwise from the store, in parallel ranges.
//
//	cached ──── verified ─────────────────────────────┐
//	   │ damaged                                      ▼
//	   └──► closed ── begin ──► open ── download ──► arrived
//	           ▲                 │ error
//	           └─────────────────┘
type fetch struct {
	l     *List
	part  run.Part
	path  string
	store run.Opener

	mu      sync.RWMutex    // held for reading during reads of remote
	cached  *cachedCopy     // the copy of which path is a link, until it has been verified
	remote  objstore.Reader // while it is open, path has the file's tail
	arrived bool
	groups  stream.KeyGroupRange // of the copy at path
}

// newFetch returns the fetch of c, a file of e, and links a copy in the cache to its path.
func (l *List) newFetch(e *entry, c *coldFile) *fetch {
	f := &fetch{
		l: l, part: run.Part{Run: e.run, File: c.n, From: c.from, To: c.to}, path: c.path, store: l.opener(e), groups: c.groups,
	}
	if f.part.Whole() {
		f.groups = stream.AllKeyGroups
	}
	for _, x := range l.o.Cache.copiesOf(f.file().Digest, c.groups) {
		if os.Link(x.path, f.path) == nil {
			f.cached = &x
			break
		}
	}
	return f
}

func (f *fetch) file() run.File { return f.part.Run.Files[f.part.File] }

// begin makes the file readable: it verifies the cached copy, or else opens the file in the store and
// copies its tail.
func (f *fetch) begin(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if x := f.cached; x != nil {
		err := f.onLocal(os.O_RDONLY, func(file *os.File) error {
			info, err := file.Stat()
			if err != nil {
				return err
			}
			return f.part.Verify(ctx, sized{file, info.Size()})
		})
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if f.cached = nil; err == nil {
			f.groups = x.groups
			f.arrive()
			return nil
		}
		f.l.o.Log.Warn("the local copy of a file of keyed state is damaged; the file is downloaded", "copy", x.path, "cause", err)
		_ = os.Remove(x.path) // its owner may have done that
	}
	if f.arrived || f.remote != nil {
		return nil
	}
	if err := os.Remove(f.path); err != nil && !os.IsNotExist(err) { // a link must never be written to
		return err
	}
	r, tail, err := f.part.Open(ctx, f.store)
	if errors.Is(err, statebackend.ErrCorrupt) { // see finish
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

// finish returns when the part is at path, and verified. One goroutine at a time calls it.
// A file is damaged only if two downloads say so, because that verdict condemns a checkpoint.
func (f *fetch) finish(ctx context.Context) error {
	err := f.finishOnce(ctx)
	if errors.Is(err, statebackend.ErrCorrupt) {
		err = f.finishOnce(ctx)
	}
	return err
}

func (f *fetch) finishOnce(ctx context.Context) error {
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
		return errors.Join(err, os.Remove(f.path)) // the disk may be full
	}
	f.arrive()
	return nil
}

// arrive notes that path has the verified part. The caller holds mu.
func (f *fetch) arrive() {
	f.arrived = true
	f.l.o.Cache.add(f.file().Digest, cachedCopy{f.path, f.groups})
}

// download copies the bytes between two offsets in pieces. It begins with the last, because the
// readers of stores read ahead if a read begins where the one before has ended.
func (f *fetch) download(ctx context.Context, remote objstore.Reader, file *os.File, from, to int64) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	pieces := f.l.o.Cache.pieces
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
				}
				if err != nil {
					cancel(err)
				}
				if len(pieces) > 0 { // no request waits for a buffer, and the next may come in days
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

// readAt reads from the store, unless the part has arrived.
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

// close closes the file in the store. Nothing may be reading it.
func (f *fetch) close() (err error) {
	if f.remote != nil {
		err, f.remote = f.remote.Close(), nil
	}
	return err
}

// onLocal calls use with the file at path.
func (f *fetch) onLocal(flags int, use func(*os.File) error) error {
	file, err := os.OpenFile(f.path, flags, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(use(file), file.Close())
}

// sized is an objstore.Reader of a local file. If the file is shorter, reading its tail fails.
type sized struct {
	*os.File
	size int64
}

func (s sized) Size() int64 { return s.size }
