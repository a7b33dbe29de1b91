package retention

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
)

// store is a fake Store with snapshots by folder. The folder /link is a symbolic link to /a.
type store map[string]Snapshot

func (store) Identity(folder string) string {
	if rest, ok := strings.CutPrefix(folder, "/link"); ok {
		return "/a" + rest
	}
	return folder
}

func (s store) Read(folder string) Snapshot {
	if snapshot, ok := s[s.Identity(folder)]; ok {
		return snapshot
	}
	return Snapshot{Status: Missing}
}

func (s store) Checkpoints(folder string) (paths []string, _ bool) {
	for _, p := range slices.Sorted(maps.Keys(s)) {
		if parent(p) == s.Identity(folder) {
			paths = append(paths, p)
		}
	}
	return paths, true
}

func (store) Forgotten() ([]string, bool) { return nil, true }

// put adds a checkpoint that references the given files.
func (s store) put(folder string, files ...string) {
	snapshot := Snapshot{Status: Intact, ID: folder, Base: parent(folder)}
	for _, f := range files {
		snapshot.Files = append(snapshot.Files, File{parent(f), path.Base(f)})
	}
	s[folder] = snapshot
}

// claimer returns a job that was started in CLAIM mode from the snapshot whose path is the
// parameter from. If state is not empty, the job has ended in that state.
func claimer(id, from, state string, checkpoints ...string) Job {
	s := &ha.JobState{Record: &metapb.JobRecord{
		JobId: id, RestoreFrom: from, RestoreId: from, RestoreMode: metapb.RestoreMode_RESTORE_MODE_CLAIM,
	}}
	for _, c := range checkpoints {
		s.Pointers = append(s.Pointers, &metapb.CheckpointPointer{Path: c})
	}
	if state != "" {
		s.Result = &metapb.JobResult{State: state, Cleaned: true}
	}
	return Job{s, "/" + id}
}

// collect executes plans until Collect returns an empty one, and returns the deleted files.
func collect(c *Cluster, s store) (deleted []string) {
	for p := Collect(*c, s); !p.Empty(); p = Collect(*c, s) {
		c.Entries = append(slices.DeleteFunc(c.Entries, func(e *metapb.Retention) bool {
			return slices.Contains(p.Forget, e.JobId) ||
				slices.ContainsFunc(p.Put, func(put *metapb.Retention) bool { return put.JobId == e.JobId })
		}), p.Put...)
		for _, d := range p.Deletions {
			snapshot := s[d.Path]
			snapshot.Status = Deleting
			snapshot.Files = slices.DeleteFunc(snapshot.Files, func(f File) bool {
				return f.Folder == d.Base && slices.Contains(d.Names, f.Name)
			})
			if s[d.Path] = snapshot; d.Last {
				delete(s, d.Path)
			}
			for _, name := range d.Names {
				deleted = append(deleted, d.Base+"/"+name)
			}
		}
	}
	slices.Sort(deleted)
	return deleted
}

// upgradedTwice returns the result of upgrading job a to b and then to c. The checkpoint of c still
// references a file of a, through a symbolic link.
func upgradedTwice(state string) (*Cluster, store) {
	s := store{}
	s.put("/a/chk-1", "/a/1", "/a/2", "/a/3")
	s.put("/b/chk-2", "/a/1", "/a/2", "/b/4")
	s.put("/c/chk-3", "/link/1", "/c/5")
	return &Cluster{Jobs: []Job{
		claimer("b", "/a/chk-1", "FINISHED", "/b/chk-2"), claimer("c", "/b/chk-2", state, "/c/chk-3"),
	}}, s
}

