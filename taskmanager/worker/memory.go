package worker

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/taskmanager/task"
)

// Division of a worker's memory.
const (
	exchangeShare = 0.15 // records in transit between subtasks
	slackShare    = 0.10 // the Go runtime and user code
	// copiesShare is the part of the tables' memory for the copies of the cut that is being
	// written. At worst every entry has changed and is copied. A little less than half is enough,
	// because a copy has no slack.
	copiesShare = 0.45
)

// defaultMemory applies if the agent names no memory: local mode without a limit.
const defaultMemory = 2 << 30

// memory is the division of a worker's memory, in bytes.
type memory struct {
	total    int64
	exchange int64
	state    int64 // keyed state in memory, all subtasks together
}

func divideMemory(total int64) memory {
	total = cmp.Or(total, defaultMemory)
	return memory{
		total:    total,
		exchange: int64(float64(total) * exchangeShare),
		state:    int64(float64(total) * (1 - exchangeShare - slackShare)),
	}
}

func settingsOf(all []*metapb.Setting) map[string]string {
	m := map[string]string{}
	for _, s := range all {
		m[s.Key] = s.Value
	}
	return m
}

// backends creates the keyed state backends of the worker's subtasks, and divides the memory among
// them.
type backends struct {
	kind   string // heap or pebble
	memory memory
	dir    string
	keyed  int   // subtasks that share memory.state, as of the newest deployment
	total  int64 // bytes of the pool
	pool   table.Pool
	cache  *backend.Cache
	live   []*tables // of the deployments that run
}

// tables holds the in-memory tables of one deployment's subtasks.
type tables struct {
	closing sync.WaitGroup // backends that are being closed in the background
	// preloaders have preloaded state for the subtasks. The map does not change once they run.
	preloaders map[job.SubtaskID]*backend.Preloader

	mu       sync.Mutex
	failures []error                            // guarded by mu: of closing
	backends map[job.SubtaskID]*backend.Backend // guarded by mu: those that are open
}

// setBackend notes the backend of a subtask; nil: it is being closed.
func (t *tables) setBackend(id job.SubtaskID, b *backend.Backend) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.backends == nil {
		t.backends = map[job.SubtaskID]*backend.Backend{}
	}
	t.backends[id] = b
}

// downloadBytes returns the bytes of restored files that a subtask has yet to download.
func (t *tables) downloadBytes(id job.SubtaskID) uint64 {
	t.mu.Lock()
	b := t.backends[id]
	t.mu.Unlock()
	if b == nil {
		return 0
	}
	return uint64(max(0, b.Remaining()))
}

func newBackends(settings map[string]string, m memory, dir, cacheDir string) (*backends, error) {
	b := &backends{kind: cmp.Or(settings["state.backend.type"], "pebble"), dir: dir, cache: backend.NewCache(cacheDir)}
	switch b.kind {
	case "heap", "hashmap":
		b.kind = "heap"
	case "pebble", "rocksdb":
		b.kind = "pebble"
	default:
		return nil, fmt.Errorf("state.backend.type is %q; want heap or pebble", b.kind)
	}
	b.resize(m)
	return b, nil
}

// resize divides m among the tables of running deployments and of new ones.
func (b *backends) resize(m memory) {
	b.memory = m
	b.setBudgets()
}

// budgetOf returns the fair share of a table, in bytes, in a worker with that many keyed subtasks.
func (b *backends) budgetOf(keyed int) int64 {
	share := 1 - copiesShare
	if b.kind == "pebble" {
		share /= 1 + share*backend.CacheShare
	}
	return int64(float64(b.memory.state)*share) / int64(max(1, keyed))
}

// setBudgets gives the pool the current memory. The backend heap can't evict, so while it has tables
// their memory never shrinks.
func (b *backends) setBudgets() {
	total := b.budgetOf(1)
	if b.kind == "heap" && len(b.live) > 0 {
		total = max(total, b.total)
	}
	b.total = total
	b.pool.Resize(total, b.budgetOf(b.keyed))
}

// preloaderBudget returns the memory for the table of each of n preloaders. With heap, one may have
// all: they can't evict, and the pool checks the sum after the switch.
func (b *backends) preloaderBudget(n int) int64 {
	if b.kind == "heap" {
		n = 1
	}
	return b.budgetOf(n)
}

