package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/blob"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/stream"
)

const (
	canonical = metapb.SnapshotType_SNAPSHOT_TYPE_CANONICAL
	native    = metapb.SnapshotType_SNAPSHOT_TYPE_NATIVE
	latency   = 50 * time.Millisecond
)

// checkpoint is a snapshot in a bucket with latency, and the oracle for its copies.
type checkpoint struct {
	objstore.Store // only Open is called

	t       *testing.T
	random  *rand.ChaCha8
	meta    *metapb.CheckpointMetadata
	objects map[string][]byte
	want    map[string]uint32 // the checksum of each key's value
	budget  *Budget

	mu                    sync.Mutex
	requests, bytes       int // so far
	pending, pendingBytes int
	peak, peakBytes       int // of the pending requests
	failAt                int // number of a request that fails
}

var errRequest = errors.New("the request has failed")

func newCheckpoint(t *testing.T, seed byte, parallelism int) *checkpoint {
	var targets sync.Map
	objstore.Register("s3", func(at string) (objstore.Store, error) {
		s, _ := targets.LoadOrStore(at, objstore.NewMemory(at))
		return s.(objstore.Store), nil
	})
	t.Cleanup(func() { objstore.Register("s3", nil) })
	w := ok(Create(t.Context(), "s3://bucket/empty", "job"))
	w.Planned(&metapb.Operator{Uid: "op", States: []*metapb.State{{Name: "v", Kind: metapb.StateKind_STATE_KIND_VALUE}}}, parallelism)
	ok(w.Finish())
	return &checkpoint{
		t: t, random: rand.NewChaCha8([32]byte{seed}), meta: w.meta, budget: NewBudget(),
		objects: map[string][]byte{}, want: map[string]uint32{},
	}
}

// addRun adds a run that all subtasks share, as after a rescale. It has an entry in every step-th key
// group, and some of them are tombstones.
func (c *checkpoint) addRun(o run.Options, step, valueSize int, packed bool) {
	o.ID, o.Dir, o.Unsynced = fmt.Sprint("r", c.random.Uint64()), c.t.TempDir(), true
	w := ok(run.NewWriter(o))
	value := statebackend.AppendEnvelope(nil, statebackend.Envelope{Kind: uint8(metapb.StateKind_STATE_KIND_VALUE)})
	value = append(value, make([]byte, valueSize)...)
	for g := 0; g < stream.KeyGroups; g += step {
		key := statebackend.AppendKey(nil, statebackend.Key{Group: stream.KeyGroup(g), State: 1, User: binary.AppendUvarint(nil, c.random.Uint64()%2)})
		if c.random.Uint64()%16 == 0 {
			delete(c.want, string(key))
			ok(0, w.Delete(key))
			continue
		}
		c.random.Read(value[len(value)-valueSize:])
		c.want[string(key)] = crc32.ChecksumIEEE(value)
		ok(0, w.Set(key, value))
	}
	r := ok(w.Finish())
	for i := range r.Files {
		f := &r.Files[i]
		data := ok(os.ReadFile(filepath.Join(o.Dir, f.Name)))
		if packed {
			f.Name, f.Offset, f.PackSize = o.ID, int64(len(c.objects[o.ID])), r.Bytes
		}
		c.objects[f.Name] = append(c.objects[f.Name], data...)
	}
	for _, sub := range c.meta.Operators[0].Subtasks {
		if clipped, visible := r.Clip(GroupsOf(sub)); visible {
			sub.Runs = append(sub.Runs, clipped.Proto())
		}
	}
}

// Open returns the reader that real buckets have.
func (c *checkpoint) Open(ctx context.Context, name string) (objstore.Reader, error) {
	data := c.objects[name]
	if data == nil {
		return nil, objstore.ErrNotFound
	}
	tail := data[max(0, len(data)-blob.TailSize):]
	if err := c.request(ctx, len(tail)); err != nil {
		return nil, err
	}
	return blob.NewReader(ctx, name, blob.Object{Size: int64(len(data)), Tail: tail, Read: func(ctx context.Context, p []byte, off int64) error {
		err := c.request(ctx, len(p))
		if err == nil {
			copy(p, data[off:])
		}
		return err
	}}), nil
}

