package backend_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

var preloadSeeds = flag.Uint64("preload-seeds", 120, "seeds of TestPreloadEqualsColdRestore")

// TestPreloadEqualsColdRestore: a preloader preloads some checkpoints of an old job that merges
// runs, takes full cuts, restarts, goes back to older checkpoints and is rescaled. The new program
// has another backend, parallelism, schema and TTLs, and lacks some states. At the switch each of
// its subtasks is restored twice, with its preloader and without. The two must have the same state,
// and must still have it after the same changes, a checkpoint and a restore from that.
func TestPreloadEqualsColdRestore(t *testing.T) {
	paths := map[string]int{}
	for seed := *first; seed < *first+testsize.Seeds(*preloadSeeds); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newUpgrade(t, seed, paths).run() })
		})
	}
	t.Log(paths)
	if testsize.Seeds(*preloadSeeds) < 100 {
		return
	}
	for _, path := range []string{
		"incremental", "incremental over a merge", "incremental over a rescale", "reloaded", "failed",
		"switch with entries", "switch with runs", "cold switch",
	} {
		if paths[path] == 0 {
			t.Errorf("no seed took the path %q", path)
		}
	}
}

// TestPreloadOverMergeOfOldestRun: the old job merges its oldest run between the last preload and
// the switch. The preloader's entries are used without reading the merged run, unless the merge may
// have dropped expired entries, which the new program, without a TTL, would still see.
func TestPreloadOverMergeOfOldestRun(t *testing.T) {
	for ttl, want := range map[int64]string{0: "preloaded entries", 60: "drops expired entries"} {
		synctest.Test(t, func(t *testing.T) {
			u, groups := newUpgrade(t, 1, nil), groupsOf(0, 1)
			u.next = stateProgram{}
			u.old = stateProgram{cold: true, budget: 1, loadLimit: 1, neverSweeps: true} // it stays spilled, and takes no full cut
			u.old.ttl[0].Millis = ttl
			old, preloader := u.start(u.old, groups, nil, nil), u.newPreloader(groups)
			write := func(first, end int) []statebackend.Restored {
				u.clock += 100
				old.store.SetTime(u.clock)
				for key := first; key < end; key++ {
					u.setKey(old, key)
					old.num.Set(u.clock)
				}
				u.checkpoints = append(u.checkpoints, u.checkpoint(false, old))
				return u.newest()
			}
			from := write(0, u.keys/4)
			u.check(old.b.Close())
			old = u.start(u.old, groups, from, nil)
			for oldest := from[0].Runs[0].Id; from[0].Runs[0].Id == oldest; from = write(u.keys/4, u.keys) {
				if len(u.checkpoints) > 100 {
					t.Fatal("the oldest run is never merged")
				}
				u.check(preloader.Preload(t.Context(), from, 0))
			}
			u.check(old.b.Close())
			u.switchOver(groups, preloader)
			if !strings.Contains(u.log.String(), want) || u.declared != 1 {
				t.Errorf("with a TTL of %d, %d tables were loaded, and the log is %s", ttl, u.declared, &u.log)
			}
		})
	}
}

// TestStopOnlyAddsARun: the checkpoint of a stop neither merges runs nor takes a full cut, so that
// it is short and a preloader has little to read. Jobs that are only ever stopped still have a
// bounded list.
func TestStopOnlyAddsARun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newUpgrade(t, 1, nil)
		var from []statebackend.Restored
		for stops := 1; stops <= 20; stops++ {
			s := u.start(stateProgram{}, groupsOf(0, 1), from, nil)
			for key := range u.keys {
				if u.setKey(s, key); stops == 1 { // a cut with every entry would replace the list
					s.text.Set("kept")
				}
				s.num.Set(int64(stops))
			}
			snapshot := must(s.b.FreezeLast(stream.CheckpointID(stops)))
			for s.store.Copying() {
				s.advance(1000)
			}
			result := must(snapshot.Finish(t.Context()))
			u.check(s.b.Close())
			if n := len(result.Runs); stops <= 16 && n != stops || n > 16 {
				t.Fatalf("%d runs after %d stops", n, stops)
			}
			from = []statebackend.Restored{{Range: groupsOf(0, 1), Runs: result.Runs, Schemas: result.Schemas}}
		}
	})
}

// stateProgram is a program with a keyed state of each kind, and its settings.
type stateProgram struct {
	version   int // index in versions
	ttl       [4]statebackend.TTL
	dropped   int // id of a state that it does not use; it is declared with another id instead
	cold      bool
	budget    int64
	loadLimit int64
	inline    int64
	// neverSweeps says that it does not look for expired entries, which only merges then drop.
	neverSweeps bool
}

