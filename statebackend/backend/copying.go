package backend

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/weirstream/weir/statebackend/objstore"
)

// A copying is the background work that finishes the fetches of a list's restored files. It
// downloads several files at a time. If a file was found in the cache, the cached copy only has to
// be verified, which is done for one file after another. A file has arrived once it is on the local
// disk and verified. Each run is pinned until all its fetched files have arrived. If a file is
// damaged in the store, List.Damaged reports that.
type copying struct {
	l       *List
	missing chan restoredFile // the queue of downloads; its capacity suffices for all files
	over    context.Context   // ends when all files have arrived, one is damaged, or the list is closed
	end     context.CancelFunc

	// mu guards the fields below. When a fetch discards its cached copy, the fetch calls enqueue while
	// it holds fetch.mu, and enqueue locks mu. So a goroutine that needs both mutexes must lock
	// fetch.mu first.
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

// verify verifies the cached copies of the given files, one after another. The caller passes the
// files of the newest run first, so that the runs are unpinned from the end of the list. That lets
// merges begin early, because only the runs after the last pinned run can be merged.
func (c *copying) verify(files []restoredFile) {
	for _, f := range files {
		if c.over.Err() == nil && c.verifyFile(f.fetch) {
			c.arrived(f)
		}
	}
}

// verifyFile verifies one cached copy, and reports whether the copy is intact. Two limits keep the
// verification from delaying records that wait for the same disk: the lists of a worker verify only
// one file at a time, and they read at the low rate of VerifyInBackground. When a checkpoint needs
// the runs to be unpinned, List.unthrottle lifts both limits. A verification that has already begun
// keeps its low rate.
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
