package blob

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/weirstream/weir/statebackend/objstore"
)

const (
	// TailSize is how much to read from the end of an object when it is opened: all of a small
	// object, and the part of a run that is read first.
	TailSize = 64 << 10
	// Sequential reads fetch more than requested: first minAhead, then twice as much each time up
	// to maxAhead, because each request takes tens of milliseconds.
	minAhead = 256 << 10
	maxAhead = 4 << 20
)

// reader implements objstore.Reader with read-ahead.
type reader struct {
	name   string
	o      Object
	ctx    context.Context
	cancel context.CancelFunc
	exact  bool // no read-ahead

	mu    sync.Mutex
	ahead []byte // guarded by mu: read and not asked for yet, or nil
	at    int64  // guarded by mu: where ahead begins
	next  int64  // guarded by mu: where the last read ended
	step  int64  // guarded by mu: the last size of ahead
}

// NewReader returns a Reader of o, which errors call name. The Reader outlives ctx.
func NewReader(ctx context.Context, name string, o Object) objstore.Reader {
	r := &reader{name: name, o: o}
	r.ctx, r.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return r
}

// DisableReadAhead is for a caller that requests adjacent ranges concurrently, which would otherwise
// be fetched twice. It must precede the first read.
func (r *reader) DisableReadAhead() { r.exact = true }

// Size implements objstore.Reader.
func (r *reader) Size() int64 { return r.o.Size }

// Close implements io.Closer. It cancels pending reads.
func (r *reader) Close() error {
	r.cancel()
	return nil
}

// ReadAt implements io.ReaderAt.
func (r *reader) ReadAt(p []byte, off int64) (n int, err error) {
	if off < 0 {
		return 0, fmt.Errorf("read object %s: offset %d", r.name, off)
	}
	for n < len(p) {
		at := off + int64(n)
		if at >= r.o.Size {
			return n, io.EOF
		}
		m := r.buffered(p[n:], at)
		if m == 0 {
			if m, err = r.fetch(p[n:], at); err != nil {
				return n, err
			}
		}
		n += m
	}
	return n, nil
}

// buffered copies data that was fetched before.
func (r *reader) buffered(p []byte, off int64) (n int) {
	if begin := r.o.Size - int64(len(r.o.Tail)); off >= begin {
		return copy(p, r.o.Tail[off-begin:])
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if off < r.at || off >= r.at+int64(len(r.ahead)) {
		return 0
	}
	n = copy(p, r.ahead[off-r.at:])
	r.next = off + int64(n)
	if r.next == r.at+int64(len(r.ahead)) {
		r.ahead = nil
	}
	return n
}

// fetch requests data from the server. If the last read ended at off, it requests more than p.
func (r *reader) fetch(p []byte, off int64) (int, error) {
	left := r.o.Size - int64(len(r.o.Tail)) - off // the tail is not requested again
	want := min(int64(len(p)), left)
	r.mu.Lock()
	if off == r.next && !r.exact {
		r.step = min(max(2*r.step, minAhead), maxAhead)
	} else {
		r.step = 0
	}
	all := min(max(want, r.step), left)
	r.next = off + want
	r.mu.Unlock()
	b := p[:want]
	if all > want {
		b = make([]byte, all)
	}
	if err := r.o.Read(r.ctx, b, off); err != nil {
		return 0, fmt.Errorf("read object %s: %w", r.name, objstore.Unread(err))
	}
	if all > want {
		copy(p, b)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.ahead, r.at = b[want:], off+want
	}
	return int(want), nil
}
