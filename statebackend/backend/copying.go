package backend

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/weirstream/weir/statebackend/objstore"
)

// A copying is the background task that brings a list's restored files to the local disk and
// verifies them. Files that are not in the cache are downloaded, several at a time. Files that are
// in the cache are only verified, one at a time.
//
// A file is said to have arrived when it is on the local disk and verified. Each run stays pinned
// until all its fetched files have arrived. If a file turns out to be damaged in the store,
// List.Damaged reports the damage.
type copying struct {
	l       *List
	missing chan restoredFile // the download queue; it has room for all files, so a send never blocks
	over    context.Context   // ends when all files have arrived, one is damaged, or the list is closed
	end     context.CancelFunc

	// mu guards the fields below. A goroutine that needs both fetch.mu and this mutex must lock
	// fetch.mu first. A fetch uses that order when it discards its cached copy: it holds fetch.mu
	// while it calls enqueue, which locks this mutex.
	mu        sync.Mutex
	left      map[*entry]int // by run: the number of its files that have not arrived yet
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
	// The loop begins with the newest runs, because those are the smallest, and small runs should be
	// downloaded first (see downloadOrder).
	for _, f := range slices.Backward(files) {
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

// download takes files from the queue c.missing and downloads them, one after another. It returns
// when all files have arrived, a file is found damaged, or the list is closed.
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

// downloaded is called when a download has ended. Backend.Advance postpones its scans of the cold
// tier while files are being downloaded. So after the last download, this method wakes the mailbox
// goroutine, which can then run those scans.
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

// verify verifies the cached copies of the given files, one after another. A run stays pinned until
// its files are verified, and only the runs after the last pinned run of the list can be merged.
// The caller therefore passes the files of the newest run first, so that merges can begin early.
func (c *copying) verify(files []restoredFile) {
	for _, f := range files {
		if c.over.Err() == nil && c.verifyFile(f.fetch) {
			c.arrived(f)
		}
	}
}

// verifyFile verifies one cached copy, and reports whether the copy is intact.
//
// Two limits keep the verification from delaying records that wait for the same disk. The lists of
// a worker verify only one file at a time, and they read at the low rate of VerifyInBackground.
// However, a run stays pinned until its files have been verified, and pinned runs can hold up a
// checkpoint. In that case List.unthrottle lifts both limits for the files whose verification has
// not begun yet.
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

// arrived records that f is on the local disk and has been verified. If f was the last missing file
// of its run, the run is unpinned, and merges read its local copy from now on. After the last file
// of all runs, the copying ends.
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
		e.pinned = false
		e.unverified = e.unverified && e.hasLinkedFile()
		l.mu.Unlock()
	}
	if all {
		c.end()
	}
}

// copy waits until the worker's limit on parallel downloads allows another one. It then completes
// the fetch f, which brings f's file to the local disk.
func (l *List) copy(f *fetch) error {
	select {
	case l.o.Cache.downloads <- struct{}{}:
		defer func() { <-l.o.Cache.downloads }()
		return f.finish(l.life)
	case <-l.life.Done():
		return context.Cause(l.life)
	}
}

// waitCopied waits until all fetched files are on the local disk and have been verified. No run is
// pinned after that, so a merge may replace any run. If a file is damaged, the wait ends early, and
// waitCopied returns the damage as an error.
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
