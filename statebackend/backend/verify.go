package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

const (
	// verifyPause is the pause after each verifyPiece that is read: at most 100 MB a second, so
	// that records which wait for the same disk are hardly delayed.
	verifyPause = 2500 * time.Microsecond
	verifyPiece = 256 << 10
)

// VerifyInBackground compares the digests of the restored runs, one list at a time in a process.
// Readers compare only the tail of a file, and the checksum of each block that they read, so they
// do not find damage in other blocks. Damaged returns the result.
func (l *List) VerifyInBackground() {
	var restored []*entry
	l.mu.Lock()
	for _, e := range l.mu.entries {
		if !e.own && !e.pinned { // pinned runs are compared while they are copied
			restored = append(restored, e)
		}
	}
	l.mu.Unlock()
	if len(restored) == 0 {
		return
	}
	l.background.Go(func() {
		if !l.acquireReader() {
			return
		}
		defer func() { <-backgroundReader }()
		for _, e := range restored {
			if !l.retry("verify", func() error { return l.verify(e) }) {
				return
			}
		}
	})
}

// verify compares the digests of a run. One that has left the list may have been deleted, which is
// no damage.
func (l *List) verify(e *entry) error {
	err := e.run.Verify(l.life, l.paced(l.opener(e)))
	l.mu.Lock()
	defer l.mu.Unlock()
	if errors.Is(err, objstore.ErrNotFound) && !slices.Contains(l.mu.entries, e) {
		return nil
	}
	return err
}

// retryPause is the time until a failed disk or store is tried again.
const retryPause = 10 * time.Second

// retry calls f until it succeeds. It returns false if a run is damaged or missing, which Damaged
// then reports, or if the list is being closed. After other errors it tries again, because the
// store may recover and no record waits for it.
func (l *List) retry(verb string, f func() error) bool {
	for {
		err := f()
		switch {
		case l.life.Err() != nil:
			return false
		case err == nil:
			return true
		case errors.Is(err, run.ErrCorrupt), errors.Is(err, run.ErrFormat), errors.Is(err, objstore.ErrNotFound):
			err = fmt.Errorf("%s restored runs: %w", verb, err)
			l.damaged.CompareAndSwap(nil, &err)
			return false
		}
		select {
		case <-time.After(retryPause):
		case <-l.life.Done():
			return false
		}
	}
}

// backgroundReader is held by the list that is verifying or copying its runs.
var backgroundReader = make(chan struct{}, 1)

// acquireReader waits for backgroundReader; it returns false if the list is being closed. It polls: in a synctest
// bubble, waiting for a channel of the process would stop the clock, and the list that has the turn pauses.
func (l *List) acquireReader() bool {
	for {
		select {
		case backgroundReader <- struct{}{}:
			return true
		default:
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-l.life.Done():
			return false
		}
	}
}

// Damaged returns the damage that background reads have found, or nil.
func (l *List) Damaged() error {
	if err := l.damaged.Load(); err != nil {
		return *err
	}
	return nil
}

// paced returns an Opener whose readers pause while they read.
func (l *List) paced(open run.Opener) run.Opener {
	return func(ctx context.Context, name string) (objstore.Reader, error) {
		r, err := open(ctx, name)
		if err != nil {
			return nil, err
		}
		return &pacedReader{Reader: r, ctx: ctx}, nil
	}
}

type pacedReader struct {
	objstore.Reader
	ctx  context.Context // ends the pauses
	read int             // bytes since the last pause
}

// ReadAt implements io.ReaderAt.
func (r *pacedReader) ReadAt(p []byte, off int64) (int, error) {
	if r.read += len(p); r.read >= verifyPiece {
		r.read = 0
		select {
		case <-time.After(verifyPause):
		case <-r.ctx.Done():
			return 0, context.Cause(r.ctx)
		}
	}
	return r.Reader.ReadAt(p, off)
}
