package file

import (
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
)

var keyedSeeds = flag.Uint64("keyed-seeds", 40, "number of seeds of TestKeyedStateAgainstOracle")

// mapKeyedState is a connector.KeyedState that counts its accesses.
type mapKeyedState struct {
	entries  map[uint64][]byte
	accesses int
	err      error
}

func newMapKeyedState(from map[uint64][]byte) *mapKeyedState {
	a := &mapKeyedState{entries: map[uint64][]byte{}}
	maps.Copy(a.entries, from)
	return a
}

func (a *mapKeyedState) Get(key uint64) []byte {
	a.accesses++
	if a.err != nil {
		return nil
	}
	return a.entries[key]
}

func (a *mapKeyedState) Put(key uint64, value []byte) {
	a.accesses++
	a.entries[key] = slices.Clone(value)
}

func (a *mapKeyedState) Delete(key uint64) {
	a.accesses++
	delete(a.entries, key)
}

func (a *mapKeyedState) Each(f func(uint64, []byte)) {
	for _, key := range slices.Sorted(maps.Keys(a.entries)) {
		a.accesses++
		f(key, a.entries[key])
	}
}

func (a *mapKeyedState) Err() error { return a.err }

func limitWorkingSet(t *testing.T, n int) {
	before := maxWorkingSet
	maxWorkingSet = n
	t.Cleanup(func() { maxWorkingSet = before })
}

func memoryWithKeyedState(store *mapKeyedState) *memory {
	m := newMemory()
	m.keyed.open(store)
	return m
}

