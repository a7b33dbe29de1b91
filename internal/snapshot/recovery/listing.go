package recovery

import (
	"context"
	"maps"
	"path"
	"slices"

	"github.com/weirstream/weir/proto/metapb"
)

// This file lets the simulation of lineages judge a replica that is in no store.

// Listed is like Scan for a replica whose contents have been read. manifests and snapshots are keyed
// by their folders.
func Listed(root string, manifests map[string]*metapb.Manifest, snapshots map[string]*metapb.CheckpointMetadata) *Replica {
	r := &Replica{root: root, jobs: map[string]*jobFolder{}}
	folder := func(at string) *jobFolder {
		if r.jobs[at] == nil {
			r.jobs[at] = &jobFolder{id: path.Base(at), path: at}
		}
		return r.jobs[at]
	}
	for at, m := range manifests {
		folder(at).manifest = m
	}
	for _, at := range slices.Sorted(maps.Keys(snapshots)) {
		m := snapshots[at]
		s := &snapshot{path: at, job: m.JobId, checkpoint: m.CheckpointId, savepoint: m.SelfContained, meta: m}
		if s.savepoint {
			r.savepoints = append(r.savepoints, s)
			continue
		}
		j := folder(path.Dir(at))
		j.checkpoints = append(j.checkpoints, s)
		slices.SortFunc(j.checkpoints, newerFirst)
	}
	return r
}

// Newest returns the first snapshot of the lineage id that is usable, in the order in which Lineages
// tries them, and the manifest of the job whose program continues from it. m is nil if there is none.
func (r *Replica) Newest(ctx context.Context, id string, usable func(at string) bool) (at string, m *metapb.Manifest, _ error) {
	all, err := r.candidates(ctx, &Lineage{ID: id, jobs: r.lineages()[id]})
	for _, c := range all {
		if usable(c.path) {
			return c.path, c.by.manifest, nil
		}
	}
	return "", nil, err
}
