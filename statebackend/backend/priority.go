package backend

import (
	"context"
	"sync/atomic"
	"time"
)

// This file gives priorities to the downloads of a worker. The restored files of running subtasks
// with a cold tier go first, because records wait for them. Next come the preloads for subtasks
// that are about to move to this worker. Standby copies (PreloaderOptions.Background) come last.

const (
	// yieldPause is the interval at which a waiting download checks whether the more urgent ones have
	// ended.
	yieldPause = 100 * time.Millisecond
	// besideSubtasks is the number of requests that standby copies may have in flight while the
	// worker's subtasks use the store. The subtasks of a busy job upload all the time. So if the
	// number were 0, the standby copies would never catch up.
	besideSubtasks = 2
)

// background has the semaphores and buffers for the downloads of standby copies. Other downloads
// use none of them, so a standby copy that has to wait delays nothing else.
type background struct {
	files  chan struct{} // a semaphore for large files, like Cache.preloads
	pieces chan []byte   // a pool with one buffer for each request, like Cache.pieces
	// The field requests is a semaphore that limits the concurrent requests of standby copies to
	// besideSubtasks. A request acquires it only if the worker's subtasks are uploading or prefetching
	// when the request begins.
	requests chan struct{}
	uploads  atomic.Int32 // subtasks' uploads in progress; they slow down standby copies
}

func newBackground() background {
	return background{
		files: make(chan struct{}, maxPreloads), pieces: newPieces(maxPieces / 2), requests: make(chan struct{}, besideSubtasks),
	}
}

// beginUpload records that a list is uploading files, so that standby copies slow down. The caller
// must call end afterwards.
func (c *Cache) beginUpload() (end func()) {
	c.background.uploads.Add(1)
	return func() { c.background.uploads.Add(-1) }
}

// preloadLimits returns the two limits on the downloads of a preloader. The first is a semaphore
// that limits how many large files are downloaded at a time. The second is a pool of buffers that
// limits the requests in flight, because each request needs one buffer.
//
// If the parameter background is true, the preloader keeps a standby copy, and gets the separate
// limits for standby copies. Any other preloader gets a pool of half the usual size if the worker
// also runs subtasks, so that the preloader leaves bandwidth to those subtasks.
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

// yield waits until no download with a higher priority is running. background says that the caller
// downloads a standby copy, which also yields to other preloads.
func (c *Cache) yield(ctx context.Context, background bool) error {
	for ctx.Err() == nil && (len(c.downloads) > 0 || background && len(c.preloads) > 0) {
		select {
		case <-time.After(yieldPause):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// inBackground calls request, which downloads data for a standby copy. It first waits until no more
// urgent download is running. While the worker's subtasks use the store, it also limits the number
// of such requests in flight to besideSubtasks.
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
