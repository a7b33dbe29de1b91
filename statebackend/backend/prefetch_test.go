package backend_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// roundTrip is the virtual time that a read of a bucket takes.
const roundTrip = 50 * time.Millisecond

// bucket is a store whose reads take a roundTrip. It counts them, and how many overlap.
type bucket struct {
	objstore.Store

	mu                 sync.Mutex
	slow               bool
	failures           int // number of the next reads that fail
	reads, flying, top int
}

func (s *bucket) Open(ctx context.Context, name string) (objstore.Reader, error) {
	r, err := s.Store.Open(ctx, name)
	return bucketReader{r, s}, err
}

type bucketReader struct {
	objstore.Reader
	s *bucket
}

func (r bucketReader) ReadAt(p []byte, off int64) (int, error) {
	s := r.s
	s.mu.Lock()
	s.reads, s.flying, s.failures = s.reads+1, s.flying+1, s.failures-1
	s.top = max(s.top, s.flying)
	slow, fails := s.slow, s.failures >= 0
	s.mu.Unlock()
	if slow {
		<-time.After(roundTrip)
	}
	s.mu.Lock()
	s.flying--
	s.mu.Unlock()
	if fails {
		return 0, fmt.Errorf("the connection is lost")
	}
	return r.Reader.ReadAt(p, off)
}

// measure returns the round trips and the requests of f, and how many were in flight at most.
func (s *bucket) measure(f func()) (trips, reads, overlap int) {
	s.mu.Lock()
	s.slow, s.reads, s.top = true, 0, 0
	s.mu.Unlock()
	begin := time.Now()
	f()
	trips = int(time.Since(begin) / roundTrip)
	synctest.Wait()
	s.mu.Lock()
	s.slow = false
	s.mu.Unlock()
	<-time.After(roundTrip) // for the requests that no read has needed
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return trips, s.reads, s.top
}

// remoteJob is a subtask with each kind of state.
type remoteJob struct {
	*backend.Backend
	t      *testing.T
	wake   chan struct{}
	value  *table.Value[string]
	pairs  *table.Map[int64, int64]
	panes  *table.Panes[int64]
	timers table.Timers
}

const (
	remoteKeys = 4000
	remoteRuns = 4
	// farTimer is the time from which each key has a timer that no test waits for.
	farTimer = 1 << 40
)

func textOf(k uint64) string { return fmt.Sprint(k, strings.Repeat("x", 500)) }

func newRemoteJob(t *testing.T, store objstore.Store, attempt string, budget int64) *remoteJob {
	j := &remoteJob{t: t, wake: make(chan struct{}, 1)}
	j.Backend = must(backend.New(backend.Options{
		Table: table.Options{Range: stream.AllKeyGroups, KeyWidth: 8, Budget: budget, Fail: func(err error) { t.Error(err) }},
		Runs: backend.ListOptions{Dir: t.TempDir(), Store: store, Attempt: attempt, Operator: "op", Wake: func() {
			select {
			case j.wake <- struct{}{}:
			default:
			}
		}},
		Cold: true, LoadLimit: 1,
	}))
	t.Cleanup(func() { _ = j.Close() })
	key, number, text := must(codec.ForKey[int64]()), must(codec.For[int64]()), must(codec.For[string]())
	mapOf := func(id statebackend.StateID, name string) statebackend.Descriptor {
		return statebackend.Descriptor{ID: id, Name: name, Kind: metapb.StateKind_STATE_KIND_MAP, ValueSchema: number.Schema(), NamespaceSchema: key.Schema()}
	}
	s := j.Store()
	j.value = must(table.NewValue(s, statebackend.Descriptor{ID: 1, Name: "value", Kind: metapb.StateKind_STATE_KIND_VALUE, ValueSchema: text.Schema()}, text))
	j.pairs = must(table.NewMap(s, mapOf(2, "pairs"), key, number))
	j.panes = must(table.NewPanes(s, mapOf(3, "panes"), number))
	j.timers = must(table.NewTimers(s, statebackend.Descriptor{ID: 4, Name: "timers", Kind: metapb.StateKind_STATE_KIND_TIMER}))
	return j
}