// states are the handles of a stateProgram in one store.
type states struct {
	store    *table.Store
	num      *table.Value[int64]
	text     *table.Value[string]
	list     *table.List[string]
	dict     *table.Map[string, int64]
	panes    *table.Panes[int64]
	paneList *table.PaneList[int64]
	timers   table.Timers
}

func (p stateProgram) declare(store *table.Store) *states {
	as := versions[p.version]
	d := func(id int, kind metapb.StateKind, schema []byte) statebackend.Descriptor {
		d := desc(statebackend.StateID(id), fmt.Sprint("s", id), kind, schema)
		if id <= len(p.ttl) {
			d.TTL = p.ttl[id-1]
		}
		if id == p.dropped {
			d.ID += 100
		}
		return d
	}
	elements, number, numbers := as.text, must(codec.For[int64]()), must(codec.For[[]int64]())
	if p.ttl[2].Millis > 0 {
		elements = codec.Dated(elements, store.Time)
	}
	const value, dict = metapb.StateKind_STATE_KIND_VALUE, metapb.StateKind_STATE_KIND_MAP
	return &states{
		store:    store,
		num:      must(table.NewValue(store, d(1, value, as.num.Schema()), as.num)),
		text:     must(table.NewValue(store, d(2, value, as.text.Schema()), as.text)),
		list:     must(table.NewList(store, d(3, metapb.StateKind_STATE_KIND_LIST, elements.Schema()), elements)),
		dict:     must(table.NewMap(store, d(4, dict, as.num.Schema()), keyCodec, as.num)),
		panes:    must(table.NewPanes(store, d(5, dict, as.num.Schema()), as.num)),
		paneList: must(table.NewPaneList(store, d(6, dict, numbers.Schema()), number, numbers)),
		timers:   must(table.NewTimers(store, d(7, metapb.StateKind_STATE_KIND_TIMER, nil))),
	}
}

// change makes a random change to the state of the current key.
func (s *states) change(r *rand.Rand) {
	v, text, ns := r.Int64N(1000), strings.Repeat("x", r.IntN(50))+fmt.Sprint(r.IntN(100)), r.Int64N(3)
	changes := []func(){
		func() { s.num.Set(v) }, s.num.Clear,
		func() { s.text.Set(text) }, s.text.Clear,
		func() { s.list.Append(text) }, func() { s.list.Append(text, text) }, func() { s.list.Append(text) },
		func() { s.list.Append(text) }, func() { s.list.Replace([]string{text}[:ns%2]) },
		func() { s.dict.Set(fmt.Sprint(ns), v) }, func() { s.dict.Delete(fmt.Sprint(ns)) }, s.dict.Clear,
		func() { // too many for a small map
			for i := range v % 40 {
				s.dict.Set(fmt.Sprint(i), v)
			}
		},
		func() { s.panes.Set(ns, v) }, func() { s.panes.Clear(ns) },
		func() { s.paneList.Append(ns, v) }, func() { s.paneList.Clear(ns) },
		func() { s.timers.Register(ns) }, func() { s.timers.Delete(ns) },
	}
	changes[r.IntN(len(changes))]()
}

// String shows the state of the current key, without timers.
func (s *states) String() string {
	var b strings.Builder
	fmt.Fprintln(&b, fmt.Sprint(s.num.Get()), fmt.Sprint(s.text.Get()), slices.Collect(s.list.All()), maps.Collect(s.dict.All()), s.dict.Len())
	for ns := range int64(3) {
		fmt.Fprintln(&b, fmt.Sprint(s.panes.Get(ns)), s.paneList.Get(nil, ns))
	}
	return b.String()
}

// testGroups are the key groups that the test uses. Loading timers looks at each group of a subtask.
const testGroups = 256

// groupsOf returns the key groups of subtask i of n.
func groupsOf(i, n int) stream.KeyGroupRange {
	return stream.KeyGroupRange{First: stream.KeyGroup(i * testGroups / n), Last: stream.KeyGroup((i+1)*testGroups/n - 1)}
}

// testKeys returns encoded keys of the testGroups, as words or as bytes.
func testKeys(n, width int) (keys [][]byte) {
	for i := uint64(0); len(keys) < n; i++ {
		key := binary.BigEndian.AppendUint64(nil, i)
		if width == 0 {
			key = keyCodec.Append(nil, strconv.FormatUint(i, 36))
		}
		if stream.GroupOf(codec.HashBytes(key)) < testGroups {
			keys = append(keys, key)
		}
	}
	return keys
}

