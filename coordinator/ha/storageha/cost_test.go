package storageha

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// bucket is a versioned bucket without a lifecycle rule, which counts its requests.
type bucket struct {
	objects *objstore.Memory

	mu      sync.Mutex
	markers []string // names of deleted objects
	bill    bill
	slow    bool // a listing takes 1 ms for each delete marker
}

// bill counts requests. Skipped is the highest number of delete markers that one listing has met.
type bill struct{ Writes, Listings, Reads, Skipped int }

const inBucket = "s3://bucket/weir"

// newBucket returns the bucket that serves all s3:// locations from now on.
func newBucket() *bucket {
	b := &bucket{objects: objstore.NewMemory("bucket")}
	objstore.Register("s3", func(at string) (objstore.Store, error) {
		return part{b, strings.TrimPrefix(at, "s3://") + "/"}, nil
	})
	// The local copies of restore guards are in memory, because syncing thousands of files is slow.
	objstore.Register("hdfs", func(at string) (objstore.Store, error) { return objstore.NewMemory(at), nil })
	return b
}

func (b *bucket) locked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// during returns the requests that are made while f runs.
func (b *bucket) during(f func()) (made bill) {
	b.locked(func() { b.bill = bill{} })
	f()
	b.locked(func() { made = b.bill })
	return made
}

// part is the store for the objects of a bucket that have a prefix.
type part struct {
	*bucket
	prefix string
}

func (p part) URL() string { return "s3://" + p.prefix }

func (p part) Create(ctx context.Context, name string) (objstore.Writer, error) {
	p.locked(func() { p.bill.Writes++ })
	return p.objects.Create(ctx, p.prefix+name)
}

func (p part) Open(ctx context.Context, name string) (objstore.Reader, error) {
	p.locked(func() { p.bill.Reads++ })
	return p.objects.Open(ctx, p.prefix+name)
}

func (p part) Delete(ctx context.Context, names ...string) (err error) {
	for _, name := range names {
		p.locked(func() { p.markers = append(p.markers, p.prefix+name) })
		err = errors.Join(err, p.objects.Delete(ctx, p.prefix+name))
	}
	return err
}

func (p part) List(ctx context.Context, prefix string) iter.Seq2[objstore.Info, error] {
	return func(yield func(objstore.Info, error) bool) {
		prefix, skipped, slow := p.prefix+prefix, 0, false
		p.locked(func() {
			for _, name := range p.markers {
				if strings.HasPrefix(name, prefix) {
					skipped++
				}
			}
			p.bill.Listings, p.bill.Skipped, slow = p.bill.Listings+1, max(p.bill.Skipped, skipped), p.slow
		})
		if slow {
			select {
			case <-time.After(time.Duration(skipped) * time.Millisecond):
			case <-ctx.Done():
			}
		}
		for info, err := range p.objects.List(ctx, prefix) {
			if info.Name = strings.TrimPrefix(info.Name, p.prefix); !yield(info, err) {
				return
			}
		}
	}
}

// manager makes the periodic calls of a JobManager with default settings.
type manager struct {
	*Store
	guard *ha.RestoreGuard
	leads chan *leadership // gets the leadership once it is won
	stop  func()
}

// stagger lets some time pass before a periodic activity begins. Timers that fire at the same time
// run in a random order, which would change the number of requests.
func stagger() { <-time.After(time.Millisecond) }

func startManager(t *testing.T, name string) *manager {
	stagger()
	s, err := Open(Options{StorageDir: inBucket, ClusterID: "weir"})
	check(t, err, s.Probe(t.Context()))
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	guard := ha.OpenGuardInStorage(inBucket, "weir", "hdfs://local/"+name)
	m := &manager{s, guard, make(chan *leadership, 1), func() { cancel(); all.Wait() }}
	t.Cleanup(m.stop)
	every := func(ctx context.Context, d time.Duration, f func() error) {
		for {
			if err := f(); err != nil && ctx.Err() == nil {
				t.Errorf("%s: %v", name, err)
			}
			select {
			case <-time.After(d):
			case <-ctx.Done():
				return
			}
		}
	}
	all.Go(func() { every(ctx, 5*time.Second, func() error { _, err := s.Candidates(ctx); return err }) })
	stagger()
	standing, elected := context.WithCancel(ctx)
	all.Go(func() { every(standing, 10*time.Second, m.guard.UpdateLocalCopy) })
	stagger()
	all.Go(func() {
		l, err := s.Campaign(ctx, &metapb.LeaderRecord{Process: name})
		if elected(); err != nil {
			return
		}
		defer l.(*leadership).stop()
		m.leads <- l.(*leadership)
		stagger()
		every(ctx, 10*time.Second, func() error {
			changed, err := s.Changed(ctx)
			return errors.Join(err, m.guard.Write("abc", uint64(l.Epoch()), changed, s.Revision()))
		})
	})
	stagger() // for the leader's restore guard
	stagger()
	return m
}