func (c *checkpoint) request(ctx context.Context, size int) (err error) {
	c.mu.Lock()
	c.requests++
	c.bytes += size
	c.pending++
	c.pendingBytes += size
	c.peak, c.peakBytes = max(c.peak, c.pending), max(c.peakBytes, c.pendingBytes)
	if c.requests == c.failAt {
		err = errRequest
	}
	c.mu.Unlock()
	select {
	case <-time.After(latency):
	case <-ctx.Done():
		err = ctx.Err()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending--
	c.pendingBytes -= size
	return err
}

func (c *checkpoint) snapshot() *Snapshot {
	const folder = "s3://bucket/checkpoint"
	return &Snapshot{Meta: c.meta, Folder: folder, stores: map[string]objstore.Store{folder: c}}
}

func newFolder() string { return fmt.Sprint("s3://bucket/", newJobID()) }

// mustCopy compares a copy with the oracle, and returns its duration in round trips.
func (c *checkpoint) mustCopy(kind metapb.SnapshotType) int {
	c.t.Helper()
	ctx, began := c.t.Context(), time.Now()
	copied := ok(Open(ctx, ok(CopyWithin(ctx, c.snapshot(), newFolder(), kind, c.budget))))
	defer copied.Close()
	got := map[string]uint32{}
	for _, sub := range copied.Meta.Operators[0].Subtasks {
		entries := ok(copied.merge(ctx, sub, GroupsOf(sub)))
		ok(0, run.Each(ctx, entries, func(e run.Entry) error {
			got[string(e.Key)] = crc32.ChecksumIEEE(e.Value)
			return nil
		}))
		ok(0, entries.Close())
	}
	if !maps.Equal(got, c.want) {
		c.t.Errorf("%v: the %d entries differ from the %d of the oracle", kind, len(got), len(c.want))
	}
	return int(time.Since(began) / latency)
}

// checkIdle checks that the copies have left no request, and have returned their memory.
func (c *checkpoint) checkIdle() {
	c.t.Helper()
	if c.pending > 0 || !c.budget.memory.TryAcquire(budgetMemory) {
		c.t.Fatalf("%d requests are pending, or memory is still reserved", c.pending)
	}
	c.budget.memory.Release(budgetMemory)
}

func bothKinds(t *testing.T, test func(*testing.T, metapb.SnapshotType)) {
	for _, kind := range []metapb.SnapshotType{canonical, native} {
		t.Run(kind.String(), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, kind) }) })
	}
}

func TestCopyEqualsOracle(t *testing.T) {
	bothKinds(t, func(t *testing.T, kind metapb.SnapshotType) {
		for seed := range byte(8) {
			c := newCheckpoint(t, seed, 1+int(seed)%5)
			r := rand.New(c.random)
			for range 1 + r.IntN(5) {
				o := run.Options{Plain: r.IntN(2) == 0, TargetSize: 200 << 10 << r.IntN(5), BlockSize: 4 << 10 << r.IntN(4), InlineLimit: maxInline}
				step := 128 << r.IntN(7)
				size := []int{8 << 10, 100 << 10, 1 << 20, 3 << 20}[r.IntN(4)]
				c.addRun(o, step, size/(stream.KeyGroups/step), r.IntN(2) == 0)
			}
			c.mustCopy(kind)
			c.checkIdle()
		}
	})
}

// A large run is read once, in large ranges, and its merge has more than one file.
func TestCopyOfLargeRun(t *testing.T) {
	bothKinds(t, func(t *testing.T, kind metapb.SnapshotType) {
		c := newCheckpoint(t, 1, 1)
		c.addRun(run.Options{Plain: true}, stream.KeyGroups/1024, 40<<10, false)
		size := int(runBytes(c.meta))
		trips := c.mustCopy(kind)
		if trips > 6 || c.requests > size/maxRange+5 || c.bytes > size*101/100 || c.peakBytes > aheadMemory+4*maxRange {
			t.Errorf("%d bytes: %d round trips, %d requests, %d bytes read, %d at a time", size, trips, c.requests, c.bytes, c.peakBytes)
		}
	})
}

