package recovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// Facts is what a replica shows about the start of a lineage from one of its snapshots.
type Facts struct {
	Point *metapb.SnapshotPoint
	// Published has an entry for each job of the lineage, oldest first. Held is set for a job whose end
	// the replica does not show.
	Published []*metapb.Publication
	Older     []string // the lineage's earlier snapshots, newest first; they need not be whole
	Warnings  []string // about results that are lost or repeated, and that Published does not show
}

// maxOlder limits Facts.Older. A replica that receives no deletions may have thousands.
const maxOlder = 1000

// Facts returns what the replica shows about a start of the lineage id from the snapshot at a
// location. It reads no files of state.
func (r *Replica) Facts(ctx context.Context, id, at string) (f Facts, err error) {
	chosen, err := r.Choose(ctx, at)
	if err != nil {
		return f, err
	}
	f.Point = &metapb.SnapshotPoint{JobId: chosen.JobId, CheckpointId: chosen.CheckpointId, TriggeredAtMs: chosen.TriggeredAtMs}
	if err := r.openSavepoints(ctx); err != nil {
		return f, err
	}
	l := &Lineage{ID: id, jobs: r.lineages()[id]}
	if f.Published, err = r.history(ctx, l.jobs); err != nil {
		return f, err
	}
	if f.Warnings, err = r.continuedApart(ctx, id, f.Point); err != nil {
		return f, err
	}
	unknown, err := r.unknownSuccessor(ctx, f.Published, chosen)
	if err != nil {
		return f, err
	}
	if unknown != "" {
		f.Warnings = append(f.Warnings, fmt.Sprintf("job %s has the same name and a later snapshot, but no manifest in the replica: "+
			"if it has continued the lineage, its results are published again", unknown))
	}
	all, err := r.candidates(ctx, l)
	i := slices.IndexFunc(all, func(c candidate) bool { return c.snapshot == r.chosen })
	if err != nil || i < 0 {
		return f, err
	}
	for _, c := range all[i+1 : min(len(all), i+1+maxOlder)] {
		if c.snapshot != r.chosen && !slices.Contains(f.Older, c.path) {
			f.Older = append(f.Older, c.path)
		}
	}
	missing, err := r.missingOwned(ctx, all[i], all[:i])
	if missing != "" {
		f.Warnings = append(f.Warnings, doubt(missing))
	}
	return f, err
}

// history returns Facts.Published for the jobs of a lineage, which are ordered newest first.
func (r *Replica) history(ctx context.Context, jobs []*jobFolder) ([]*metapb.Publication, error) {
	all := map[string]*metapb.Publication{}
	add := func(p *metapb.Publication) {
		if known := all[p.JobId]; known == nil || known.Held && (!p.Held || known.Origin == nil && p.Origin != nil) {
			all[p.JobId] = proto.CloneOf(p)
		}
	}
	for _, j := range jobs {
		for _, p := range j.manifest.Published {
			add(p)
		}
	}
	for _, j := range jobs {
		add(entryOf(j.manifest))
	}
	for _, j := range jobs {
		if p, next := all[j.id], j.manifest.Successor; next != "" && all[next] == nil {
			origin := p.Origin
			if j.manifest.EndedAtMs == 0 {
				origin = nil // the successor of a held job may have the state of another site
			} else if p.CheckpointId > 0 {
				origin = &metapb.SnapshotPoint{JobId: j.id, CheckpointId: p.CheckpointId, TriggeredAtMs: p.CommittedAtMs}
			}
			add(&metapb.Publication{JobId: next, JobName: p.JobName, Origin: origin, BeganAtMs: max(p.BeganAtMs+1, p.EndedAtMs), Held: true})
		}
	}
	for _, p := range all {
		p.Elsewhere = true
		if err := r.complete(ctx, p); err != nil {
			return nil, err
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b *metapb.Publication) int {
		return cmp.Or(cmp.Compare(a.BeganAtMs, b.BeganAtMs), cmp.Compare(a.JobId, b.JobId))
	}), nil
}