// lostHost returns a subtask whose remoteRuns runs stay in a bucket until resume is called. Each key is in one of
// them, with a timer at due(key) unless that is 0. The runs have filters if the state was spilled.
func lostHost(t *testing.T, spilled bool, budget int64, due func(k uint64) int64) (j *remoteJob, store *bucket, resume func()) {
	store = &bucket{Store: objstore.NewMemory("test")}
	old := newRemoteJob(t, store, "e1.n1", 0)
	if spilled {
		old.Store().MarkSpilled()
	}
	var res statebackend.Result
	for n := range uint64(remoteRuns) {
		for k := n; k < remoteKeys; k += remoteRuns {
			at(old.Backend, k)
			old.value.Set(textOf(k))
			old.pairs.Set(1, int64(k))
			old.pairs.Set(2, int64(k))
			old.panes.Set(7, int64(k))
			if old.timers.Register(farTimer + int64(k)); due != nil && due(k) != 0 {
				old.timers.Register(due(k))
			}
		}
		res = snapshot(t, old.Backend, stream.CheckpointID(n+1))
	}
	if len(res.Runs) != remoteRuns || res.Runs[0].Plain == spilled {
		t.Fatalf("%d runs; the first is plain: %v", len(res.Runs), res.Runs[0].Plain)
	}
	j = newRemoteJob(t, store, "e2.n1", budget)
	resume = sync.OnceFunc(backend.PauseBackgroundReads(j.Cache()))
	t.Cleanup(resume)
	if err := j.Restore(t.Context(), []statebackend.Restored{{Range: stream.AllKeyGroups, Runs: res.Runs, Schemas: res.Schemas}}); err != nil {
		t.Fatal(err)
	}
	return j, store, resume
}

// check reads all states of the current key, which is k.
func (j *remoteJob) check(k uint64) {
	j.t.Helper()
	text, _ := j.value.Get()
	second, _ := j.pairs.Get(2)
	pane, _ := j.panes.Get(7)
	if n := j.pairs.Len(); text != textOf(k) || second != int64(k) || pane != int64(k) || n != 2 {
		j.t.Fatalf("key %d has %.10q, %d and %d, and a map of %d", k, text, second, pane, n)
	}
}

// announce announces n keys and returns them.
func (j *remoteJob) announce(n int) (keys []uint64) {
	for _, k := range rand.New(rand.NewPCG(1, 1)).Perm(remoteKeys)[:n] {
		keys = append(keys, uint64(k))
		j.Store().Ahead(codec.HashWord(uint64(k), 8), uint64(k), nil)
	}
	j.Store().FetchAhead()
	return keys
}

// await runs the backend as a subtask does, until the timers up to at are loaded.
func (j *remoteJob) await(at int64) {
	for j.Store().AwaitTimers(j.timers, at) < at {
		before := time.Now()
		busy := j.Advance(4096)
		if time.Since(before) > 0 {
			j.t.Fatal("Advance has waited for the store")
		}
		if !busy {
			<-j.wake
		}
	}
}

func inBothFormats(t *testing.T, f func(t *testing.T, spilled bool)) {
	for _, spilled := range []bool{false, true} {
		t.Run(fmt.Sprint("spilled=", spilled), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { f(t, spilled) })
		})
	}
}

// TestAnnouncedReadsOverlap: announcing keys waits for nothing. Their values, maps and panes then take as many round
// trips as the limit of requests in flight needs, whether or not the runs have filters.
func TestAnnouncedReadsOverlap(t *testing.T) {
	inBothFormats(t, func(t *testing.T, spilled bool) {
		j, store, _ := lostHost(t, spilled, 0, nil)
		trips, reads, overlap := store.measure(func() {
			begin := time.Now()
			keys := j.announce(100)
			if time.Since(begin) > 0 {
				t.Error("announcing has waited for the store")
			}
			synctest.Wait()
			for _, k := range keys {
				at(j.Backend, k)
				j.check(k)
			}
		})
		if trips > reads/backend.MaxPrefetches+2 || reads > 100*remoteRuns*3/2 || overlap < backend.MaxPrefetches || overlap > backend.MaxPrefetches+remoteRuns {
			t.Errorf("100 keys took %d round trips and %d requests, up to %d at a time", trips, reads, overlap)
		}
	})
}

