package backend

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/weirstream/weir/statebackend/objstore"
)

// copying is the background work that finishes the fetches of a list's restored files. It downloads
// several files at a time, and verifies the copies from the cache one after another. A file has
// arrived once it is on the local disk and verified, and each run is pinned until all its fetched
// files have arrived. If a file is damaged in the store, List.Damaged reports that.
type copying struct {
	l       *List
	missing chan restoredFile // the queue of downloads; its capacity suffices for all files
	over    context.Context   // ends when all files have arrived, one is damaged, or the list is closed
	end     context.CancelFunc

	// mu guards the fields below. A goroutine that needs both mu and fetch.mu must lock fetch.mu
	// first, because a fetch calls enqueue with its own mutex held when it discards its cached copy.
	mu        sync.Mutex
	left      map[*entry]int // files of each run that have not arrived
	downloads int            // number of files that are queued or are being downloaded
}

// copyRemote pins the runs of the given files, and starts the background goroutines that finish the
// files' fetches. The caller holds List.mu.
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

// downloaded notes the end of a download. After the last one it wakes the mailbox goroutine,
// because Backend.Advance does not scan the cold tier while files are being downloaded.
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

// verifyFile verifies one cached copy, and reports whether it is intact. So that records hardly
// wait for the disk, the lists of a worker verify one file at a time, at the rate of
// VerifyInBackground. Once a checkpoint needs the runs to be unpinned (see List.unthrottle), both
// limits are lifted for the files whose verification has not begun.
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

// pinned returns the length of the shortest prefix of the list that contains all pinned runs, which
// is 0 if no run is pinned. Acks must keep listing the pinned runs, because the cold tier may read
// them in the checkpoint storage (I45). The caller holds mu.
func (l *List) pinned() int {
	for i := len(l.mu.entries) - 1; i >= 0; i-- {
		if l.mu.entries[i].pinned {
			return i + 1
		}
	}
	return 0
}