// entryOf returns the entry of the job of m from the fields that all manifests have. An end without
// a time was written by a cluster that has not seen it (manifest.End).
func entryOf(m *metapb.Manifest) *metapb.Publication {
	rec := m.Job
	p := &metapb.Publication{
		JobId: rec.JobId, JobName: rec.Name, RunId: rec.RunId, Origin: rec.RestorePoint, BeganAtMs: rec.SubmittedAtMs,
		EndedAtMs: m.EndedAtMs, CheckpointId: m.LastCheckpoint, CommittedAtMs: m.EndedAtMs,
		// Without its entry, nothing shows what a job has written after its last checkpoint.
		Held: m.EndedAtMs == 0 || m.State != api.StateFinished || m.LastCheckpoint == 0,
	}
	if parts := strings.Split(rec.RestoreId, "/"); p.Origin == nil && len(parts) == 3 {
		id, _ := strconv.ParseUint(parts[1], 10, 64) // 0 stands for the job's beginning
		p.Origin = &metapb.SnapshotPoint{JobId: parts[0], CheckpointId: id}
	}
	return p
}

// complete adds what its snapshots show to the entry of a job whose end is not known.
func (r *Replica) complete(ctx context.Context, p *metapb.Publication) error {
	if !p.Held {
		return nil
	}
	last, err := r.lastOf(ctx, p.JobId)
	if last == nil || last.checkpoint < p.CheckpointId {
		return err
	}
	p.CheckpointId = last.checkpoint
	p.CommittedAtMs = last.meta.TriggeredAtMs + last.meta.DurationMs
	p.EndedAtMs = max(p.EndedAtMs, p.CommittedAtMs)
	p.Held = !last.stops()
	return err
}

// continuedApart returns a warning for each other lineage that has begun at the point or later in its
// job, as with weir run -s.
func (r *Replica) continuedApart(ctx context.Context, id string, at *metapb.SnapshotPoint) (warnings []string, _ error) {
	lineages := r.lineages()
	for _, other := range slices.Sorted(maps.Keys(lineages)) {
		m := lineages[other][0].manifest
		if other == id || job.IsDrill(m.Job.Name) || len(m.Sinks) == 0 {
			continue
		}
		all, err := r.history(ctx, lineages[other])
		if err != nil {
			return nil, err
		}
		if p := all[0]; p.Origin.GetJobId() == at.JobId && p.Origin.CheckpointId >= at.CheckpointId &&
			slices.ContainsFunc(all, func(p *metapb.Publication) bool { return p.Held || p.CheckpointId > 0 }) {
			warnings = append(warnings, fmt.Sprintf("the job publishes again what lineage %s, which has continued from the same state, "+
				"published after %s", other, formatTime(p.BeganAtMs)))
		}
	}
	return warnings, nil
}

// unknownSuccessor returns a job that seems to have continued a lineage after the end that its
// history shows, or "". The snapshots of a job may arrive before its manifest.
func (r *Replica) unknownSuccessor(ctx context.Context, history []*metapb.Publication, chosen *metapb.CheckpointMetadata) (string, error) {
	if len(history) == 0 || history[len(history)-1].Held {
		return "", nil
	}
	end := history[len(history)-1].EndedAtMs
	unknown := map[string]bool{}
	for _, s := range r.savepoints {
		unknown[s.job] = true
	}
	for _, j := range r.jobs {
		unknown[j.id] = true
	}
	for _, j := range r.jobs {
		delete(unknown, j.manifest.GetJob().GetJobId())
		for _, p := range j.manifest.GetPublished() {
			delete(unknown, p.JobId)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(unknown)) {
		last, err := r.lastOf(ctx, id)
		if err != nil {
			return "", err
		}
		if last != nil && last.meta.JobName == chosen.JobName && last.checkpoint > chosen.CheckpointId && last.meta.TriggeredAtMs > end {
			return id, nil
		}
	}
	return "", nil
}