// Subtasks that share a file each read their blocks.
func TestCopyAfterRescale(t *testing.T) {
	bothKinds(t, func(t *testing.T, kind metapb.SnapshotType) {
		c := newCheckpoint(t, 1, 4)
		c.addRun(run.Options{}, stream.KeyGroups/1024, 4<<10, false)
		c.addRun(run.Options{Plain: true}, stream.KeyGroups/1024, 4<<10, true)
		if trips, size := c.mustCopy(kind), int(runBytes(c.meta)); trips > 3 || c.bytes > size*5/4 {
			t.Errorf("%d bytes: %d round trips, %d bytes read", size, trips, c.bytes)
		}
	})
}

// A run with few key groups, as an eviction writes it, has a small reservation but is consumed quickly.
func TestRangesGrow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCheckpoint(t, 1, 1)
		c.addRun(run.Options{Plain: true}, stream.KeyGroups/256, 32<<10, false)
		r := ok(listOf(c.meta.Operators[0].Subtasks[0]))[0]
		sched := newScheduler(c.budget, 1)
		a := c.snapshot().newReadAhead(sched, "", r.Parts(stream.AllKeyGroups), minRange)
		ok(0, sched.run(t.Context(), []task{{a.memory(), func() error {
			a.begin(t.Context())
			defer a.close()
			return r.Verify(t.Context(), a.next)
		}}}))
		if c.requests > 16 {
			t.Errorf("%d requests for %d bytes", c.requests, r.Bytes)
		}
		c.checkIdle()
	})
}

func TestCopyOfSmallRuns(t *testing.T) {
	bothKinds(t, func(t *testing.T, kind metapb.SnapshotType) {
		c := newCheckpoint(t, 1, 32)
		for range 6 {
			c.addRun(run.Options{Plain: true, TargetSize: 1}, stream.KeyGroups/32, 100, false)
		}
		if trips := c.mustCopy(kind); trips > 4 || c.requests != len(c.objects) || c.peak != maxRequests {
			t.Errorf("%d files: %d round trips, %d requests, %d at a time", len(c.objects), trips, c.requests, c.peak)
		}
	})
}

// Concurrent copies all finish, and together hold no more than what is left of their budget.
func TestCopiesShareBudget(t *testing.T) {
	bothKinds(t, func(t *testing.T, kind metapb.SnapshotType) {
		const left = 16 << 20
		c := newCheckpoint(t, 1, 1)
		c.addRun(run.Options{Plain: true}, stream.KeyGroups/256, 32<<10, false)
		c.budget.memory.TryAcquire(budgetMemory - left)
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() { c.mustCopy(kind) })
		}
		wg.Wait()
		if c.peakBytes > left {
			t.Errorf("%d bytes were requested at a time", c.peakBytes)
		}
		c.budget.memory.Release(budgetMemory - left)
		c.checkIdle()
	})
}

// The number of tasks follows the time that they wait, and a long copy leaves room for another.
func TestSchedulerFollowsLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const memory = 4 << 20
		for _, c := range []struct {
			wait     time.Duration
			min, max int
		}{{0, 2, 2}, {3 * time.Millisecond, 6, 12}, {time.Hour, taskMemory / memory, taskMemory / memory}} {
			s := newScheduler(NewBudget(), 2)
			var mu sync.Mutex
			var running, peak int
			count := func(n int) {
				mu.Lock()
				defer mu.Unlock()
				running += n
				peak = max(peak, running)
			}
			tasks := make([]task, 60)
			for i := range tasks {
				tasks[i] = task{memory, func() error {
					count(1)
					defer count(-1)
					time.Sleep(time.Millisecond) // computes
					if c.wait > 0 {
						s.idle(func() { time.Sleep(c.wait) })
					}
					return nil
				}}
			}
			var wg sync.WaitGroup
			wg.Go(func() { ok(0, s.run(t.Context(), tasks)) })
			time.Sleep(20 * time.Millisecond)
			began := time.Now()
			ok(0, newScheduler(s.budget, 2).run(t.Context(), []task{{taskMemory, func() error { return nil }}}))
			waited := time.Since(began)
			wg.Wait()
			if peak < c.min || peak > c.max || waited > 0 {
				t.Errorf("waits of %v: %d tasks at a time, want %d to %d; another copy waited %v", c.wait, peak, c.min, c.max, waited)
			}
		}
	})
}

