package backend

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// Cold is the cold tier: it reads single keys and ranges from the files of the run list. It
// implements table.ChunkedCold. Only the mailbox goroutine may use it.
//
// Cold's view of the run list lags behind: Cold sees the runs as they were at the last call of
// Cuts.Resolve. That call also tells the table which cuts have become durable, so Cold and the
// table learn of a durable cut together.
//
// The lag keeps a read of a list state from returning elements twice. The table may hold only the
// elements that were appended since the last durable cut, and reads the earlier elements from the
// cold tier. Suppose that Cold saw the run of a cut before the table knew that the cut was durable.
// The cut's elements would then be both in the table and in the cold tier.
//
// Because of the lag, Cold may still read a run that has left the run list. The files of that run
// therefore stay on the local disk until the next Cuts.Resolve.
type Cold struct {
	l       *List
	budget  func() int64 // returns the table's memory budget in bytes, or 0 for no limit
	open    bool
	version uint64   // the value of List.version when the field entries was last set
	entries []*entry // the runs that the tier reads

	// The field buckets lets a read skip the files that can't have its key. The subtask's key groups
	// are divided into ranges of equal size, with one bucket for each range. A bucket lists the files
	// that may have keys in its range, oldest run first.
	buckets [256][]*coldFile
	shift   int // a bucket is 1<<shift key groups

	// indexBytes is the total size of the indexes that are on the heap instead of in memory-mapped
	// files. An index stays on the heap if it is small, or if mapping it has failed.
	indexBytes atomic.Int64
	unmapped   atomic.Bool // mapping an index has failed, so Cold.mapAgain must try again

	readers    [readers]keyReader
	found      []found // reused for the results of GetMany
	slow       int     // number of calls of GetMany in a row that seem to have waited for the disk
	scan, walk rangeReader
	blocks     run.BlockCache // caches the blocks that Scan reads

	downloads  downloadOrder // orders the list's downloads; any goroutine may use it
	prefetched prefetched
	end        []byte // reused buffer for the end key of the range in PrefetchRange
}

// Cold returns the list's cold tier.
func (l *List) Cold() *Cold { return &l.cold }

// IsOpen reports whether Open has succeeded. Until then the tier reads no runs, and so finds no
// keys.
func (c *Cold) IsOpen() bool { return c.open }

// Open attaches the files of all runs (attach.go), so that the tier can read them. It usually reads
// no entries, so its duration hardly depends on the size of the state. The exception is a restored
// run that was written without a cold tier: Open rewrites all of that run before it returns, unless
// a preloader has done so.
func (c *Cold) Open(ctx context.Context) error {
	l := c.l
	l.spilled.Store(true)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.attachRestored(ctx); err != nil {
		// The files that were attached before the error may have taken over memory-mapped indexes from a
		// preloader. Those files must be closed, so that their indexes are unmapped.
		return fmt.Errorf("open the cold tier: %w", errors.Join(err, closeCold(l.mu.entries)))
	}
	for (l.o.Range.Size()-1)>>c.shift >= len(c.buckets) {
		c.shift++
	}
	c.open = true
	c.follow()
	return nil
}

// outdated reports whether the tier is open, and the list has changed since the last call of
// Cold.follow.
func (c *Cold) outdated() bool { return c.open && c.version != c.l.version.Load() }

// follow switches the tier to the current run list. It also removes the local files of the runs
// that have left the list since the previous call. The caller holds List.mu.
func (c *Cold) follow() {
	l := c.l
	var left []*coldFile
	for _, e := range c.entries {
		if !e.left {
			continue
		}
		for _, f := range e.cold {
			if x := f.index.Load(); x != nil {
				c.indexBytes.Add(-x.HeapBytes())
			}
		}
		left = append(left, e.cold...)
	}
	if len(left) > 0 {
		l.removing.Go(func() { // in the background, because removing a large file takes milliseconds
			for _, f := range left {
				f.remove()
			}
		})
	}
	c.version, c.entries = l.version.Load(), append(c.entries[:0], l.mu.entries...)
	for b := range c.buckets {
		c.buckets[b] = c.buckets[b][:0]
	}
	for _, e := range c.entries {
		if e.cold == nil && e.own {
			e.cold = l.localFiles(e.run)
		}
		for _, f := range e.cold {
			for b := c.bucketOf(f.groups.First); b <= c.bucketOf(f.groups.Last); b++ {
				c.buckets[b] = append(c.buckets[b], f)
			}
		}
	}
	c.walk.next = c.walk.next[:0]
}

