package lineage

import (
	"math"
	"slices"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
)

// A lineage that has run at two sites has a history at each. The state of one site is the newer one
// if it descends from the other's. After a loss neither does, because the lost site had gone beyond
// the replica. The recovery has announced that and has begun later, so its state is the newer one
// too. In all other cases both sites have run, and only the user can choose.

// site says where the newest state of a lineage is.
type site uint8

const (
	inReplica site = iota
	inCluster
	inBoth // each site has results that the other's state does not cover
)

// history has the entries of a lineage's jobs by id.
type history map[string]*metapb.Publication

func historyOf(all []*metapb.Publication) history {
	h := history{}
	for _, p := range all {
		h[p.JobId] = p
	}
	return h
}

// ancestry is a snapshot, followed by the origins of the jobs on the way to it.
type ancestry []*metapb.SnapshotPoint

func (h history) ancestry(at *metapb.SnapshotPoint) (a ancestry) {
	for ; at != nil && a.of(at.JobId) == nil; at = h[at.JobId].GetOrigin() {
		a = append(a, at)
	}
	return a
}

// of returns the point at which a leaves a job, or nil.
func (a ancestry) of(job string) *metapb.SnapshotPoint {
	for _, at := range a {
		if at.JobId == job {
			return at
		}
	}
	return nil
}

// covers reports whether a descends from the snapshot of other, or is equal to it.
func (a ancestry) covers(other ancestry) bool {
	return len(other) == 0 || a.of(other[0].JobId).GetCheckpointId() >= other[0].CheckpointId
}

// beganAfter reports whether a has parted from other with a job that began after other's snapshot.
func (h history) beganAfter(a, other ancestry) bool {
	var began int64
	for _, at := range a {
		if other.of(at.JobId) != nil || h[at.JobId] == nil {
			break
		}
		began = h[at.JobId].BeganAtMs
	}
	return began > other[0].TriggeredAtMs
}

// expects reports whether a site with the history h and the state a knows of the snapshot of other, or
// knows that it has not seen the end of the jobs that have led to it.
func (h history) expects(a, other ancestry) bool {
	if p := h[other[0].JobId]; p.GetHeld() || p.GetCheckpointId() >= other[0].CheckpointId {
		return true
	}
	for _, at := range other {
		if p := h[at.JobId]; p.GetHeld() && p.Elsewhere {
			return true
		}
		if a.of(at.JobId) != nil {
			break
		}
	}
	return false
}

// newerSite compares the state of l, whose newest job is newest, with the snapshot of r.
func newerSite(l *metapb.Lineage, newest *ha.JobState, r Recovery) site {
	here, all := historyOf(l.Published), historyOf(r.merged(l))
	if all[l.JobId] == nil {
		all[l.JobId] = &metapb.Publication{
			JobId: l.JobId, Origin: originOf(newest.Record), BeganAtMs: newest.Record.SubmittedAtMs,
			CheckpointId: math.MaxUint64, CommittedAtMs: math.MaxInt64, // it runs
		}
	}
	last := all[l.JobId].Origin
	if p := all[l.JobId]; p.CheckpointId > 0 {
		last = &metapb.SnapshotPoint{JobId: p.JobId, CheckpointId: p.CheckpointId, TriggeredAtMs: p.CommittedAtMs}
	}
	own, other := all.ancestry(last), all.ancestry(r.Point)
	switch {
	case other.covers(own):
		return inReplica
	case own.covers(other), all.beganAfter(own, other) && here.expects(own, other):
		return inCluster
	case all.beganAfter(other, own) && historyOf(r.Elsewhere).expects(other, own):
		return inReplica
	}
	return inBoth
}

// merged returns the entries of l together with those of the other site. What a cluster knows about
// its own jobs takes precedence, and so does an entry that shows more of a job.
func (r Recovery) merged(l *metapb.Lineage) []*metapb.Publication {
	all := slices.Clone(l.Published)
	for _, p := range r.Elsewhere {
		i := slices.IndexFunc(all, func(known *metapb.Publication) bool { return known.JobId == p.JobId })
		switch {
		case slices.Contains(l.Jobs, p.JobId):
		case i < 0:
			all = append(all, p)
		case all[i].Elsewhere && all[i].Held && (!p.Held || p.CheckpointId > all[i].CheckpointId):
			all[i] = p
		}
	}
	return all
}