// running is a subtask of a stateProgram.
type running struct {
	*states
	b *backend.Backend
	p stateProgram
}

// advance lets the backend do its background work.
func (s running) advance(budget int) {
	if s.p.neverSweeps {
		defer s.store.SetTime(s.store.Time())
		s.store.SetTime(0)
	}
	s.b.Advance(budget)
}

// upgrade is one blue/green upgrade.
type upgrade struct {
	t       *testing.T
	r       *rand.Rand
	paths   map[string]int // how often each was taken
	dir     string
	store   objstore.Store // of the old job
	base    string         // its folder, if it has one
	width   int            // of keys; 0: they are bytes
	keys    int
	encoded [][]byte // by key
	clock   int64
	names   int // number of attempts, folders and checkpoints so far

	old, next   stateProgram
	subtasks    []running                 // of the old job
	checkpoints [][]statebackend.Restored // completed by the old job
	preloaders  []*backend.Preloader
	cache       *backend.Cache // of the preloaders, and of the subtasks that take them
	declared    int            // number of tables that preloaders have made
	log         bytes.Buffer
}

func newUpgrade(t *testing.T, seed uint64, paths map[string]int) *upgrade {
	r := rand.New(rand.NewPCG(seed, 11))
	u := &upgrade{
		t: t, r: r, paths: paths, dir: t.TempDir(), store: objstore.NewMemory("old"),
		width: 8 * r.IntN(2), keys: 20 + r.IntN(100), clock: 1000,
	}
	u.encoded = testKeys(u.keys, u.width)
	u.cache = backend.NewCache(must(os.MkdirTemp(t.TempDir(), "cache")))
	if seed%10 == 0 { // a real folder is slower, because it syncs
		u.base = filepath.Join(u.dir, "old")
		u.store = must(objstore.OpenFS(u.base))
		t.Cleanup(func() { u.check(objstore.Close(u.store)) })
	}
	u.old = u.program(r.IntN(len(versions)))
	u.next = u.program(next(r, u.old.version))
	u.next.dropped = r.IntN(20)
	if seed%8 == 2 { // the list gets a TTL, which is rare otherwise
		u.old.ttl[2].Millis, u.next.ttl[2].Millis = 0, 60
	}
	return u
}

func (u *upgrade) program(version int) stateProgram {
	r := u.r
	p := stateProgram{version: version, cold: r.IntN(2) == 0, inline: r.Int64N(2) << 11}
	if p.cold {
		p.budget, p.loadLimit = []int64{0, 60 << 10}[r.IntN(2)], []int64{0, 1, 8 << 10}[r.IntN(3)]
	}
	if r.IntN(2) == 0 {
		for i := range p.ttl {
			p.ttl[i].Millis = []int64{0, 60, 300}[r.IntN(3)]
		}
	}
	return p
}

func (u *upgrade) check(err error) {
	if u.t.Helper(); err != nil {
		u.t.Fatal(err)
	}
}

func (u *upgrade) name() string {
	u.names++
	return fmt.Sprint("e1.n", u.names)
}

func (u *upgrade) tableOptions(groups stream.KeyGroupRange) table.Options {
	return table.Options{Range: groups, KeyWidth: u.width, KeyLen: codec.Length(keyCodec)}
}

// start starts a subtask. preloader may be nil.
func (u *upgrade) start(p stateProgram, groups stream.KeyGroupRange, from []statebackend.Restored, preloader *backend.Preloader) running {
	attempt, o := u.name(), u.tableOptions(groups)
	o.Budget = p.budget
	runs := backend.ListOptions{Dir: filepath.Join(u.dir, attempt), Store: u.store, Attempt: attempt, Operator: "op", InlineLimit: p.inline}
	if preloader != nil {
		runs.Cache = u.cache
	}
	b := must(backend.New(backend.Options{Table: o, Runs: runs, Cold: p.cold, LoadLimit: p.loadLimit, Preloader: preloader}))
	u.t.Cleanup(func() { _ = b.Close() }) // if the test has failed before
	s := running{p.declare(b.Store()), b, p}
	s.store.SetTime(u.clock)
	u.check(b.Restore(context.Background(), from))
	return s
}

// setKey makes key k the current one of s, and reports whether s has that key.
func (u *upgrade) setKey(s running, k int) bool {
	key := u.encoded[k]
	hash := codec.HashBytes(key)
	if u.width > 0 {
		s.store.SetWord(hash, binary.BigEndian.Uint64(key))
	} else {
		s.store.SetKey(hash, key)
	}
	return s.store.Owns(hash)
}

