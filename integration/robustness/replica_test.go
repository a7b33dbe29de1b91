//go:build cluster && servers

package robustness

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/integration/harness"
)

// replica copies a folder as the replication of a bucket does. Each new, changed or deleted file
// arrives after a random delay. Only the changes of one file keep their order. A copy has the time
// at which it was made.
type replica struct {
	from, to string
	rand     *rand.Rand
	now      int                    // counts the scans
	seen     map[string]fs.FileInfo // the files of the last scan, by their relative paths
	pending  []change               // in the order of their arrival
	keeps    bool                   // deletions are not replicated
}

// change is a version of a file that is on its way to a replica.
type change struct {
	name   string
	due    int    // the scan after which it arrives
	staged string // a file with the content; "" for a deletion
}

// scanInterval is the pause between two scans, and so the unit of a replica's lag.
const scanInterval = 50 * time.Millisecond

// newReplica returns a replica that is up to date.
func newReplica(t testing.TB, from, to string, seed uint64) *replica {
	t.Helper()
	r := &replica{from: from, to: to, rand: rand.New(rand.NewPCG(seed, 0))}
	if err := errors.Join(os.MkdirAll(to, 0o700), os.MkdirAll(r.staging(), 0o700), r.scan(0)); err != nil {
		t.Fatal(err)
	}
	r.catchUp(t)
	return r
}

func (r *replica) staging() string { return r.to + ".staging" }

// follow replicates in the background while during runs. A change takes up to lag scans. Those that
// have not arrived in the end stay pending.
func (r *replica) follow(t testing.TB, lag int, during func()) {
	t.Helper()
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for !closedWithin(stop, scanInterval) {
			if err := errors.Join(r.scan(lag), r.apply(func(c change) bool { return c.due <= r.now })); err != nil {
				t.Errorf("replicate %s: %v", r.from, err)
				return
			}
		}
	}()
	defer func() {
		close(stop)
		<-stopped
	}()
	during()
}

// scan adds the changes since the last scan to those that are pending.
func (r *replica) scan(lag int) error {
	r.now++
	found := map[string]fs.FileInfo{}
	err := filepath.WalkDir(r.from, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && !strings.HasSuffix(path, ".tmp") {
			err = r.look(path, found, lag)
		}
		if errors.Is(err, fs.ErrNotExist) { // it was deleted during the walk
			return nil
		}
		return err
	})
	for _, name := range slices.Sorted(maps.Keys(r.seen)) {
		if found[name] == nil && !r.keeps {
			r.send(change{name: name}, lag)
		}
	}
	r.seen = found
	return err
}

// look adds a file to found, and sends it if it is new or has changed.
func (r *replica) look(path string, found map[string]fs.FileInfo, lag int) error {
	name := strings.TrimPrefix(path, r.from)
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if old := r.seen[name]; old == nil || old.Size() != info.Size() || !old.ModTime().Equal(info.ModTime()) {
		staged, err := r.stage(path)
		if err != nil {
			return err
		}
		r.send(change{name: name, staged: staged}, lag)
	}
	found[name] = info
	return nil
}

// stage copies a file to the staging folder. Programs are large and never change, so they are linked.
func (r *replica) stage(path string) (staged string, _ error) {
	f, err := os.CreateTemp(r.staging(), "")
	if err != nil {
		return "", err
	}
	defer f.Close()
	if filepath.Base(filepath.Dir(path)) == "objects" || strings.HasPrefix(filepath.Base(path), "program-") {
		return f.Name(), errors.Join(os.Remove(f.Name()), os.Link(path, f.Name()))
	}
	source, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer source.Close()
	_, err = f.ReadFrom(source)
	return f.Name(), err
}

func (r *replica) send(c change, lag int) {
	c.due = r.now + r.rand.IntN(lag+1)
	for _, earlier := range r.pending {
		if earlier.name == c.name {
			c.due = max(c.due, earlier.due)
		}
	}
	r.pending = append(r.pending, c)
	slices.SortStableFunc(r.pending, func(a, b change) int { return cmp.Compare(a.due, b.due) })
}

// apply lets the pending changes arrive that arrives selects.
func (r *replica) apply(arrives func(change) bool) (err error) {
	r.pending = slices.DeleteFunc(r.pending, func(c change) bool {
		if !arrives(c) {
			return false
		}
		if path := r.to + c.name; c.staged == "" {
			err = errors.Join(err, os.Remove(path))
		} else {
			err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.Rename(c.staged, path))
		}
		return true
	})
	return err
}

func (r *replica) deliver(t testing.TB, arrives func(change) bool) {
	t.Helper()
	if err := r.apply(arrives); err != nil {
		t.Fatal(err)
	}
}

// catchUp lets all pending changes arrive.
func (r *replica) catchUp(t testing.TB) {
	t.Helper()
	r.deliver(t, func(change) bool { return true })
}

// lastScan is a scan after the writer of the folder has ended or was frozen.
func (r *replica) lastScan(t testing.TB, lag int) {
	t.Helper()
	if err := r.scan(lag); err != nil {
		t.Fatal(err)
	}
}

// advance lets the next few changes arrive. It reports whether any were pending.
func (r *replica) advance(t testing.TB) bool {
	t.Helper()
	if len(r.pending) == 0 {
		return false
	}
	due := r.pending[len(r.pending)/3].due
	r.deliver(t, func(c change) bool { return c.due <= due })
	return true
}

// TestReplica checks that a replica does lag and reorder, and equals its folder in the end.
func TestReplica(t *testing.T) {
	from, to := t.TempDir(), filepath.Join(t.TempDir(), "replica")
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(from, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("deleted", "")
	r := newReplica(t, from, to, 1)
	if err := os.Remove(filepath.Join(from, "deleted")); err != nil {
		t.Fatal(err)
	}
	const names = "abcdefghijklmnopqrstuvwxyz"
	for i, name := range names {
		write(string(name), names[i:])
		write("rewritten", names[:i])
		r.lastScan(t, 20)
	}
	reordered := false
	for r.advance(t) {
		arrived := ""
		for _, name := range names {
			if _, err := os.Stat(filepath.Join(to, string(name))); err == nil {
				arrived += string(name)
			}
		}
		reordered = reordered || !strings.HasPrefix(names, arrived)
	}
	want := harness.Digests{}
	for path, digest := range harness.DigestsOf(t, from) {
		want[to+strings.TrimPrefix(path, from)] = digest
	}
	if changes := want.Changes(harness.DigestsOf(t, to)); !reordered || len(changes) > 0 {
		t.Errorf("reordered: %t; differences: %q", reordered, changes)
	}
}