func (c *Cold) bucketOf(g stream.KeyGroup) int { return int(g-c.l.o.Range.First) >> c.shift }

// filesAt returns the files that may contain the given key, oldest run first. They are the files in
// the key's bucket (Cold.buckets).
func (c *Cold) filesAt(key []byte) []*coldFile {
	if g := statebackend.GroupOf(key); c.l.o.Range.Contains(g) {
		return c.buckets[c.bucketOf(g)]
	}
	return nil
}

const (
	// CacheShare is the fraction of the table's budget that a cold tier may use for cached blocks and
	// for indexes on the heap.
	CacheShare = 0.2
	// minCacheBytes is the lower bound of the memory limit for cached blocks and for indexes on the
	// heap. It applies if CacheShare of the budget would be less. It is enough for the blocks of a few
	// hundred scans.
	minCacheBytes = 8 << 20
)

// cacheLimit returns how many bytes the cached blocks may use. Indexes on the heap count against
// the same share of the budget, so their size is subtracted.
func (c *Cold) cacheLimit() int64 {
	return max(minCacheBytes, int64(CacheShare*float64(cmp.Or(c.budget(), 1<<50)))) - c.indexBytes.Load()
}

// index returns the index of f. The first call reads the index and moves it into a memory-mapped
// temporary file, where it stays until f is closed. An index that is small, or that can't be
// mapped, stays on the heap instead. The goroutines of GetMany may call this method concurrently.
func (c *Cold) index(f *coldFile) (*run.Index, error) {
	if x := f.index.Load(); x != nil {
		return x, nil
	}
	f.indexing.Lock()
	defer f.indexing.Unlock()
	if x := f.index.Load(); x != nil {
		return x, nil
	}
	x, err := f.run.ReadIndex(context.Background(), f.n, f, true)
	if err != nil {
		return nil, err
	}
	if err := x.Map(c.l.createUnnamed); err != nil && !c.unmapped.Swap(true) {
		c.l.o.Log.Warn("indexes of keyed state stay on the heap until they can be mapped", "cause", err)
	}
	c.indexBytes.Add(x.HeapBytes())
	f.index.Store(x)
	return x, nil
}

// mapAgain tries again to map the indexes that had to stay on the heap. It stops at the first
// failure.
func (c *Cold) mapAgain() {
	if !c.unmapped.Load() {
		return
	}
	for _, e := range c.entries {
		for _, f := range e.cold {
			x := f.index.Load()
			if x == nil {
				continue
			}
			before := x.HeapBytes()
			if x.Map(c.l.createUnnamed) != nil {
				return
			}
			c.indexBytes.Add(x.HeapBytes() - before)
		}
	}
	c.unmapped.Store(false)
}

// MappedBytes returns the size of the indexes and filters that all cold tiers of the process have
// mapped.
func MappedBytes() int64 { return run.MappedBytes() }

// keyReader has the buffers of a goroutine that reads single keys.
type keyReader struct {
	cursor   run.Cursor
	probe    run.Probe
	operands [][]byte
	values   []byte // the values that getAll has found
}

// Get implements table.Cold.
func (c *Cold) Get(dst, key []byte) (value []byte, ok bool, err error) {
	value, rest, ok, err := c.GetChunked(dst, key)
	if rest != nil {
		value, err = table.AppendChunks(value, rest)
	}
	return value, ok && err == nil, err
}

