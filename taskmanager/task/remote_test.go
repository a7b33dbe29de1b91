package task

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// roundTrip is the virtual time that a read of a slowBucket takes.
const roundTrip = 50 * time.Millisecond

// slowBucket is a store in which reads of blocks take a roundTrip while slow is set. Downloads fail, and are tried again.
type slowBucket struct {
	objstore.Store
	slow atomic.Bool
}

func (s *slowBucket) Open(ctx context.Context, name string) (objstore.Reader, error) {
	r, err := s.Store.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	return slowObject{r, s}, nil
}

type slowObject struct {
	objstore.Reader
	s *slowBucket
}

func (r slowObject) ReadAt(p []byte, off int64) (int, error) {
	switch {
	case off+int64(len(p)) == r.Size(): // the tail
	case len(p) > 64<<10:
		return 0, objstore.Unread(context.DeadlineExceeded)
	case r.s.slow.Load():
		<-time.After(roundTrip)
	}
	return r.Reader.ReadAt(p, off)
}

// onBucket gives the rig's subtasks cold tiers whose restored files never arrive.
func onBucket(r *rig) *slowBucket {
	store := &slowBucket{Store: r.store}
	r.make = func(c BackendConfig) (Backend, error) {
		return backend.New(backend.Options{Table: c.Table, Cold: true, LoadLimit: 1, Runs: backend.ListOptions{
			Dir: r.t.TempDir(), Store: store, Attempt: c.Attempt.String(), Operator: c.UID, Wake: c.Wake,
		}})
	}
	return store
}

// warming is a keyed receiver that reads a value for each record, and announces keys as the operators of package weir do.
type warming struct {
	oneByOne
	cur *operator.KeyCursor[int]
}

func (w *warming) Warm(hashes []uint64, _ []int64, values []int) {
	if w.cur.Warm(hashes) {
		for i, v := range values {
			w.cur.Ahead(hashes[i], v)
		}
		w.cur.FetchAhead()
	}
}

// A subtask whose state is in a bucket keeps up with records that arrive one by one, ten in each round trip, from the
// first second on.
func TestRemoteReadsOverlapAcrossBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, sources, records = 10_000, 2, 200
		r, f, info := newRig(t), &feed{}, operator.KeyInfoOf(intKey)
		store := onBucket(r)
		var found atomic.Int64
		src := r.source("src", sources, f)
		op := r.add("read", transformKind, 1, func(l *Linker) error {
			s := l.Setup(info)
			value, w := s.Value[[]byte]("value"), &warming{}
			w.cur, w.rt = operator.NewKeyCursor(s, intKey, false), l.Runtime()
			w.receive = func(hash uint64, v int) {
				w.cur.Set(hash, v)
				if _, ok := value.Get(); ok {
					found.Add(1)
				} else {
					value.Set(slices.Repeat(intKey.Append(nil, int(hash)), 50))
				}
			}
			InSome(l, w)
			return nil
		})
		s := operator.PlanSetup("read", info)
		s.Value[[]byte]("value")
		r.declare(op, s)
		r.from(op, src, hash, keyedEdge(t, func(v int) int { return v }))
		r.deploy(0, nil)
		for k := range keys {
			f.put(0, k)
		}
		<-time.After(time.Second)
		r.inject(1, stream.CheckpointBarrier)
		from := r.restoredFrom(1)
		r.stop()
		r.deploy(1, from)
		store.slow.Store(true)
		for k := range records {
			f.put(k%sources, k)
			<-time.After(roundTrip / 10)
		}
		<-time.After(3 * roundTrip)
		if n := found.Load(); n != records {
			t.Errorf("%d of %d records have found their state", n, records)
		}
		store.slow.Store(false)
		<-time.After(roundTrip)
		r.stop()
	})
}

// Restored timers fire, and the watermark passes, while the files are in the bucket.
func TestTimersFireBeforeDownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n, first, step = 20_000, 1_000_000, 1000
		f := &feed{}
		r, a, _ := alarmRig(t, f, 2)
		store := onBucket(r)
		r.deploy(0, nil)
		var times []int
		for i := range n {
			times = append(times, first+i*step)
		}
		f.put(0, times...)
		f.put(1, 10) // holds the watermark back
		<-time.After(time.Second)
		r.inject(1, stream.CheckpointBarrier)
		from := r.restoredFrom(1)
		r.stop()
		var fired []int
		a.fire = func(at int) { fired = append(fired, at) }
		r.deploy(1, from)
		store.slow.Store(true)
		f.put(1, times[99])
		<-time.After(time.Second)
		synctest.Wait()
		equal(t, "timers", fired, times[:100]...)
		if s := r.task("alarm", 0).backend.Store(); a.sent.Load() != int64(times[99]) || !s.Remote() || s.TimersLoaded() {
			t.Errorf("watermark %d has passed; the store is remote: %v, and has all timers: %v", a.sent.Load(), s.Remote(), s.TimersLoaded())
		}
		r.stop()
	})
}

// A processing-time timer that is in the bucket fires at its time, although no record wakes the subtask.
func TestProcessingTimersFireBeforeDownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 20_000
		f := &feed{}
		r, _ := countRig(t, func(r *rig) int { return r.source("src", 1, f) }, 1, keys, time.Minute)
		onBucket(r)
		r.deploy(0, nil)
		f.put(0, 0)
		<-time.After(30 * time.Second)
		for k := range keys - 1 {
			f.put(0, k+1)
		}
		synctest.Wait()
		r.inject(1, stream.CheckpointBarrier)
		from := r.restoredFrom(1)
		r.stop()
		r.deploy(1, from)
		<-time.After(30 * time.Second)
		synctest.Wait()
		r.inject(2, stream.CheckpointBarrier)
		equal(t, "fired", listOf(t, r.ackOf("count", 2), "sink"), 1)
		if !r.task("count", 0).backend.Store().Remote() {
			t.Error("the files have arrived")
		}
		r.stop()
	})
}
