package recovery

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

func (s *site) remove(name string) { ok(0, os.RemoveAll(filepath.Join(s.root, name))) }

func (s *site) stop() {
	s.kind = stream.StopBarrier
	s.savepoint()
	s.kind = 0
}

// startOther begins another lineage.
func (s *site) startOther(digit, name string) {
	id := strings.Repeat(digit, 32)
	s.runs, s.jobs = nil, append(s.jobs, &metapb.Manifest{Lineage: id, Job: &metapb.JobRecord{JobId: id, Name: name}})
	s.describe(len(s.jobs) - 1)
}

func hasNote(l *Lineage, text string) bool {
	return strings.Contains(strings.Join(l.Notes, "\n"), text)
}

func TestDrillIsNotListed(t *testing.T) {
	s := newSite(t)
	s.startOther("a", job.DrillPrefix+"orders")
	s.checkpoint(false)
	s.savepoint()
	for _, gone := range []string{"nothing", s.folder(0) + "/_job", "checkpoints"} {
		s.remove(gone)
		if all := lineagesIn(t, s.root); len(all) > 0 {
			t.Errorf("without %s: %+v", gone, all[0])
		}
	}
}

func TestOnlySavepoints(t *testing.T) {
	s := newSite(t)
	s.start()
	s.savepoint()
	older := s.taken[0].folder
	s.start()
	s.savepoint()
	newer := s.taken[len(s.taken)-1]
	s.remove("checkpoints")
	check := func(want string) {
		t.Helper()
		if all := lineagesIn(t, s.root); len(all) != 1 || all[0].State != StateUnknown || all[0].Name != "orders" ||
			all[0].Problem == "" || all[0].Snapshot != filepath.Join(s.root, want) {
			t.Errorf("want one lineage with %s: %+v", want, all)
		}
	}
	check(newer.folder)
	s.remove(newer.needs[1])
	check(older)
}

// TestStopWithoutEnd checks a replica that has missed the last manifest of a stopped job.
func TestStopWithoutEnd(t *testing.T) {
	s := newSite(t)
	s.start()
	s.checkpoint(false)
	s.stop()
	if l := lineagesIn(t, s.root)[0]; l.State != api.StateFinished || len(l.Sinks) > 0 {
		t.Errorf("stopped: %+v", l)
	}
	s.checkpoint(false)
	if l := lineagesIn(t, s.root)[0]; l.State != api.StateRunning {
		t.Errorf("the stop was aborted: %+v", l)
	}
	s.start()
	s.stop()
	s.remove(s.folder(1))
	if all := lineagesIn(t, s.root); len(all) != 1 || all[0].State != api.StateFinished {
		t.Errorf("its successor is stopped: %+v", all[0])
	}
	s.remove(s.folder(0) + "/_job/manifest-2")
	if all := lineagesIn(t, s.root); len(all) != 2 || all[0].State != StateUnknown || all[1].State != api.StateFinished {
		t.Errorf("a later job of that name is stopped: %+v", all)
	}
}

func TestStaleLineage(t *testing.T) {
	s := newSite(t)
	s.start()
	s.checkpoint(false)
	s.startOther("a", "payments")
	s.next = 60
	s.checkpoint(false)
	if all := lineagesIn(t, s.root); !hasNote(all[0], "1m0s older than the replica's newest") || hasNote(all[1], "older than") {
		t.Errorf("%+v, %+v", all[0], all[1])
	}
}

func TestLinkedCheckpointFolder(t *testing.T) {
	s, root := newSite(t), t.TempDir()
	s.start()
	s.checkpoint(false)
	s.start()
	s.checkpoint(false)
	ok(0, os.Symlink(filepath.Join(s.root, "checkpoints"), filepath.Join(root, "checkpoints")))
	ok(0, os.Symlink(root, filepath.Join(root, "self")))
	all := lineagesIn(t, root)
	if len(all) != 1 {
		t.Fatalf("%d lineages", len(all))
	}
	if l := all[0]; l.Problem != "" || l.Checkpoint != s.next || !hasNote(l, "symbolic link") {
		t.Errorf("%+v", l)
	}
}

// TestIncludedSavepoint checks that a savepoint of the recovering cluster takes its place among the
// replica's older snapshots.
func TestIncludedSavepoint(t *testing.T) {
	s := newSite(t)
	s.start()
	s.checkpoint(false)
	s.savepoint()
	s.checkpoint(false)
	at := func(i int) string { return filepath.Join(s.root, s.taken[i].folder) }
	r := ok(Scan(t.Context(), filepath.Join(s.root, "checkpoints")))
	r.Include(at(1))
	if f := ok(r.Facts(t.Context(), s.jobs[0].Lineage, at(2))); len(f.Older) != 2 || f.Older[0] != at(1) || f.Older[1] != at(0) {
		t.Errorf("the older snapshots are %q", f.Older)
	}
}