// commitEvery commits a transaction at each interval, as a job's checkpoints do, for the time d.
func commitEvery(t *testing.T, l *leadership, interval, d time.Duration) {
	for i := range d / interval {
		<-time.After(interval)
		check(t, put(l.store, l, fmt.Sprint(int(i))))
	}
}

// TestRequestsPerHour bounds the requests that the HA store and the restore guard of two
// JobManagers make. docs/stores/cost.md has the measured figures.
func TestRequestsPerHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket()
		l := <-startManager(t, "a").leads
		startManager(t, "b")
		<-time.After(10 * time.Minute)
		for _, c := range []struct {
			interval time.Duration // of checkpoints
			most     bill
		}{
			{time.Hour, bill{Writes: 1250, Listings: 140, Reads: 7000}},
			{10 * time.Second, bill{Writes: 1900, Listings: 160, Reads: 7500}},
			{time.Second, bill{Writes: 4050, Listings: 260, Reads: 10_000}},
		} {
			got := b.during(func() { commitEvery(t, l, c.interval, time.Hour) })
			t.Logf("a transaction every %v: %+v", c.interval, got)
			if got.Writes > c.most.Writes || got.Listings > c.most.Listings || got.Reads > c.most.Reads {
				t.Errorf("that is more than %+v", c.most)
			}
		}
	})
}

// TestDeleteMarkers checks that no listing meets more than the delete markers of one block, however
// many there are: neither while the cluster runs, nor when a JobManager starts or takes over, nor
// when a TaskManager looks for the leader.
func TestDeleteMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const most = 1000 + 1000/snapshotEach
		b := newBucket()
		first := startManager(t, "a")
		l := <-first.leads
		second := startManager(t, "b")
		bounded := func(what string, f func()) bill {
			got := b.during(f)
			if t.Logf("%s: %+v", what, got); got.Skipped > most {
				t.Errorf("%s: a listing has met %d of %d delete markers", what, got.Skipped, len(b.markers))
			}
			return got
		}
		run := func() { commitEvery(t, l, 10*time.Second, time.Hour) }
		for hour := range 3 { // enough for four blocks of the log, and two of the restore guard
			if got := bounded(fmt.Sprint("hour ", hour), run); got.Listings > 160 || got.Reads > 7500 {
				t.Errorf("hour %d takes too many requests", hour)
			}
		}
		bounded("a start", func() {
			if m, err := startManager(t, "c").guard.Read(); err != nil || m == nil || m.Changed < 3600 {
				t.Errorf("the restore guard is %+v, %v", m, err)
			}
		})
		bounded("a search", func() {
			if all, err := Find(t.Context(), inBucket, ""); err != nil || len(all) != 3 || all[0].Process != "a" {
				t.Errorf("found %v, %v", all, err)
			}
		})
		bounded("a takeover", func() {
			first.stop()
			began := time.Now()
			<-time.After(second.o.Silence + second.o.Beat)
			all, err := Find(t.Context(), inBucket, "weir")
			if err != nil || all[0].Process == "a" {
				t.Errorf("%v after the leader's end, found %v, %v", time.Since(began), all, err)
			}
			if v, err := second.Get(t.Context(), "k"); err != nil || string(v) != "359" {
				t.Errorf("the value is %q, %v", v, err)
			}
		})
	})
}

// TestOtherClusterGivesUp checks that the one listing that has to skip all delete markers of the
// restore guard holds up the leader only briefly, and never reports that there is no other cluster.
func TestOtherClusterGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket()
		b.slow = true
		guard := ha.OpenGuard(inBucket, "weir")
		check(t, guard.Write("abc", 1, 1, 1))
		if other, err := guard.OtherCluster(t.Context()); other != "" || err != nil {
			t.Errorf("without delete markers: %q, %v", other, err)
		}
		for i := range 100_000 {
			b.markers = append(b.markers, fmt.Sprint("bucket/weir/mark-weir/", i))
		}
		for _, want := range []time.Duration{5 * time.Second, 0} {
			began := time.Now()
			if _, err := guard.OtherCluster(t.Context()); !errors.Is(err, ha.ErrSlowListing) || time.Since(began) != want {
				t.Errorf("%v after %v, want %v", err, time.Since(began), want)
			}
		}
	})
}

// TestFindInBucket checks that Find counts clusters that are not registered, and no deleted ones.
func TestFindInBucket(t *testing.T) {
	b := newBucket()
	for _, id := range []string{"released", "current"} {
		s, err := Open(Options{StorageDir: inBucket, ClusterID: id})
		if check(t, err); id == "current" {
			check(t, s.Probe(t.Context()))
		}
		defer campaign(t, s, id).stop()
	}
	if all, err := Find(t.Context(), inBucket, ""); err == nil || !strings.Contains(err.Error(), "2 clusters") {
		t.Errorf("found %v, %v", all, err)
	}
	check(t, b.objects.Delete(t.Context(), "bucket/weir/ha/released/"+entryName(1)))
	if all, err := Find(t.Context(), inBucket, ""); err != nil || all[0].Process != "current" {
		t.Errorf("found %v, %v", all, err)
	}
}