// TestRoots checks that a file of a claimed snapshot is deleted if and only if no snapshot that
// must be kept (no root) references it (I34, I35).
func TestRoots(t *testing.T) {
	const all = "/a/2 /a/3 /b/4"
	for name, c := range map[string]struct {
		state  string // terminal state of job c; "" if it is running
		change func(*Cluster, store)
		want   string
	}{
		"a running job":         {want: all},
		"a retained checkpoint": {state: "CANCELED", want: all},
		"no checkpoint yet":     {change: func(c *Cluster, _ store) { c.Jobs[1].Pointers = nil }, want: "/a/3"},
		"cancelled before its first checkpoint": {
			state: "CANCELED", change: func(c *Cluster, s store) { c.Jobs[1].Pointers = nil; delete(s, "/c/chk-3") },
			want: "/a/3",
		},
		"finished": {state: "FINISHED", want: "/a/1 " + all, change: func(c *Cluster, s store) {
			c.Jobs[1].Pointers, c.Jobs[1].Statistics = nil, &metapb.CheckpointStatistics{Completed: 1}
			delete(s, "/c/chk-3")
		}},
		"a submission": {
			change: func(c *Cluster, _ store) { c.Protections = []Protection{{Job: "d", Snapshot: "/b/chk-2"}} }, want: "/a/3",
		},
		"an upgrade": {
			change: func(c *Cluster, _ store) { c.Protections = []Protection{{Job: "c", Folder: "/b"}} }, want: "/a/3",
		},
		"a clean-up that is not done": {
			change: func(c *Cluster, _ store) { c.Jobs[0].Result.Cleaned = false }, want: "/a/3",
		},
		"a sibling checkpoint": {
			change: func(_ *Cluster, s store) { s.put("/a/chk-0", "/a/3") }, want: "/a/2 /b/4",
		},
		"an unreadable sibling": {
			change: func(_ *Cluster, s store) { s["/a/chk-0"] = Snapshot{} }, want: "/b/4",
		},
		"an unreadable root": {change: func(_ *Cluster, s store) { s["/c/chk-3"] = Snapshot{} }},
		"a root that is missing": {state: "CANCELED", change: func(_ *Cluster, s store) {
			delete(s, "/c/chk-3")
		}},
		"a root that another cluster has claimed": {state: "CANCELED", change: func(_ *Cluster, s store) {
			s["/c/chk-3"] = Snapshot{Status: Deleting}
		}},
		"a sibling that another cluster has claimed": {want: "/a/2 /b/4", change: func(_ *Cluster, s store) {
			s["/a/chk-0"] = Snapshot{Status: Deleting, Base: "/a", Files: []File{{"/a", "3"}}}
		}},
		"an unreadable root of 0.1 whose predecessors are forgotten": {change: func(c *Cluster, s store) {
			c.Jobs, s["/x/chk-9"] = append(c.Jobs, claimer("x", "/w/chk-8", "FAILED", "/x/chk-9")), Snapshot{}
		}},
		"a held job that references the files": {state: "CANCELED", change: func(c *Cluster, _ store) {
			c.HeldLineages = map[string]bool{"c": true}
		}},
		"a held lineage whose earlier job is forgotten": {state: "CANCELED", change: func(c *Cluster, _ store) {
			c.Entries = []*metapb.Retention{{JobId: "b", Claim: metapb.Retention_CLAIM_RELEASED, Snapshot: "/a/chk-1"}}
			c.Jobs = c.Jobs[1:]
			c.Jobs[0].Record.RestoreFolders = []string{"/b"}
			c.HeldLineages = map[string]bool{"b": true, "c": true}
		}},
		"another lineage is held": {want: all, change: func(c *Cluster, _ store) {
			c.HeldLineages = map[string]bool{"x": true}
		}},
		"unreadable HA metadata": {change: func(c *Cluster, _ store) { c.Incomplete = true }},
		"no claim": {
			change: func(c *Cluster, _ store) { c.Jobs[0].Record.RestoreMode = metapb.RestoreMode_RESTORE_MODE_LEGACY },
			want:   "/b/4",
		},
		"another snapshot at the path": {
			change: func(c *Cluster, _ store) { c.Jobs[0].Record.RestoreId = "other" }, want: "/b/4",
		},
		"a claim of 0.1": {
			change: func(c *Cluster, _ store) { c.Jobs[0].Record.RestoreId = "" }, want: all,
		},
		"a claim that 0.1 has executed": {
			change: func(c *Cluster, _ store) {
				c.Jobs[0].Record.RestoreId, c.Jobs[0].Record.SourceReleased = "",
					true
			}, want: "/b/4",
		},
	} {
		cluster, s := upgradedTwice(c.state)
		if c.change != nil {
			c.change(cluster, s)
		}
		if got := strings.Join(collect(cluster, s), " "); got != c.want {
			t.Errorf("%s: deleted %s, want %s", name, cmp.Or(got, "nothing"), cmp.Or(c.want, "nothing"))
		}
	}
}

