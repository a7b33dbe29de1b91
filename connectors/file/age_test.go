package file

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	statetable "github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

var (
	knownFiles  = flag.Int("known-files", 20_000, "number of files in TestManyKnownFiles")
	outputFiles = flag.Int("output-files", 10_000, "number of files in TestManyOutputFiles")
)

func liveHeap() int {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// oldSource is the memory of a source with the state backend of a worker.
type oldSource struct {
	*memory
	t       *testing.T
	store   objstore.Store
	backend *backend.Backend

	// The last checkpoint.
	id         stream.CheckpointID
	state      []byte
	lastResult statebackend.Result
}

func (s *oldSource) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// start begins an attempt from the last checkpoint. Ten million files get a worker's budget.
func (s *oldSource) start() {
	if s.backend != nil {
		s.must(s.backend.Close())
	}
	var err error
	s.backend, err = backend.New(backend.Options{
		Table: statetable.Options{Range: stream.AllKeyGroups, KeyWidth: 8, Budget: max(2<<20, 26*int64(*knownFiles)), Fail: func(error) {}},
		Runs:  backend.ListOptions{Dir: s.t.TempDir(), Store: s.store, Attempt: fmt.Sprint("e1.n", uint64(s.id)+1), Operator: "in"},
		Cold:  true,
	})
	s.must(err)
	c, err := codec.For[[]byte]()
	s.must(err)
	d := statebackend.Descriptor{ID: 1, Name: "archive", Kind: metapb.StateKind_STATE_KIND_VALUE, ValueSchema: c.Schema()}
	values, err := statetable.NewValue(s.backend.Store(), d, c)
	s.must(err)
	s.memory = newMemory()
	s.keyed.open(task.NewKeyedState(s.backend, values))
	if s.id > 0 {
		s.must(s.backend.Restore(s.t.Context(), []statebackend.Restored{{Range: stream.AllKeyGroups, Runs: s.lastResult.Runs, Schemas: s.lastResult.Schemas}}))
		s.must(s.decode(s.state))
		s.respell(newSelection([]string{"/data/incoming"}))
	}
}

// checkpoint returns the bytes that it has written, and the time in the barrier.
func (s *oldSource) checkpoint() (int, time.Duration) {
	began := time.Now()
	s.id++
	s.state = snapshotMemory(s.t, s.memory)
	frozen, err := s.backend.Freeze(s.id)
	s.must(err)
	barrier := time.Since(began)
	for !s.backend.Store().CopyFrozen(1024) {
	}
	s.lastResult, err = frozen.Finish(s.t.Context())
	s.must(err)
	s.backend.Advance(0)
	return len(s.state) + int(s.lastResult.NewBytes), barrier
}

// TestManyKnownFiles takes synthetic listings through checkpoints and restores. With -v it prints their costs.
func TestManyKnownFiles(t *testing.T) {
	testsize.Large(t)
	s := &oldSource{t: t}
	var err error
	s.store, err = objstore.Parse(t.TempDir())
	s.must(err)
	s.start()
	defer func() { s.must(s.backend.Close()) }()
	n, now := *knownFiles, time.Unix(1, 0)
	var longest time.Duration
	look := func(from, to, want int) time.Duration {
		now = now.Add(time.Second)
		take := beginListing(s.memory, numberedFiles(from, to))
		began := time.Now()
		var found []foundFile
		s.stepper.start(func() { found = take(now) })
		for s.stepper.running() {
			turn := time.Now()
			s.stepper.step()
			s.backend.Advance(0)
			longest = max(longest, time.Since(turn))
		}
		if len(found) != want {
			t.Fatalf("%d new files among %d to %d, want %d", len(found), from, to, want)
		}
		return time.Since(began)
	}
	for i := range 20 {
		look(0, (i+1)*n/20, (i+1)*n/20-i*n/20)
		s.checkpoint()
	}
	for _, deleted := range []int{0, n} {
		t.Logf("%d of %d files are deleted: the listing is taken in %v", deleted, n, look(deleted, n, 0))
		s.checkpoint()
		began := time.Now()
		s.start()
		t.Logf("restore in %v, then %d MiB of heap", time.Since(began), liveHeap()>>20)
		small := 0
		for range 5 {
			n++
			taken := look(deleted, n, 1)
			bytes, barrier := s.checkpoint()
			t.Logf("one new file: taken in %v, checkpoint of %d bytes with %v in the barrier", taken, bytes, barrier)
			if bytes < 8<<10 { // others have merged runs
				small++
			}
		}
		if small == 0 {
			t.Error("each checkpoint has written more than 8 KiB")
		}
	}
	look(n-1000, n, 0)
	t.Logf("the longest turn took %v", longest)
}

// TestManyOutputFiles bounds the memory with which a sink goes through its folder.
func TestManyOutputFiles(t *testing.T) {
	dir := t.TempDir()
	names := namer{owner: ownerOf("counts", testJob), incarnation: 1}
	write(t, filepath.Join(dir, "day", "."+names.next()), nil)
	var original string
	for i := range *outputFiles {
		path := filepath.Join(dir, "day", names.next())
		if i%1000 == 0 {
			write(t, path, []byte("1\n"))
			original = path
		} else if err := os.Link(original, path); err != nil {
			t.Fatal(err)
		}
	}
	before := liveHeap()
	check := func(what string, limit int) {
		used := liveHeap() - before
		t.Logf("%s of %d files: %d KiB", what, *outputFiles, used>>10)
		if used > limit {
			t.Errorf("want at most %d KiB", limit>>10)
		}
	}
	const flat = 400 << 10
	swept := false
	err := (&folder{folders: true}).sweepBelow(dir, func(string) bool {
		check("sweep", flat)
		swept = true
		return true
	})
	if err != nil || !swept {
		t.Fatalf("the draft was not swept: %v", err)
	}
	seen := 0
	_, err = takeInventory(t.Context(), dir, true, func(series) bool {
		seen++
		if seen == *outputFiles {
			check("inventory", flat+16**outputFiles)
		}
		return true
	}, nil)
	if err != nil || seen != *outputFiles {
		t.Errorf("%d files in the inventory: %v", seen, err)
	}
}
