package backend

import (
	"bytes"
	"cmp"
	"container/list"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/statebackend/table"
)

// While restored files are in a remote store, reading one block takes tens of milliseconds, and a
// key may need a block of each run. So the table announces the keys that it will read, and the cold
// tier requests their blocks in the background, from all runs at the same time. The actual read
// then finds its block in memory, or waits for the request that is in progress.
//
// Files never change, so a prefetched block is never stale, and a wrong guess only costs a request.
// The error of a prefetch is ignored: the actual read repeats the request, and reports its own
// error.

const (
	// maxPrefetches limits the number of prefetch requests that a worker has in flight. At a latency
	// of 50 ms that allows 2,560 requests a second, about half of S3's initial limit for a prefix.
	// Downloads have a separate limit on their requests, so a prefetch never waits for a download.
	maxPrefetches = 128
	// maxPrefetchBytes is how much of a key range is prefetched from each file. A request of this size
	// takes no longer than one for a single block.
	maxPrefetchBytes = 32 << 10
	// maxPassed is the number of Bloom filter matches after which Prefetch stops searching for a key.
	// Prefetch checks the files from the newest to the oldest, and prefetches from each file that may
	// have the key. The first file whose filter matches usually has the key. But with eight runs, the
	// first match is a false positive for one key in fifteen, so Prefetch continues to the second
	// match.
	//
	// Two kinds of files do not count toward the limit, because a read may need older files too. The
	// first kind has no Bloom filter. The second kind has entries that extend a value in an older run
	// instead of replacing it (run.Index.HasOperands).
	maxPassed = 2
	// maxPrefetched limits the bytes of prefetched blocks that one cold tier keeps, even if its memory
	// budget would allow more. The value amounts to about three seconds of prefetching with the
	// maximum number of requests in flight (maxPrefetches).
	maxPrefetched = 32 << 20
)

// extent is a range of adjacent blocks of a file that one request reads.
type extent struct {
	file     *coldFile
	from, to int64         // the byte range in the file
	used     *list.Element // the extent's element in prefetched.used; nil once it is dropped

	// expedite ends the request's wait for the semaphore Cache.prefetches. It is called when a read
	// needs the extent, so that the request starts immediately. It is also called when the extent is
	// dropped, so that the goroutine ends without making the request.
	expedite func()
	done     chan struct{} // closed when data is set
	data     []byte        // nil if the request has failed or was not made
}

// prefetched keeps track of all extents of a cold tier, so that the least recently used ones can be
// dropped. Each extent is also in coldFile.extents of its file. The zero value has no extents.
type prefetched struct {
	mu    sync.Mutex // needed because the goroutines of GetMany also read extents
	used  list.List  // of *extent, the least recently used first
	bytes int64      // total size of the extents; only the mailbox goroutine uses it

	// reads counts the block reads in files that have not been downloaded yet, whether or not the
	// block was prefetched.
	reads atomic.Uint64
}

var _ table.RestoredCold = (*Cold)(nil)

// Remote implements table.RestoredCold.
func (c *Cold) Remote() bool { return c.l.downloading.Load() }

// RemoteReads implements table.RestoredCold.
func (c *Cold) RemoteReads() uint64 { return c.prefetched.reads.Load() }

// Prefetch implements table.RestoredCold.
func (c *Cold) Prefetch(key []byte) {
	if !c.Remote() {
		return
	}
	r, group, passed := &c.readers[0], statebackend.GroupOf(key), 0
	for _, f := range slices.Backward(c.beginProbe(r, key)) {
		if !f.covers(group, key) {
			continue
		}
		x, err := c.index(f)
		if err != nil {
			return // the later read of the key retries c.index and reports the error
		}
		if may, _ := r.probe.MayBeIn(x); !may {
			continue
		}
		c.request(f, x, key, nil)
		if x.Filtered() && !x.HasOperands() {
			if passed++; passed == maxPassed {
				return
			}
		}
	}
}

// PrefetchRange implements table.RestoredCold.
func (c *Cold) PrefetchRange(from, prefix []byte) (arrived bool) {
	if !c.Remote() {
		return true
	}
	arrived, c.end = true, appendSuccessor(c.end[:0], prefix)
	for _, f := range c.filesAt(from) {
		lo, hi := run.MaxKey(from, f.from), run.MinKey(c.end, f.to)
		if !f.mayBeRemote() || bytes.Compare(lo, hi) >= 0 {
			continue
		}
		if x, err := c.index(f); err == nil && !c.request(f, x, lo, hi) {
			arrived = false
		}
	}
	return arrived
}

