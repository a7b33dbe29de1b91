package backend

import (
	"context"
	"sync/atomic"
	"time"
)

// This file orders the transfers of a worker. Records wait for the downloads of a restore, so these
// go first. The fetch before a move follows, and standby copies (PreloaderOptions.Background) come
// last.

const (
	// yieldPause is how often a download looks whether those that go first have ended.
	yieldPause = 100 * time.Millisecond
	// besideSubtasks is the number of requests that standby copies have in flight while subtasks use the
	// store. It is not 0, because a busy job uploads all the time, and its copies would never catch up.
	besideSubtasks = 2
)

// background has the limits of standby copies. They share no token with other downloads, so a copy that
// waits holds up nothing.
type background struct {
	files    chan struct{} // like Cache.preloads
	pieces   chan []byte   // like Cache.pieces
	requests chan struct{} // a token for each request that has begun while subtasks were using the store
	uploads  atomic.Int32  // the number of uploads in progress
}

func newBackground() background {
	return background{
		files: make(chan struct{}, maxPreloads), pieces: newPieces(maxPieces / 2), requests: make(chan struct{}, besideSubtasks),
	}
}

// beginUpload notes that a list is uploading until it calls the result.
func (c *Cache) beginUpload() (end func()) {
	c.background.uploads.Add(1)
	return func() { c.background.uploads.Add(-1) }
}

// preloadLimits returns the tokens for the large files of a preloader, and the buffers for its
// requests. In a worker whose subtasks upload files, it gets half as many buffers as a restore, and
// none of the restore's.
func (c *Cache) preloadLimits(background bool) (files chan struct{}, pieces chan []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case background:
		return c.background.files, c.background.pieces
	case c.newest > 0:
		return c.preloads, c.fewPieces
	}
	return c.preloads, c.pieces
}

// yield waits until the downloads that go before those of a preloader have ended.
func (c *Cache) yield(ctx context.Context, background bool) error {
	for ctx.Err() == nil && (len(c.downloads) > 0 || background && len(c.preloads) > 0) {
		select {
		case <-time.After(yieldPause):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// inBackground makes one request for a standby copy, when it is its turn.
func (c *Cache) inBackground(ctx context.Context, request func() (int, error)) (int, error) {
	if err := c.yield(ctx, true); err != nil {
		return 0, err
	}
	if c.background.uploads.Load() > 0 || len(c.prefetches) > 0 {
		select {
		case c.background.requests <- struct{}{}:
			defer func() { <-c.background.requests }()
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
	return request()
}
