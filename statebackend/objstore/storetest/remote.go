package storetest

import (
	"context"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/statebackend/objstore"
)

// Remote is a store that is read like a bucket, for tests with virtual time: opening an object and each
// read take time, and closing a reader ends its reads.
type Remote struct {
	objstore.Store
	// Delay returns how long a request for that many bytes of an object takes. Opening it is a request
	// for none.
	Delay func(name string, bytes int) time.Duration

	// Read counts the bytes that have been read, and Waiting the requests in flight.
	Read, Waiting atomic.Int64
}

// wait lets a request take its time. It reports false if ended is closed first.
func (s *Remote) wait(name string, bytes int, ended <-chan struct{}) bool {
	d := s.Delay(name, bytes)
	if d == 0 {
		return true
	}
	s.Waiting.Add(1)
	defer s.Waiting.Add(-1)
	select {
	case <-time.After(d):
		return true
	case <-ended:
		return false
	}
}

// Open implements objstore.Store.
func (s *Remote) Open(ctx context.Context, name string) (objstore.Reader, error) {
	if !s.wait(name, 0, ctx.Done()) {
		return nil, context.Cause(ctx)
	}
	r, err := s.Store.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	return &remoteReader{Reader: r, s: s, name: name, closed: make(chan struct{})}, nil
}

type remoteReader struct {
	objstore.Reader
	s       *Remote
	name    string
	closing sync.Once
	closed  chan struct{}
}

func (r *remoteReader) ReadAt(p []byte, off int64) (int, error) {
	if !r.s.wait(r.name, len(p), r.closed) {
		return 0, fs.ErrClosed
	}
	n, err := r.Reader.ReadAt(p, off)
	r.s.Read.Add(int64(n))
	return n, err
}

func (r *remoteReader) Close() error {
	r.closing.Do(func() { close(r.closed) })
	return r.Reader.Close()
}