// mayBeRemote reports whether a read of f may go to the store. Only such files are prefetched. The
// result is false while f is read from an unverified copy from the Cache. If blocks of that copy
// were prefetched and the copy were then discarded as damaged, its bad bytes would remain in the
// extents.
func (f *coldFile) mayBeRemote() bool {
	return f.fetch != nil && !f.fetch.cached.Load() && f.local.Load() == nil
}

// request prefetches the first blocks that a run.Cursor reads for the range [lo, hi), or for the
// single key lo if hi is nil. It skips the blocks that have been requested before. The result is
// true if all requests for these blocks have ended.
func (c *Cold) request(f *coldFile, x *run.Index, lo, hi []byte) (arrived bool) {
	if !f.mayBeRemote() {
		return true
	}
	from, to, err := x.Extent(lo, hi, maxPrefetchBytes)
	if err != nil {
		return true // skip the prefetch; the later read will report the same error
	}
	p, limit := &c.prefetched, min(max(c.cacheLimit(), minCacheBytes), maxPrefetched)
	p.mu.Lock()
	defer p.mu.Unlock()
	for arrived = true; from < to; {
		i := f.extentAfter(from)
		if i == len(f.extents) || f.extents[i].from > from {
			end := to
			if i < len(f.extents) {
				end = min(to, f.extents[i].from)
			}
			f.extents = slices.Insert(f.extents, i, c.begin(f, from, end))
		}
		e := f.extents[i]
		p.used.MoveToBack(e.used)
		arrived, from = arrived && e.ended(), e.to
	}
	for p.bytes > limit && p.used.Len() > 1 {
		p.dropOldest()
	}
	return arrived
}

// extentAfter returns the index of the first extent that ends after off. The caller holds
// prefetched.mu.
func (f *coldFile) extentAfter(off int64) int {
	i, _ := slices.BinarySearchFunc(f.extents, off+1, func(e *extent, end int64) int { return cmp.Compare(e.to, end) })
	return i
}

func (e *extent) ended() bool {
	select {
	case <-e.done:
		return true
	default:
		return false
	}
}

// begin returns a new extent for the bytes [from, to) of f, and starts a goroutine that reads them.
// The goroutine first waits for the semaphore Cache.prefetches, unless extent.expedite ends that
// wait. The caller holds prefetched.mu.
func (c *Cold) begin(f *coldFile, from, to int64) *extent {
	l, p, urgent := c.l, &c.prefetched, make(chan struct{})
	e := &extent{file: f, from: from, to: to, expedite: sync.OnceFunc(func() { close(urgent) }), done: make(chan struct{})}
	e.used, p.bytes = p.used.PushBack(e), p.bytes+to-from
	f.prefetched.Store(p)
	f.requests.Go(func() {
		defer l.o.Wake() // the loading of timers may be waiting for these blocks
		defer close(e.done)
		select {
		case l.o.Cache.prefetches <- struct{}{}:
			defer func() { <-l.o.Cache.prefetches }()
		case <-urgent:
		case <-l.life.Done():
		}
		p.mu.Lock()
		dropped := e.used == nil
		p.mu.Unlock()
		if dropped || l.life.Err() != nil {
			return
		}
		data := make([]byte, to-from)
		if n, _ := f.ReadAt(data, from); n == len(data) {
			e.data = data
		}
	})
	return e
}

// dropOldest drops the least recently used extent. The caller holds mu.
func (p *prefetched) dropOldest() {
	e := p.used.Remove(p.used.Front()).(*extent)
	i := e.file.extentAfter(e.from)
	e.file.extents = slices.Delete(e.file.extents, i, i+1)
	e.used, p.bytes = nil, p.bytes-(e.to-e.from)
	e.expedite()
}

// clear drops all extents.
func (p *prefetched) clear() {
	if p.bytes == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.used.Len() > 0 {
		p.dropOldest()
	}
}

// ReadPrefetched implements run.Prefetcher.
func (f *coldFile) ReadPrefetched(b []byte, off int64) bool {
	p := f.prefetched.Load()
	if p == nil || !f.mayBeRemote() {
		return false
	}
	p.reads.Add(1)
	p.mu.Lock()
	var e *extent
	if i := f.extentAfter(off); i < len(f.extents) && f.extents[i].from <= off && off+int64(len(b)) <= f.extents[i].to {
		e = f.extents[i]
	}
	p.mu.Unlock()
	if e == nil {
		return false
	}
	e.expedite()
	if <-e.done; e.data == nil {
		return false
	}
	copy(b, e.data[off-e.from:])
	return true
}

// disableReadAhead makes r request only the bytes that are read. Otherwise, if a read happened to
// begin where the previous read has ended, r would read ahead by hundreds of KiB. Such a request
// would take bandwidth from the running downloads.
func disableReadAhead(r objstore.Reader) {
	if r, ok := r.(interface{ DisableReadAhead() }); ok {
		r.DisableReadAhead()
	}
}
