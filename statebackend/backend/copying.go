package backend

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/weirstream/weir/statebackend/objstore"
)

// copying finishes the fetches of a list's restored files in the background. It downloads several
// files at a time, and verifies the copies from the cache one after another. Each run is pinned
// until all its files have arrived. If a file is damaged in the store, List.Damaged reports that.
type copying struct {
	l       *List
	missing chan restoredFile // the queue of downloads; its capacity suffices for all files
	over    context.Context   // ends when all files have arrived, one is damaged, or the list is closed
	end     context.CancelFunc

	// mu is locked after fetch.mu, because a fetch calls enqueue when it discards its cached copy.
	mu        sync.Mutex
	left      map[*entry]int // files of each run that have not arrived
	downloads int            // files that are in missing, or are being downloaded
}

// copyRemote begins the copying of files. The caller holds mu.
func (l *List) copyRemote(files []restoredFile) {
	if len(files) == 0 {
		return
	}
	c := &copying{l: l, missing: make(chan restoredFile, len(files)), left: map[*entry]int{}}
	c.over, c.end = context.WithCancel(l.life)
	var arrived, cached []restoredFile
	for _, f := range slices.Backward(files) { // the newest runs are the smallest; see downloadOrder
		f.e.pinned = true
		c.left[f.e]++
		f.fetch.remaining = &remainingBytes{total: &l.remaining}
		switch {
		case f.fetch.arrived:
			arrived = append(arrived, f)
		case f.fetch.cached.Load():
			f.fetch.discarded = func() { c.enqueue(f) }
			cached = append(cached, f)
		default:
			c.enqueue(f)
		}
	}
	done := make(chan struct{})
	l.mu.copied = done
	l.background.Go(func() {
		defer l.o.Wake()
		defer close(done)
		var wg sync.WaitGroup
		for range min(parallelFiles, len(files)) {
			wg.Go(c.download)
		}
		for _, f := range arrived {
			c.arrived(f)
		}
		c.verify(cached)
		wg.Wait()
	})
}

// enqueue adds f to the queue of downloads.
func (c *copying) enqueue(f restoredFile) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.downloads++
	f.fetch.remaining.set(f.fetch.size())
	c.l.downloading.Store(true)
	c.missing <- f
}

// download downloads missing files until the copying is over.
func (c *copying) download() {
	for c.over.Err() == nil {
		select {
		case <-c.over.Done():
		case f := <-c.missing:
			if !c.l.retry("copy", f.e, func() error { return c.l.copy(f.fetch) }) {
				c.end()
				return
			}
			f.fetch.remaining.set(0)
			c.downloaded()
			c.arrived(f)
		}
	}
}

// downloaded notes the end of a download. After the last one the cold tier may be scanned.
func (c *copying) downloaded() {
	c.mu.Lock()
	c.downloads--
	last := c.downloads == 0
	c.l.downloading.Store(!last)
	c.mu.Unlock()
	if last {
		c.l.o.Wake()
	}
}

// verify verifies copies from the cache. It begins with the newest run, because only the runs after
// the last pinned one can be merged.
func (c *copying) verify(files []restoredFile) {
	for _, f := range files {
		if c.over.Err() == nil && c.verifyFile(f.fetch) {
			c.arrived(f)
		}
	}
}

// verifyFile verifies one cached copy, and reports whether it is intact. To leave the disk to
// records, the lists of a worker verify one file at a time, at the rate of VerifyInBackground. Both
// limits are lifted once a checkpoint waits for the result.
func (c *copying) verifyFile(f *fetch) bool {
	l := c.l
	select {
	case <-l.unthrottled:
		return f.verifyCached(c.over, unpaced)
	default:
	}
	select {
	case l.o.Cache.verifying <- struct{}{}:
		defer func() { <-l.o.Cache.verifying }()
		return f.verifyCached(c.over, func(r objstore.Reader) objstore.Reader { return paced(c.over, r) })
	case <-l.unthrottled:
		return f.verifyCached(c.over, unpaced)
	case <-c.over.Done():
		return false
	}
}

// arrived notes that f is on the local disk, and verified.
func (c *copying) arrived(f restoredFile) {
	l, e := c.l, f.e
	c.mu.Lock()
	c.left[e]--
	whole := c.left[e] == 0
	if whole {
		delete(c.left, e)
	}
	all := len(c.left) == 0
	c.mu.Unlock()
	if whole {
		l.mu.Lock()
		l.setCopy(e, movedTo(e.run, e.cold))
		e.pinned, e.unverified = false, false
		l.mu.Unlock()
	}
	if all {
		c.end()
	}
}

// copy finishes a fetch, after waiting until the worker may begin another download.
func (l *List) copy(f *fetch) error {
	select {
	case l.o.Cache.downloads <- struct{}{}:
		defer func() { <-l.o.Cache.downloads }()
		return f.finish(l.life)
	case <-l.life.Done():
		return context.Cause(l.life)
	}
}

// waitCopied waits until the remote files have been copied. Then all runs may leave the list.
func (l *List) waitCopied(ctx context.Context) error {
	l.mu.Lock()
	done := l.mu.copied
	l.mu.Unlock()
	if done == nil {
		return nil
	}
	l.unthrottle()
	select {
	case <-done:
		return l.Damaged()
	case <-ctx.Done():
		return fmt.Errorf("wait until restored runs have been copied: %w", context.Cause(ctx))
	}
}

// pinned returns the number of runs at the front of the list up to the last pinned one. Acks must
// keep listing these runs, because the cold tier may read the pinned ones in the checkpoint storage
// (I45). The caller holds mu.
func (l *List) pinned() int {
	for i := len(l.mu.entries) - 1; i >= 0; i-- {
		if l.mu.entries[i].pinned {
			return i + 1
		}
	}
	return 0
}