// threeFiles returns a checkpoint whose files are large enough to be read in ranges.
func threeFiles(t *testing.T) *checkpoint {
	c := newCheckpoint(t, 1, 2)
	for i := range 3 {
		c.addRun(run.Options{Plain: i == 0}, stream.KeyGroups/128, []int{10 << 10, 3 << 10, 3 << 10}[i], i == 2)
	}
	return c
}

// mustFail checks that a copy fails with want, and leaves nothing behind.
func (c *checkpoint) mustFail(kind metapb.SnapshotType, fault string, want error) {
	c.t.Helper()
	to := newFolder()
	_, err := CopyWithin(c.t.Context(), c.snapshot(), to, kind, c.budget)
	if err = MarkDamage(err); !errors.Is(err, want) || want != ErrDamaged && errors.Is(err, ErrDamaged) {
		c.t.Errorf("%s: got %v, want %v", fault, err, want)
	}
	for info := range ok(objstore.Parse(to)).List(c.t.Context(), "") {
		c.t.Errorf("%s: %s is left", fault, info.Name)
	}
	c.checkIdle()
}

func TestCopyRefusesDamage(t *testing.T) {
	bothKinds(t, func(t *testing.T, kind metapb.SnapshotType) {
		c := threeFiles(t)
		for name, intact := range maps.Clone(c.objects) {
			flip := func(i int) []byte {
				b := bytes.Clone(intact)
				b[i] ^= 1
				return b
			}
			for fault, data := range map[string][]byte{
				"first block": flip(0), "later block": flip(len(intact) * 3 / 4), "tail": flip(len(intact) - 60),
				"truncated": intact[:len(intact)-1], "missing": nil,
			} {
				c.objects[name] = data
				c.mustFail(kind, name+": "+fault, ErrDamaged)
			}
			c.objects[name] = intact
		}
	})
}

// An error of the store is not taken for damage, whichever request has it.
func TestCopyReportsFailedRequest(t *testing.T) {
	bothKinds(t, func(t *testing.T, kind metapb.SnapshotType) {
		c := threeFiles(t)
		c.mustCopy(kind)
		for n := range c.requests {
			c.requests, c.failAt = 0, n+1
			c.mustFail(kind, fmt.Sprint("request ", c.failAt), errRequest)
		}
	})
}

// A copy ends immediately, whether it waits for memory, for a file to open, or for a range.
func TestCopyEndsWithContext(t *testing.T) {
	bothKinds(t, func(t *testing.T, kind metapb.SnapshotType) {
		c := threeFiles(t)
		for after, taken := range map[time.Duration]int64{time.Hour: budgetMemory, latency / 2: 0, latency * 3 / 2: 0} {
			c.budget.memory.TryAcquire(taken)
			ctx, cancel := context.WithTimeout(t.Context(), after)
			began := time.Now()
			_, err := CopyWithin(ctx, c.snapshot(), newFolder(), kind, c.budget)
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != after {
				t.Errorf("cancelled after %v: ended after %v with %v", after, time.Since(began), err)
			}
			c.budget.memory.Release(taken)
			c.checkIdle()
		}
	})
}

func TestCopyOfOwnedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCheckpoint(t, 1, 20)
		for i, sub := range c.meta.Operators[0].Subtasks {
			name := fmt.Sprint("f", i)
			c.objects[name] = []byte(name)
			sum := sha256.Sum256(c.objects[name])
			sub.Owned = []*metapb.OwnedFile{{Name: name, Size: uint64(len(name)), Digest: sum[:]}}
		}
		if trips := c.mustCopy(canonical); trips != 2 {
			t.Errorf("%d round trips, want one to verify the files and one to copy them", trips)
		}
	})
}
