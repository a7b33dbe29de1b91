package lineage

import (
	"cmp"
	"math"
	"slices"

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

// crosses reports whether the job p has started from a snapshot of another site than its own.
func (h history) crosses(p *metapb.Publication) bool {
	before := h[p.Origin.GetJobId()]
	return before != nil && before.Elsewhere != p.Elsewhere
}

// parting returns the last job whose start has preferred a to other, or nil. That is the job with
// which a has parted from other, or a later job that has taken a from one site to the other.
func (h history) parting(a, other ancestry) (found *metapb.Publication) {
	for _, at := range a {
		p := h[at.JobId]
		if other.of(at.JobId) != nil || p == nil {
			break
		}
		found = p
		if h.crosses(p) {
			break
		}
	}
	return found
}

// lastAt returns the last of the jobs that have begun before a time, in ms, at the other site or, if
// elsewhere is false, on this cluster. It returns nil if there is none.
func (h history) lastAt(jobs []*metapb.Publication, elsewhere bool, before int64) (last *metapb.Publication) {
	for _, p := range jobs {
		if h[p.JobId].GetElsewhere() == elsewhere && p.BeganAtMs < before && p.BeganAtMs >= last.GetBeganAtMs() {
			last = p
		}
	}
	return last
}

// givesUp reports whether a site with the state a and the entries known has left the state other behind
// knowingly. It has then seen that snapshot, or has seen no end of the lineage at the snapshot's site.
func (h history) givesUp(known []*metapb.Publication, a, other ancestry) bool {
	at := other[0]
	start := h.parting(a, other)
	if start.GetBeganAtMs() <= at.TriggeredAtMs {
		return false
	}
	for _, p := range h {
		if p.Elsewhere == start.Elsewhere && p.BeganAtMs > start.BeganAtMs && h.crosses(p) && !h.crosses(start) {
			return false // only this later recovery may have told the site of other
		}
	}
	if p := historyOf(known)[at.JobId]; p.GetHeld() || p.GetCheckpointId() >= at.CheckpointId {
		return true
	}
	last := h.lastAt(known, h[at.JobId].GetElsewhere(), start.BeganAtMs)
	if !last.GetHeld() {
		return false
	}
	// The job of an earlier loss has no end either, but the start has not announced its results.
	from := start.Origin
	return last.JobId == from.GetJobId() || last.Origin.GetJobId() == from.GetJobId() || last.BeganAtMs > from.GetTriggeredAtMs()
}

// lastPoint returns the last state of the job p, or nil if it has none.
func lastPoint(p *metapb.Publication) *metapb.SnapshotPoint {
	if p.CheckpointId == 0 {
		return p.Origin
	}
	return &metapb.SnapshotPoint{JobId: p.JobId, CheckpointId: p.CheckpointId, TriggeredAtMs: p.CommittedAtMs}
}

// newerSite compares the state of l with the snapshot of r. newest is the entry of the newest job of l,
// and may be nil if l has recorded the end of that job.
func newerSite(l *metapb.Lineage, newest *metapb.JobRecord, r Recovery) site {
	all := historyOf(r.merged(l))
	if all[l.JobId] == nil {
		all[l.JobId] = &metapb.Publication{
			JobId: l.JobId, Origin: originOf(newest), BeganAtMs: newest.SubmittedAtMs,
			CheckpointId: math.MaxUint64, CommittedAtMs: math.MaxInt64, // it runs
		}
	}
	own := all.ancestry(lastPoint(all[l.JobId]))
	other := all.ancestry(r.Point)
	switch {
	case other.covers(own):
		return inReplica
	case own.covers(other), all.givesUp(l.Published, own, other):
		return inCluster
	case all.givesUp(r.Elsewhere, other, own):
		return inReplica
	}
	return inBoth
}

// replaced returns the job whose place the recovery r takes, and whose results it may repeat. Mostly
// that is the lineage's newest job on this cluster. It returns "" if there is none, or if the other
// site has announced those results when it took the lineage over.
func (c Cluster) replaced(r Recovery) string {
	l := c.Lineages[r.Lineage]
	if l == nil {
		l = &metapb.Lineage{Published: c.Retired[r.Lineage].GetPublished()}
		for _, p := range l.Published {
			if !p.Elsewhere {
				l.JobId = p.JobId
			}
		}
	}
	all := historyOf(r.merged(l))
	newest := all[l.JobId]
	if r.Continues != "" && newest != nil {
		return cmp.Or(all.unannounced(l, r).GetJobId(), l.JobId)
	}
	if newest == nil || !all[r.Point.GetJobId()].GetElsewhere() || newerSite(l, nil, r) != inReplica {
		return l.JobId
	}
	if newest.WroteAhead && newest.BeganAtMs > all.parting(all.ancestry(r.Point), nil).GetBeganAtMs() {
		return l.JobId // it has results, although it has no checkpoint
	}
	if newest.CheckpointId > 0 {
		return ""
	}
	// A job without a checkpoint has the state of its origin, which the replica may cover although the
	// other site has never heard of the results of the job before it.
	for _, p := range slices.Backward(l.Published) {
		if p.Elsewhere || p.CheckpointId == 0 {
			continue
		}
		before := &metapb.Lineage{JobId: p.JobId, Jobs: l.Jobs, Published: l.Published}
		if newerSite(before, nil, r) != inReplica {
			return p.JobId
		}
		break
	}
	return ""
}

// unannounced returns the other site's last job if no start in l has known or expected it, or else
// nil. That site has then continued, although the replica has no newer state.
func (h history) unannounced(l *metapb.Lineage, r Recovery) *metapb.Publication {
	last := h.lastAt(r.Elsewhere, true, math.MaxInt64)
	if last == nil || Recorded(l, last.JobId) {
		return nil
	}
	recovered := h[l.RecoveredJob].GetBeganAtMs()
	if last.Origin != nil && last.BeganAtMs < recovered && h.lastAt(l.Published, true, recovered).GetHeld() {
		return nil
	}
	return last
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
		case all[i].Elsewhere && all[i].Held && (!p.Held || p.CheckpointId > all[i].CheckpointId || all[i].Origin == nil && p.Origin != nil):
			all[i] = p
		}
	}
	return all
}