// GetChunked implements table.ChunkedCold.
func (c *Cold) GetChunked(dst, key []byte) (first []byte, rest table.Chunks, ok bool, err error) {
	c.Prefetch(key)
	if first, ok, err = c.get(&c.readers[0], dst, key); !ok || len(first) > len(dst) {
		return first, nil, ok, err
	}
	// The chunkReader needs cursors of its own, because the caller may read other keys between two
	// chunks.
	v := &chunkReader{}
	v.r.from, v.r.to = bytes.Clone(key), append(bytes.Clone(key), 0)
	v.r.merged.Chunked = func([]byte, int64) bool { return true }
	if err = c.seek(&v.r); err != nil {
		return dst, nil, false, err
	}
	chunk, err := v.Next()
	if first = append(dst, chunk...); err != nil || v.rest == 0 {
		return first, nil, err == nil, err
	}
	return first, v, true, nil
}

// chunkReader reads one long value. It implements table.Chunks.
type chunkReader struct {
	r    rangeReader
	rest int64
}

func (v *chunkReader) Len() int64 { return v.rest }

func (v *chunkReader) Next() ([]byte, error) {
	e, ok := v.r.merged.Next()
	if !ok {
		return nil, cmp.Or(v.r.merged.Err(), fmt.Errorf("the value of key %x ends early: %w", userdata.Of(v.r.from), statebackend.ErrCorrupt))
	}
	v.rest = e.Rest
	return e.Value, nil
}

// GetNewest implements table.ChunkedCold.
func (c *Cold) GetNewest(dst, key []byte) (first []byte, whole, ok bool, err error) {
	c.Prefetch(key)
	r := &c.readers[0]
	e, _, ok, err := c.newest(r, c.beginProbe(r, key), key)
	if !ok || e.Kind == run.KindDelete {
		return dst, false, false, err
	}
	return append(dst, e.Value...), e.Kind == run.KindSet && e.Rest == 0, true, nil
}

// beginProbe prepares r to test key against Bloom filters, and returns the files that may have the
// key, oldest run first.
func (c *Cold) beginProbe(r *keyReader, key []byte) []*coldFile {
	files := c.filesAt(key)
	r.probe.Reset(key)
	for _, f := range slices.Backward(files) {
		r.probe.Add(f.index.Load())
	}
	r.probe.Prefetch()
	return files
}

// newest returns the newest entry for key in the given files, which must be ordered from the oldest
// to the newest. If the value is long enough to be stored in chunks, the entry has only the first
// chunk. The second result lists the older files that were not searched, so that the caller can
// continue the search in them. beginProbe must have been called for key.
func (c *Cold) newest(r *keyReader, files []*coldFile, key []byte) (e run.Entry, older []*coldFile, ok bool, err error) {
	group := statebackend.GroupOf(key)
	for i, f := range slices.Backward(files) {
		if !f.covers(group, key) {
			continue
		}
		x, err := c.index(f)
		if err != nil {
			return e, nil, false, err
		}
		may, err := r.probe.MayBeIn(x)
		if err != nil {
			return e, nil, false, err
		}
		if !may {
			continue
		}
		if e, ok, err = r.cursor.Get(x, key); ok || err != nil {
			return e, files[:i], err == nil, err
		}
	}
	return e, nil, false, nil
}

// get appends the value of key to dst. It searches from the newest run to the oldest. For a list
// state, it joins the elements that several runs have appended, as run.Merge does. If the value is
// too long to read in one piece, ok is true but nothing is appended, and GetChunked then reads the
// value in chunks.
func (c *Cold) get(r *keyReader, dst, key []byte) (value []byte, ok bool, err error) {
	clear(r.operands)
	r.operands = r.operands[:0]
	for files, size := c.beginProbe(r, key), 0; len(files) > 0; {
		var e run.Entry
		if e, files, ok, err = c.newest(r, files, key); err != nil {
			return dst, false, err
		}
		if !ok || e.Kind == run.KindDelete {
			break
		}
		if size += len(e.Value); e.Rest > 0 || size > run.MaxWhole {
			return dst, true, nil
		}
		if e.Kind == run.KindSet && len(r.operands) == 0 {
			return append(dst, e.Value...), true, nil
		}
		if r.operands = append(r.operands, bytes.Clone(e.Value)); e.Kind == run.KindSet {
			break
		}
	}
	if len(r.operands) == 0 {
		return dst, false, nil
	}
	slices.Reverse(r.operands)
	dst, err = statebackend.JoinLists(dst, r.operands...)
	return dst, err == nil, err
}

