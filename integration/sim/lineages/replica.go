package lineages

import (
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/snapshot/recovery"
	"github.com/weirstream/weir/proto/metapb"
)

// mirror has what has arrived of a site at the other one, under the original paths.
type mirror struct {
	of        *world
	deletes   bool // deletions are replicated
	files     map[file]bool
	snapshots map[string]*snapshot
	manifests map[string]*metapb.Manifest
	results   map[*cut]bool
}

// newMirror replicates each part of the site w with a lag of its own, unless the site is lost.
func (w *world) newMirror() *mirror {
	m := &mirror{
		of: w, deletes: w.chance(0.6), files: map[file]bool{}, snapshots: map[string]*snapshot{},
		manifests: map[string]*metapb.Manifest{}, results: map[*cut]bool{},
	}
	for _, send := range m.parts() {
		lag := pick[time.Duration](w, 1, 1, 3, 10) * time.Second
		w.spawn(&w.users, func() {
			for {
				w.sleep(w.upTo(lag))
				if !w.lost {
					send(0.8)
				}
			}
		})
	}
	return m
}

// parts returns the functions that replicate the parts of the site. Of the manifests, only the given
// share arrives.
func (m *mirror) parts() []func(share float64) {
	w := m.of
	files := func(float64) {
		maps.DeleteFunc(m.files, func(f file, _ bool) bool { return m.deletes && !w.files[f] })
		for f := range w.files {
			if below(f.Folder, w.storage) {
				m.files[f] = true
			}
		}
	}
	snapshots := func(float64) {
		if m.deletes {
			clear(m.snapshots)
		}
		for at, s := range w.snapshots {
			if below(at, w.storage) && !s.deleting {
				m.snapshots[at] = s
			}
		}
	}
	manifests := func(share float64) {
		maps.DeleteFunc(m.manifests, func(at string, _ *metapb.Manifest) bool { return m.deletes && w.manifests[at] == nil })
		for _, at := range keys(w.manifests) {
			if w.chance(share) {
				m.manifests[at] = w.manifests[at]
			}
		}
	}
	results := func(float64) { maps.Copy(m.results, w.results) }
	return []func(float64){files, snapshots, manifests, results}
}

// replica is a mirror whose replication has been stopped for a recovery.
type replica struct {
	of        *world
	root      string
	manifests map[string]*metapb.Manifest
	snapshots map[string]*metapb.CheckpointMetadata
	// last is the last state of the site if the replica is complete, and shows the lineage's end.
	last *cut
}

// nobody owns the folders of a replica, so that no cluster may change them.
const nobody = -1

// receive puts what has arrived of the site from into the store and the output of w. If complete is
// set, it first lets everything arrive.
func (w *world) receive(from *world, complete bool) *replica {
	m := from.mirror
	r := &replica{
		of: from, root: "/" + w.newID("replica"), manifests: map[string]*metapb.Manifest{},
		snapshots: map[string]*metapb.CheckpointMetadata{},
	}
	if complete {
		for _, send := range m.parts() {
			send(1)
		}
		if f := from.newestJob(); from.idle() && f != nil && !f.held && f.checkpointed && m.manifests[f.dir+"/"+f.id].GetEndedAtMs() > 0 {
			r.last = f.state()
		}
	}
	moved := func(at string) string { return r.root + at[len(from.storage):] }
	for f := range m.files {
		f.Folder = moved(f.Folder)
		w.files[f] = true
		w.owners[f.Folder] = nobody
	}
	for at, s := range m.snapshots {
		at = moved(at)
		w.snapshots[at] = &snapshot{cut: s.cut, path: at, job: s.job, id: s.id, savepoint: s.savepoint, files: s.files, metadata: s.metadata}
		r.snapshots[at] = s.metadata
	}
	w.log("%s has of %s (complete=%v): %v", r.root, from.storage, complete, keys(m.snapshots))
	for _, at := range keys(m.manifests) {
		c := m.manifests[at]
		r.manifests[moved(at)] = c
		w.log("%s has the manifest of %s: state %q, successor %q", r.root, c.Job.JobId, c.State, c.Successor)
	}
	maps.Copy(w.results, m.results)
	return r
}

func (r *replica) scan() *recovery.Replica { return recovery.Listed(r.root, r.manifests, r.snapshots) }

// whole reports whether the snapshot at a path has all its files in the replica.
func (r *replica) whole(at string) bool {
	w := r.of
	return !slices.ContainsFunc(w.listed(w.snapshots[at], at), func(f file) bool { return !w.files[f] || !below(f.Folder, r.root) })
}

// manifestOf returns the manifest of a job, or nil.
func (r *replica) manifestOf(id string) *metapb.Manifest { return r.manifests[r.root+"/chk/"+id] }

// lacks reports whether the output of the site lacks a result that a job from the cut c does not
// publish. It stands for the sinks' check of their targets.
func (w *world) lacks(c *cut) bool {
	for c = c.previous; c != nil; c = c.previous {
		if c.published && !w.results[c] {
			return true
		}
	}
	return false
}