// TestRunsAreReadTogether: a read that was not announced takes one round trip, and not one for each run.
func TestRunsAreReadTogether(t *testing.T) {
	inBothFormats(t, func(t *testing.T, spilled bool) {
		j, store, _ := lostHost(t, spilled, 0, nil)
		for k := uint64(0); k < 100*remoteRuns; k += remoteRuns { // of the oldest run
			at(j.Backend, k)
			for name, read := range map[string]func(){"value": func() { j.value.Get() }, "map": func() { j.pairs.Len() }} {
				j.DropPrefetched()
				if trips, _, _ := store.measure(read); trips > 1 {
					t.Fatalf("the %s of key %d took %d round trips", name, k, trips)
				}
			}
		}
	})
}

// TestFailedPrefetchIsRepeated: a request that fails in the background fails no read.
func TestFailedPrefetchIsRepeated(t *testing.T) {
	inBothFormats(t, func(t *testing.T, spilled bool) {
		j, store, _ := lostHost(t, spilled, 0, nil)
		store.failures = math.MaxInt
		keys := j.announce(10)
		synctest.Wait()
		store.failures = 0
		for _, k := range keys {
			at(j.Backend, k)
			j.check(k)
		}
	})
}

// TestUnusedPrefetchesEnd: records that read nothing in the store soon request nothing, and a read begins that again.
// The blocks are freed when the files have arrived.
func TestUnusedPrefetchesEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, store, resume := lostHost(t, true, 0, nil)
		for k := uint64(remoteKeys); k < remoteKeys+5000; k++ {
			j.Store().Ahead(codec.HashWord(k, 8), k, nil)
			at(j.Backend, k)
			j.panes.Get(8) // the filters answer
			if k%10 == 0 {
				synctest.Wait()
			}
		}
		at(j.Backend, 0)
		j.check(0)
		j.DropPrefetched()
		if _, reads, _ := store.measure(func() { j.announce(10) }); reads == 0 {
			t.Error("nothing was requested after a read")
		}
		for range 5000 {
			j.Store().Ahead(codec.HashWord(1, 8), 1, nil)
			at(j.Backend, remoteKeys+6000)
			j.panes.Get(8)
		}
		j.DropPrefetched()
		if _, reads, _ := store.measure(func() { j.announce(10) }); reads > 0 {
			t.Errorf("%d requests for records that read nothing", reads)
		}
		at(j.Backend, 2)
		j.check(2)
		resume()
		if settle(j.Backend); j.PrefetchedBytes() > 0 {
			t.Errorf("%d bytes are kept after the download", j.PrefetchedBytes())
		}
	})
}

// fire fires the timers up to now, whose callbacks read all states. It returns their number.
func (j *remoteJob) fire(now int64, due func(k uint64) int64) (n int) {
	last := int64(math.MinInt64)
	for d, ok := j.timers.Due(now); ok; d, ok = j.timers.Due(now) {
		if d.At != due(d.Word) || d.At < last {
			j.t.Fatalf("timer %d of key %d fired after one at %d", d.At, d.Word, last)
		}
		j.check(d.Word)
		last, n = d.At, n+1
	}
	return n
}