const (
	// readers is the number of goroutines that GetMany uses to read keys in parallel. GetMany reads in
	// parallel only while reads are slow (see slowCalls). The number may exceed the number of CPUs,
	// because these goroutines mostly wait for the disk.
	readers = 4
	// minShare is the minimum number of keys for one goroutine. For fewer keys, starting the goroutine
	// costs more than it saves.
	minShare = 4
	// slowRead is the time per key above which a call of GetMany counts as slow. It lies between a
	// read from the operating system's cache, 2 to 5 µs, and a read from a fast disk.
	slowRead = 40 * time.Microsecond
	// slowCalls is the number of consecutive slow calls after which GetMany reads in parallel. One
	// slow call is not enough, because that call may have waited for a CPU and not for the disk.
	//
	// probeEvery lets GetMany notice that reads have become fast again. While GetMany reads in
	// parallel, one out of every probeEvery calls reads sequentially. If that call is fast, the
	// parallel reading ends. The timing of the parallel calls is not enough for this decision, because
	// on a busy host those calls may be slow only because they wait for a CPU.
	slowCalls  = 3
	probeEvery = 32
)

// found is the result for one key of GetMany.
type found struct {
	value []byte
	ok    bool
}

// GetMany implements table.Cold.
func (c *Cold) GetMany(keys [][]byte, f func(i int, value []byte, ok bool) error) error {
	c.found = slices.Grow(c.found[:0], len(keys))[:len(keys)]
	share, begin := len(keys), time.Now()
	if c.slow >= slowCalls && c.slow%probeEvery > 0 {
		share = max(minShare, (len(keys)+readers-1)/readers)
	}
	var err error
	if share >= len(keys) {
		err = c.getAll(&c.readers[0], keys, c.found)
	} else {
		err = c.getInParallel(keys, share)
	}
	if c.slow++; time.Since(begin) <= time.Duration(share)*slowRead {
		c.slow = 0
	}
	for i := 0; i < len(keys) && err == nil; i++ {
		err = f(i, c.found[i].value, c.found[i].ok)
	}
	return err
}

// getInParallel reads the values of keys into c.found. The parameter share is the number of keys
// that each goroutine reads.
func (c *Cold) getInParallel(keys [][]byte, share int) error {
	var errs [readers]error
	var wg sync.WaitGroup
	for i := 0; i*share < len(keys); i++ {
		from, to := i*share, min((i+1)*share, len(keys))
		wg.Go(func() { errs[i] = c.getAll(&c.readers[i], keys[from:to], c.found[from:to]) })
	}
	wg.Wait()
	return errors.Join(errs[:]...)
}

func (c *Cold) getAll(r *keyReader, keys [][]byte, to []found) (err error) {
	r.values = r.values[:0]
	for i, key := range keys {
		from := len(r.values)
		if r.values, to[i].ok, err = c.get(r, r.values, key); err != nil {
			return err
		}
		to[i].value = r.values[from:]
	}
	return nil
}

// NextTimerIndex implements table.RestoredCold. Each call returns the timer index of a file whose
// index has not been returned yet. A merge may replace runs between two calls, but no timer is
// missed because of that. The merged run has the timers of the replaced runs, and later calls
// return the indexes of its files too.
func (c *Cold) NextTimerIndex() (x table.TimerIndex, groups stream.KeyGroupRange, ok bool, err error) {
	for _, e := range c.entries {
		if i := slices.IndexFunc(e.cold, func(f *coldFile) bool { return !f.timersKnown }); i >= 0 {
			f := e.cold[i]
			if preloaded := f.timers.Swap(nil); preloaded != nil {
				x = *preloaded
			} else {
				x, err = f.run.ReadTimerIndex(context.Background(), f.n, f)
			}
			f.timersKnown = err == nil
			return x, f.groups, err == nil, err
		}
	}
	return nil, groups, false, nil
}

// close closes the files. They stay in the list's folder.
func (c *Cold) close() error { return closeCold(c.entries) }

func closeCold(entries []*entry) error {
	var errs []error
	for _, e := range entries {
		for _, f := range e.cold {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}
