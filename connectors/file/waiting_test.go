package file

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/weirstream/weir/statebackend/objstore"
)

// TestStopPublishesAll: no job may continue from a stop, so its checkpoint leaves nothing waiting.
func TestStopPublishesAll(t *testing.T) {
	held, growing := t.TempDir(), t.TempDir()
	owned := checkpoints{objstore.NewMemory(t.Name())}
	for _, sink := range []*SinkOf[string]{holding(held, RollInterval(time.Hour)), LineSink(growing, RollInterval(time.Hour))} {
		a, err := openSink(t, sink, owned, testJob, 1, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		a.write(0, "a")
		a.prepare(1)
		a.commit(1)
		a.write(0, "b")
		a.setups[0].Runtime().Stopping = true
		a.prepare(2)
		a.commit(2)
	}
	lines, _ := compacted(t, held)
	same(t, lines, []string{"a", "b"})
	lines, hidden := finished(t, growing)
	if same(t, lines, []string{"a", "b"}); len(hidden) > 0 || len(owned.names(t)) > 0 {
		t.Errorf("left waiting: %q, %q", hidden, owned.names(t))
	}
}

// TestFirstCheckpointReleasesSnapshot: the first checkpoint of a job lists no batch of the snapshot
// that the job was started from.
func TestFirstCheckpointReleasesSnapshot(t *testing.T) {
	dir, owned := t.TempDir(), checkpoints{objstore.NewMemory(t.Name())}
	a, err := openSink(t, holding(dir, RollInterval(time.Hour)), owned, testJob, 1, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	a.write(0, "a")
	from := a.prepare(1)
	from.subtasks[0].Owned[0].BasePath = "savepoint"
	b, err := openSink(t, holding(dir, RollInterval(time.Hour)), owned, "fedcba987654", 1, 2, from)
	if err != nil {
		t.Fatal(err)
	}
	if left := b.prepare(2).subtasks[0].Owned; len(left) > 0 {
		t.Errorf("the first checkpoint lists %v", left)
	}
	b.commit(2)
	lines, _ := compacted(t, dir)
	same(t, lines, []string{"a"})
}

// TestForkKeepsToItsFolder: a job that starts from another job's snapshot publishes the part of a
// growing file in its own folder, whether the other job runs, has ended, or has published the file.
func TestForkKeepsToItsFolder(t *testing.T) {
	for name, then := range map[string]func(*attempt){
		"runs":      func(*attempt) {},
		"ended":     (*attempt).close,
		"published": func(a *attempt) { a.writers[0].ended = true; a.write(0, "b"); a.prepare(2); a.commit(2) },
	} {
		t.Run(name, func(t *testing.T) {
			production, test := t.TempDir(), t.TempDir()
			a := mustOpen(t, production, 1, 1, nil, RollInterval(time.Hour))
			a.write(0, "a")
			from := a.prepare(1)
			then(a)
			before, hiddenBefore := finished(t, production)
			fork, err := openIn(t, "fedcba987654", test, 1, 2, from, RollInterval(time.Hour))
			if err != nil {
				t.Fatal(err)
			}
			fork.prepare(2)
			fork.commit(2)
			lines, _ := finished(t, test)
			same(t, lines, []string{"a"})
			if after, hidden := finished(t, production); !slices.Equal(after, before) || !slices.Equal(hidden, hiddenBefore) {
				t.Errorf("the other folder has %q and %q, had %q and %q", after, hidden, before, hiddenBefore)
			}
		})
	}
}

// TestArchivedSubfolder: a job starts although a consumer has moved away the subfolder of a file
// that its checkpoint lists.
func TestArchivedSubfolder(t *testing.T) {
	dir := t.TempDir()
	sink := LineSink(dir).In(func(string) string { return "day=1" })
	a, err := openSink(t, sink, nil, testJob, 1, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	a.write(0, "a")
	from := a.prepare(1)
	a.commit(1)
	if err := os.Rename(filepath.Join(dir, "day=1"), filepath.Join(t.TempDir(), "archived")); err != nil {
		t.Fatal(err)
	}
	if _, err := openSink(t, sink, nil, testJob, 1, 2, from); err != nil {
		t.Error(err)
	}
}