// TestAfterTheHistory checks that a retained checkpoint still protects its files after all jobs
// have left the job history, and that everything is cleaned up once the user deletes the
// checkpoint.
func TestAfterTheHistory(t *testing.T) {
	c, s := upgradedTwice("CANCELED")
	if c.Settled(c.Jobs[1]) {
		t.Error("a job may be forgotten before its entry is persisted")
	}
	collect(c, s)
	if !c.Settled(c.Jobs[0]) || !c.Settled(c.Jobs[1]) {
		t.Errorf("entries %v", c.Entries)
	}
	c.Jobs = nil
	if deleted, by := collect(c, s), Find(*c, s).NeededBy("/a/chk-1", false); len(deleted) > 0 ||
		!slices.Equal(by, []string{"c"}) {
		t.Errorf("deleted %q, needed by %q", deleted, by)
	}
	delete(s, "/c/chk-3")
	if deleted := collect(c, s); len(deleted) > 0 {
		t.Errorf("deleted %q, although the checkpoint may only be out of reach", deleted)
	}
	disposed := c.Disposed(s, "/c/chk-3")
	c.Entries[slices.IndexFunc(c.Entries, func(e *metapb.Retention) bool { return e.JobId == "c" })] = disposed
	if deleted := collect(c, s); !slices.Equal(deleted, []string{"/a/1"}) || len(s) > 0 || len(c.Entries) > 0 {
		t.Errorf("deleted %q; left: %v, %v", deleted, s, c.Entries)
	}
}

// TestLateArrival checks that a claimed checkpoint that is missing while its lineage is held remains a
// root, and is deleted after the release if it has arrived.
func TestLateArrival(t *testing.T) {
	c, s := upgradedTwice("CANCELED")
	c.HeldLineages = map[string]bool{"b": true, "c": true}
	late := s["/b/chk-2"]
	delete(s, "/b/chk-2")
	deleted := collect(c, s)
	s["/b/chk-2"] = late
	if by := Find(*c, s).NeededBy("/a/chk-1", false); len(deleted) > 0 || !slices.Contains(by, "b") {
		t.Errorf("deleted %q, needed by %q", deleted, by)
	}
	c.HeldLineages = nil
	if deleted := collect(c, s); !slices.Equal(deleted, []string{"/a/2", "/a/3", "/b/4"}) {
		t.Errorf("deleted %q after the release", deleted)
	}
}

// TestHeldSchedule checks that an expired savepoint stays while its lineage is held.
func TestHeldSchedule(t *testing.T) {
	s := store{"/sp/1": {Status: Intact, ID: "1", Base: "/sp/1"}}
	c := Cluster{Schedules: []*metapb.Schedule{{Savepoints: []*metapb.ScheduledSavepoint{
		{JobId: "a", Path: "/sp/1", SnapshotId: "1", State: metapb.ScheduledSavepoint_STATE_EXPIRED},
	}}}}
	for _, held := range []bool{true, false} {
		c.HeldLineages = map[string]bool{"a": held}
		if p := Collect(c, s); p.Empty() != held {
			t.Errorf("held %v: %+v", held, p)
		}
	}
}