// process makes n changes from a seed, each in the subtasks that have its key.
func (u *upgrade) process(seed uint64, n, keys int, subtasks ...running) {
	for _, s := range subtasks {
		s.store.SetTime(u.clock)
		for i := range uint64(n) {
			if r := rand.New(rand.NewPCG(seed, i)); u.setKey(s, r.IntN(keys)) {
				s.change(r)
			}
		}
		s.advance(100)
		u.check(s.store.Err())
	}
}

// checkpoint takes a snapshot of the subtasks, and waits for the merges that it starts.
func (u *upgrade) checkpoint(full bool, subtasks ...running) (all []statebackend.Restored) {
	u.names++
	for _, s := range subtasks {
		snapshot := must(s.b.Freeze(stream.CheckpointID(u.names)))
		for s.store.Copying() {
			s.advance(1000)
		}
		if full {
			snapshot.MakeFull()
		}
		result := must(snapshot.Finish(context.Background()))
		synctest.Wait()
		s.advance(0)
		all = append(all, statebackend.Restored{Range: s.store.Range(), Runs: result.Runs, Schemas: result.Schemas})
	}
	return all
}

// restartOld starts the old job with a random parallelism.
func (u *upgrade) restartOld(from []statebackend.Restored) {
	for _, s := range u.subtasks {
		u.check(s.b.Close())
	}
	u.subtasks = nil
	for i, n := 0, 1+u.r.IntN(3); i < n; i++ {
		u.subtasks = append(u.subtasks, u.start(u.old, groupsOf(i, n), from, nil))
	}
}

// stepOld runs the old job until it has completed another checkpoint.
func (u *upgrade) stepOld() {
	r := u.r
	if n := len(u.checkpoints); r.IntN(10) == 0 {
		u.checkpoints = u.checkpoints[:max(1, n-r.IntN(4)/3)] // the newest may be damaged
		u.restartOld(u.checkpoints[len(u.checkpoints)-1])
	}
	for aborted := true; aborted; {
		u.clock += r.Int64N(30)
		u.process(r.Uint64(), r.IntN(u.keys), []int{5, u.keys}[r.IntN(2)], u.subtasks...)
		c := u.checkpoint(r.IntN(40) == 0, u.subtasks...)
		if aborted = r.IntN(8) == 0; !aborted {
			u.checkpoints = append(u.checkpoints, c)
		}
	}
}

// newest returns the old job's newest checkpoint as the new job gets it.
func (u *upgrade) newest() []statebackend.Restored {
	from := slices.Clone(u.checkpoints[len(u.checkpoints)-1])
	for i := range from {
		from[i].Runs = slices.Clone(from[i].Runs)
		for j, r := range from[i].Runs {
			if len(r.Files) > 0 {
				from[i].Runs[j] = proto.CloneOf(r)
				from[i].Runs[j].BasePath = u.base
			}
		}
	}
	return from
}

func (u *upgrade) newPreloader(groups stream.KeyGroupRange) *backend.Preloader {
	return must(backend.NewPreloader(backend.PreloaderOptions{
		Runs: backend.ListOptions{Dir: filepath.Join(u.dir, "standby-"+u.name()), Store: u.store, Cache: u.cache, Range: groups, Cold: u.next.cold},
		Declare: func() (*table.Store, error) {
			u.declared++
			return u.next.declare(table.New(u.tableOptions(groups))).store, nil
		},
		Log: slog.New(slog.NewTextHandler(&u.log, nil)),
	}))
}

// interrupted is a context that is cancelled after it has been looked at some times.
type interrupted struct {
	context.Context
	looks *atomic.Int64
	limit int64
}

func (c interrupted) Err() error {
	if c.looks.Add(1) > c.limit {
		return context.Canceled
	}
	return nil
}

// preload makes the preloaders load the newest checkpoint. last is the one before.
func (u *upgrade) preload(last []statebackend.Restored) {
	from, declared, failed := u.newest(), u.declared, false
	for _, s := range u.preloaders {
		ctx := context.Background()
		if u.r.IntN(20) == 0 {
			ctx = interrupted{ctx, new(atomic.Int64), int64(u.r.IntN(10))}
		}
		if err := s.Preload(ctx, from, u.next.budget); errors.Is(err, context.Canceled) {
			failed = true
		} else {
			u.check(err)
		}
	}
	switch {
	case failed:
		u.paths["failed"]++
	case last == nil || u.next.budget > 0: // it may have no table
	case u.declared > declared:
		u.paths["reloaded"]++
	case len(last) != len(from):
		u.paths["incremental over a rescale"]++
	case len(from[0].Runs) < len(last[0].Runs):
		u.paths["incremental over a merge"]++
	default:
		u.paths["incremental"]++
	}
}