// enumeratorBudget returns the memory for the table of an enumerator; 0: no limit. Its entries are
// seldom read and most enumerators have none, so it takes no share of the pool from the operators.
func (b *backends) enumeratorBudget() int64 {
	if b.kind == "heap" {
		return 0
	}
	return min(b.budgetOf(4), 256<<20)
}

// acquire reserves memory for a deployment that starts. keyed is the new number of subtasks that
// share the memory for tables.
func (b *backends) acquire(t *tables, keyed int) {
	b.keyed = keyed
	b.setBudgets()
	b.live = append(b.live, t)
}

// release returns the memory that acquire has reserved.
func (b *backends) release(t *tables) {
	b.live = slices.DeleteFunc(b.live, func(l *tables) bool { return l == t })
}

func (b *backends) close() {
	for _, t := range b.live {
		t.closing.Wait()
	}
}

// setMemory changes the worker's memory, because its job has more or fewer slots here than before,
// or the TaskManager another amount of memory.
func (w *Worker) setMemory(bytes int64) {
	w.memory = divideMemory(bytes)
	if w.o.SetMemory != nil && bytes > 0 {
		w.o.SetMemory(bytes)
	}
	if w.backends != nil {
		w.backends.resize(w.memory)
	}
}

// folder is the folder for the local files of an attempt's subtasks.
func (b *backends) folder(a job.Attempt) string { return filepath.Join(b.dir, a.String()) }

// backgroundCloser wraps a backend so that it is closed in the background. The backend's own Close
// waits for a running rebase to stop, and the next attempt need not wait for that.
type backgroundCloser struct {
	*backend.Backend
	tables  *tables
	subtask job.SubtaskID
}

// Close implements task.Backend. It waits only for an upload in progress, because the coordinator's
// last search for orphans follows the end of the attempt.
func (b backgroundCloser) Close() error {
	b.StopUploads()
	t := b.tables
	t.setBackend(b.subtask, nil)
	t.closing.Go(func() {
		if err := b.Backend.Close(); err != nil {
			t.mu.Lock()
			t.failures = append(t.failures, err)
			t.mu.Unlock()
		}
	})
	return nil
}

// wait waits until the backends of a deployment that has ended are closed.
func (t *tables) wait() error {
	t.closing.Wait()
	t.mu.Lock()
	defer t.mu.Unlock()
	return errors.Join(t.failures...)
}

// factory returns a function that creates the backend of a subtask of one attempt, which
// belongs to all. A run of up to inline bytes is sent in an ack instead of being written to store.
// The function may be called from any goroutine.
func (b *backends) factory(
	store objstore.Store, attempt job.Attempt, worker uint64, all *tables, inline int64,
) func(task.BackendConfig) (task.Backend, error) {
	packer := backend.NewPacker(store, attempt.String(), worker)
	enumeratorBudget := b.enumeratorBudget()
	return func(c task.BackendConfig) (task.Backend, error) {
		store := store
		dir := filepath.Join(b.folder(attempt), fmt.Sprintf("v%d-%d", int(c.Subtask.Vertex), c.Subtask.Index))
		runs := filepath.Join(dir, "runs")
		if err := os.MkdirAll(runs, 0o700); err != nil {
			return nil, fmt.Errorf("make folder for runs: %w", err)
		}
		if s, ok := store.(*inlineOnly); ok {
			store = s.of(c.UID, c.Subtask.Index)
		}
		list := backend.ListOptions{
			Dir: runs, Store: store, Attempt: attempt.String(),
			Operator: fmt.Sprintf("%08x", uint32(codec.HashBytes([]byte(c.UID)))), Subtask: c.Subtask.Index,
			InlineLimit: inline, Packer: packer, Cache: b.cache, Log: c.Log, OnDamage: c.OnDamage, Wake: c.Wake,
		}
		if _, ok := store.(*inlineOnly); ok {
			list.MemoryLimit, list.Packer = inline, nil
		}
		if c.Enumerator {
			c.Table.Budget = enumeratorBudget
		} else {
			c.Table.Pool = &b.pool
		}
		state, err := backend.New(backend.Options{
			Table: c.Table, Runs: list, Cold: b.kind == "pebble", Preloader: all.preloaders[c.Subtask],
		})
		if err != nil {
			return nil, err
		}
		all.setBackend(c.Subtask, state)
		return backgroundCloser{state, all, c.Subtask}, nil
	}
}