func snapshotMemory(t testing.TB, m *memory) []byte {
	t.Helper()
	b, err := m.snapshot()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// beginListing filters a listing as the goroutine of Watch does. The result takes it, gives the new files
// fingerprints, and returns them.
func beginListing(m *memory, files func(func(watchedFile) bool)) func(at time.Time) []foundFile {
	number := m.keyed.present.newListing()
	var changes []watchedFile
	for f := range files {
		if !m.keyed.present.mark(&f, number) {
			changes = append(changes, f)
		}
	}
	return func(at time.Time) []foundFile {
		m.filtered = number
		unknown := m.compare(changes, at, ignoreChange)
		var found []foundFile
		finishSamples(m)
		for i := range m.stepper.upTo(len(unknown)) {
			found = append(found, m.remember(unknown[i:i+1])...)
			finishSamples(m)
		}
		return found
	}
}

func finishSamples(m *memory) {
	for _, s := range m.wanted {
		s.own = fingerprint{length: s.file.size, ends: uint32(s.file.mtime)}
		close(s.done)
	}
	m.wanted = nil
}

// contents returns what m knows, wherever that is.
func contents(m *memory) (all []string) {
	add := func(path string, known []knownFile) {
		all = append(all, fmt.Sprintf("%s %x", path, appendEntry(nil, 0, "-", known)))
	}
	for path, known := range m.files {
		add(path, known)
	}
	m.keyed.each(func(key uint64, _ []byte, path string, known []knownFile) {
		if key < forgottenKeys {
			add(path, known)
		}
	})
	for _, f := range m.forgotten {
		add("forgotten "+f.path, []knownFile{f.knownFile})
	}
	slices.Sort(all)
	return all
}

// TestKeyedStateAgainstOracle: with keyed state, Watch finds and knows the same files as without
// it.
func TestKeyedStateAgainstOracle(t *testing.T) {
	for seed := range testsize.Seeds(*keyedSeeds) {
		limitWorkingSet(t, int(seed%5))
		limitSteps(t, 1+int(seed%7), maxUnread)
		compareWithOracle(t, seed)
	}
}

func compareWithOracle(t *testing.T, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 0))
	store := newMapKeyedState(nil)
	m, oracle := memoryWithKeyedState(store), newMemory()
	state, oracleState, entries := m.encode(), oracle.encode(), maps.Clone(store.entries)
	roots := [][]string{{"/missing"}, {"s3://b", "s3a://b"}}[seed%2]
	root, pattern := roots[0], "/"
	folder := make([]watchedFile, 12)
	now := time.Unix(1, 0)
	for step := range 150 {
		now = now.Add(time.Duration(1+rnd.IntN(48)) * time.Hour)
		f := &folder[rnd.IntN(len(folder))]
		switch rnd.IntN(8) {
		case 0, 1, 2:
			*f = watchedFile{foundFile{"exists", 1 + rnd.Int64N(2), now.UnixNano()}, origin{born: now.UnixNano()}}
		case 3:
			f.size = rnd.Int64N(3)
			f.mtime = now.UnixNano()
		case 4:
			f.path = ""
		case 5, 6:
			state, oracleState = snapshotMemory(t, m), oracle.encode()
			entries = maps.Clone(store.entries)
		case 7:
			store = newMapKeyedState(entries)
			m, oracle = memoryWithKeyedState(store), newMemory()
			if err := errors.Join(m.decode(state), oracle.decode(oracleState)); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			root, pattern = roots[rnd.IntN(len(roots))], []string{"/", "/", "/0/"}[rnd.IntN(3)]
			m.respell(newSelection([]string{root + pattern}))
			oracle.respell(newSelection([]string{root + pattern}))
		}
		var listed []watchedFile
		for i, f := range folder[:min(len(folder), rnd.IntN(60))] { // a part may be unavailable
			path := fmt.Sprintf("%s/%d/%d", root, i%2, i)
			if f.path == "" || !strings.HasPrefix(path, root+pattern) {
				continue
			}
			if isRemote(root) {
				f = watchedFile{foundFile: foundFile{size: f.size}}
			}
			f.path = path
			listed = append(listed, f)
		}
		var takes []func(time.Time) []foundFile
		for range 1 + rnd.IntN(2) { // the next listing may run before this one is taken
			takes = append(takes, beginListing(m, slices.Values(listed)))
		}
		for _, take := range takes {
			var got []foundFile
			m.stepper.start(func() { got = take(now) })
			for m.stepper.running() {
				m.stepper.step()
				if rnd.IntN(4) == 0 {
					snapshotMemory(t, m)
				}
			}
			want := beginListing(oracle, slices.Values(listed))(now)
			if !slices.Equal(got, want) {
				t.Fatalf("seed %d, step %d: found %v, want %v", seed, step, got, want)
			}
			if rnd.IntN(2) == 0 {
				snapshotMemory(t, m) // of a checkpoint that is aborted
			}
		}
		if got, want := contents(m), contents(oracle); !slices.Equal(got, want) {
			t.Fatalf("seed %d, step %d: known files (-want +got):\n%s", seed, step, cmp.Diff(want, got))
		}
	}
}

// numberedFiles is a listing of files whose names are like UUIDs.
func numberedFiles(from, to int) func(func(watchedFile) bool) {
	return func(yield func(watchedFile) bool) {
		for i := from; i < to; i++ {
			path := fmt.Sprintf("/data/incoming/%016x-%016x.json", uint64(i)*0x9e3779b97f4a7c15, uint64(i)*0xc2b2ae3d27d4eb4f)
			at := 1.7e18 + int64(i)*1e9
			if !yield(watchedFile{foundFile{path, 1000, at}, origin{born: at}}) {
				return
			}
		}
	}
}

// TestCheckpointFollowsChanges: old files cost a listing and a snapshot no access to the keyed
// state, whether they are present, missing or forgotten.
func TestCheckpointFollowsChanges(t *testing.T) {
	testsize.Large(t)
	const n = maxForgotten
	store := newMapKeyedState(nil)
	m := memoryWithKeyedState(store)
	now := time.Unix(1, 0)
	look := func(from, to int, after time.Duration) []byte {
		store.accesses = 0
		now = now.Add(after)
		beginListing(m, numberedFiles(from, to))(now)
		return snapshotMemory(t, m)
	}
	look(0, 3*n, 0)
	look(n, 3*n, time.Hour)
	look(n+1, 3*n, time.Hour)
	look(2*n, 3*n, rememberGone)
	state := look(2*n+1, 3*n+1, time.Hour) // one file each is new, missing, forgotten and dropped
	if store.accesses > 20 || len(state) > 40 || !m.incomplete {
		t.Errorf("%d accesses and %d bytes of list state; a file was dropped: %v", store.accesses, len(state), m.incomplete)
	}
	want := contents(m)
	restored := memoryWithKeyedState(store)
	if err := restored.decode(state); err != nil || !slices.Equal(contents(restored), want) {
		t.Errorf("the restored files differ: %v", err)
	}
}