// TestDueTimersNeedNoDownload: the timers that are due are found with a few requests each, which overlap. No others are
// loaded, and Advance never waits.
func TestDueTimersNeedNoDownload(t *testing.T) {
	due := func(k uint64) int64 {
		if k%101 > 0 {
			return 0
		}
		return 1000 * int64(k+1)
	}
	inBothFormats(t, func(t *testing.T, spilled bool) {
		j, store, resume := lostHost(t, spilled, 0, due)
		const now, want = 1000 * remoteKeys / 2, 20
		trips, reads, _ := store.measure(func() { j.await(now) })
		if trips > 1 || reads > (want+1)*remoteRuns*3/2 || j.timers.Len() > 3*want {
			t.Errorf("%d round trips and %d requests have loaded %d timers, of which %d are due", trips, reads, j.timers.Len(), want)
		}
		if n := j.fire(now, due); n != want {
			t.Errorf("%d timers fired, want %d", n, want)
		}
		if n := j.fire(farTimer-1, due); n > 0 {
			t.Errorf("%d timers fired before they were loaded", n)
		}
		resume()
		if settle(j.Backend); !j.Store().TimersLoaded() || j.fire(farTimer-1, due) != want || j.timers.Len() != remoteKeys {
			t.Errorf("%d timers are left after the download", j.timers.Len())
		}
	})
}

// TestDueTimersNeedNoScan: with all files on the local disk, the first timer fires before the others are loaded.
func TestDueTimersNeedNoScan(t *testing.T) {
	due := func(k uint64) int64 { return 1000 * int64(k+1) }
	inBothFormats(t, func(t *testing.T, spilled bool) {
		j, _, resume := lostHost(t, spilled, 0, due)
		resume()
		if err := j.WaitCopied(); err != nil {
			t.Fatal(err)
		}
		j.await(due(0))
		if loaded := j.timers.Len(); j.fire(due(0), due) != 1 || loaded > remoteKeys/10 {
			t.Errorf("%d timers were loaded for the first", loaded)
		}
	})
}

// TestReadsOfTimersOverlap: the callbacks of a window's timers do not read their keys one after the other, whether the
// timers are in memory or in temporary files.
func TestReadsOfTimersOverlap(t *testing.T) {
	for _, budget := range []int64{0, 32 << 10} {
		synctest.Test(t, func(t *testing.T) {
			due := func(uint64) int64 { return 1000 }
			j, store, _ := lostHost(t, true, budget, due)
			if j.await(1000); budget > 0 == (j.Store().ColdTraffic().Evictions == 0) {
				t.Fatalf("%d timers were evicted with a budget of %d", j.Store().ColdTraffic().Evictions, budget)
			}
			j.DropPrefetched()
			n := 0
			if trips, reads, _ := store.measure(func() { n = j.fire(1000, due) }); n != remoteKeys || trips > reads/8 {
				t.Errorf("budget %d: %d timers took %d round trips for %d requests", budget, n, trips, reads)
			}
		})
	}
}

// TestTimersWithoutIndex: files of earlier releases have no timer index. Their timers wait for the download, and cost no
// requests meanwhile.
func TestTimersWithoutIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &bucket{Store: objstore.NewMemory("test")}
		old := newRemoteJob(t, store, "e1.n1", 0)
		old.WriteNoTimerIndex()
		for k := range uint64(remoteKeys) {
			at(old.Backend, k)
			old.timers.Register(int64(k))
		}
		res := snapshot(t, old.Backend, 1)
		j := newRemoteJob(t, store, "e2.n1", 0)
		resume := backend.PauseBackgroundReads(j.Cache())
		if err := j.Restore(t.Context(), []statebackend.Restored{{Range: stream.AllKeyGroups, Runs: res.Runs, Schemas: res.Schemas}}); err != nil {
			t.Fatal(err)
		}
		_, reads, _ := store.measure(func() {
			for j.Store().AwaitTimers(j.timers, 10); j.Advance(4096); {
			}
		})
		if _, ok := j.timers.Next(); reads > 0 || ok || j.Store().AwaitTimers(j.timers, 10) >= 0 {
			t.Errorf("%d requests; timers are loaded up to %d, and Next reports %v", reads, j.Store().AwaitTimers(j.timers, 10), ok)
		}
		resume()
		j.await(10)
		for k := range int64(11) {
			if d, ok := j.timers.Due(10); !ok || d.At != k {
				t.Fatalf("timer %d, %v; want %d", d.At, ok, k)
			}
		}
	})
}