// deleteOthers deletes the objects that the newest checkpoint does not list.
func (u *upgrade) deleteOthers() {
	listed := map[string]bool{}
	for _, s := range u.newest() {
		for _, r := range s.Runs {
			for _, f := range r.Files {
				listed[f.Name] = true
			}
		}
	}
	var others []string
	for o, err := range u.store.List(context.Background(), "") {
		if u.check(err); !listed[o.Name] {
			others = append(others, o.Name)
		}
	}
	u.check(u.store.Delete(context.Background(), others...))
}

func (u *upgrade) run() {
	r := u.r
	u.restartOld(nil)
	u.process(r.Uint64(), 10*u.keys, u.keys, u.subtasks...)
	u.checkpoints = append(u.checkpoints, u.checkpoint(false, u.subtasks...))
	parallelism := 1 + r.IntN(3)
	for i := range parallelism {
		u.preloaders = append(u.preloaders, u.newPreloader(groupsOf(i, parallelism)))
	}
	var last []statebackend.Restored
	for range 1 + r.IntN(20) {
		if r.IntN(5) > 0 {
			u.preload(last)
			last = u.newest()
		}
		u.stepOld()
	}
	for _, s := range u.subtasks {
		u.check(s.b.Close())
	}
	u.deleteOthers()
	for i, preloader := range u.preloaders {
		u.switchOver(groupsOf(i, parallelism), preloader)
	}
	for path, line := range map[string]string{"switch with entries": "preloaded entries", "switch with runs": "preloaded runs", "cold switch": "can't be used"} {
		u.paths[path] += strings.Count(u.log.String(), line)
	}
	for _, f := range must(os.ReadDir(u.dir)) {
		if strings.HasPrefix(f.Name(), "standby-") {
			u.t.Errorf("the folder %s is left after the switch", f.Name())
		}
	}
}

// switchOver restores a subtask of the new job with and without its preloader, and compares the
// two.
func (u *upgrade) switchOver(groups stream.KeyGroupRange, preloader *backend.Preloader) {
	u.clock += u.r.Int64N(30)
	from := u.newest()
	pair := []running{u.start(u.next, groups, from, preloader), u.start(u.next, groups, from, nil)}
	if u.r.IntN(2) == 0 { // a read clears what has expired, which could hide a mistake from the next steps
		u.compare("at the switch", pair)
	}
	for _, s := range pair { // entries without a time get it when they are loaded
		u.read(s, u.next.ttl != [4]statebackend.TTL{} && s.b.Spilled())
	}
	u.clock += u.r.Int64N(70)
	u.process(u.r.Uint64(), u.r.IntN(2*u.keys), u.keys, pair...)
	var restored []running
	for _, s := range pair {
		restored = append(restored, u.start(u.next, groups, u.checkpoint(false, s), nil))
	}
	u.clock += u.r.Int64N(50)
	u.compare("after changes", pair)
	u.compare("after the first checkpoint", restored)
	for _, both := range [][]running{pair, restored} {
		if warm, cold := u.fire(both[0]), u.fire(both[1]); !slices.Equal(warm, cold) {
			u.t.Fatalf("the timers are %v, and %v after a cold restore", warm, cold)
		}
		u.check(errors.Join(both[0].b.Close(), both[1].b.Close()))
	}
}

// read returns the state of each key of s, if wanted.
func (u *upgrade) read(s running, wanted bool) map[int]string {
	all := map[int]string{}
	s.store.SetTime(u.clock)
	for k := 0; wanted && k < u.keys; k++ {
		if u.setKey(s, k) {
			all[k] = s.String()
		}
	}
	u.check(s.store.Err())
	return all
}

func (u *upgrade) compare(when string, pair []running) {
	warm, cold := u.read(pair[0], true), u.read(pair[1], true)
	for k := range cold {
		if warm[k] != cold[k] {
			u.t.Fatalf("%s, key %d has\n%swhere a cold restore has\n%sold program: %+v\nnew program: %+v", when, k, warm[k], cold[k], u.old, u.next)
		}
	}
}

// fire removes all timers of s, and returns them sorted.
func (u *upgrade) fire(s running) (all []string) {
	for !s.store.TimersLoaded() {
		s.advance(1000)
		u.check(s.store.Err())
	}
	for d, ok := s.timers.Due(math.MaxInt64); ok; d, ok = s.timers.Due(math.MaxInt64) {
		all = append(all, fmt.Sprint(d.At, "/", d.Hash))
	}
	slices.Sort(all)
	return all
}