// TestDamagedKeyedState: entries that are lost, changed or unreadable are an error, not new files.
func TestDamagedKeyedState(t *testing.T) {
	limitWorkingSet(t, 0)
	j, a, _ := afterFirstSite(t, true, -1)
	j.must(j.start(false, a))
	failure := errors.New("disk failed")
	j.store.err = failure
	j.must(os.Chtimes(a+"/1", time.Time{}, time.Unix(1, 0)))
	if err := j.look(time.Now()); !errors.Is(err, failure) || len(j.e.left) > 0 {
		t.Errorf("with unreadable keyed state: %v, and %d ranges", err, len(j.e.left))
	}
	if _, err := j.e.Snapshot(nil); !errors.Is(err, failure) {
		t.Errorf("snapshot with unreadable keyed state: %v", err)
	}
	if err := newMemory().decode(j.enumerator[1]); !operator.IsFatal(err) {
		t.Errorf("without keyed state: %v", err)
	}
	for _, value := range j.spilled {
		value[len(value)-1]++
	}
	j.refused("it has 1 of 1", a)
	clear(j.spilled)
	j.refused("it has 0 of 1", a)
}

// TestSharedKeyedState: the sources within one wrapper keep their files apart, even if keys
// collide.
func TestSharedKeyedState(t *testing.T) {
	store := newMapKeyedState(nil)
	var states [][]byte
	for i := range 2 {
		m := memoryWithKeyedState(store)
		for f := range numberedFiles(0, 3) {
			store.Put(m.keyed.storeKey(pathKey(f.path)), appendEntry(nil, m.keyed.owner+1, "/other", []knownFile{{}}))
		}
		beginListing(m, numberedFiles(0, 300+i))(time.Unix(1, 0))
		states = append(states, snapshotMemory(t, m))
	}
	for i, state := range states {
		m := memoryWithKeyedState(store)
		err := m.decode(state)
		if found := beginListing(m, numberedFiles(0, 302))(time.Unix(2, 0)); err != nil || len(found) != 2-i {
			t.Errorf("source %d finds %d files: %v", i, len(found), err)
		}
		m.keyed.clear()
	}
	if len(store.entries) != 6 {
		t.Errorf("%d entries are left, want the 6 of others", len(store.entries))
	}
}

// TestKeyedStateGolden fixes the persisted layouts and keys.
func TestKeyedStateGolden(t *testing.T) {
	const state = "84" + "0502" + "9cb6d6b7d3d39df48a01" + "00000100032f642f"
	entries := map[uint64]string{
		0x0ae876999b01fc56: "05000000" + "00042f642f61" + "0a000000003000",
		0x8000000500000000: "05000000" + "00042f642f62" + "02000000030000",
	}
	limitWorkingSet(t, 0)
	store := newMapKeyedState(nil)
	m := memoryWithKeyedState(store)
	m.keyed.owner = 5
	m.roots = []string{"/d"}
	m.files["/d/a"] = []knownFile{{size: 9, aside: true, partial: true}}
	m.forgotten = []pathFile{{"/d/b", knownFile{size: 1, gone: 3}}}
	want := contents(m)
	b := snapshotMemory(t, m)
	if hex.EncodeToString(b) != state || !maps.EqualFunc(store.entries, entries, func(b []byte, s string) bool { return hex.EncodeToString(b) == s }) {
		t.Fatalf("encoded %x with %x", b, store.entries)
	}
	m = memoryWithKeyedState(store)
	if err := m.decode(b); err != nil || !slices.Equal(contents(m), want) {
		t.Errorf("decoded %v, %v; want %v", contents(m), err, want)
	}
}
