package lineage

import (
	"maps"
	"slices"

	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
)

// A snapshot of another site names the input and the output of that site. That is so for each job
// which starts from the snapshot, and not only for the job of the recovery.

// markCopy notes in the job's entry whether the job continues on a copy, and which jobs it replaces.
func (d *decision) markCopy() {
	rec := d.Record
	from := originOf(rec)
	if from == nil {
		return
	}
	f := d.forest()
	own := f.find(from, d.continued.GetId())
	releases := f.byID[d.After] != nil && f.byID[d.After].Held
	rec.OnCopy = rec.OnCopy || d.Snapshot.Moved || own.Elsewhere || own.Held || releases
	for _, b := range f.all {
		if !samePoint(b.Origin, from) || job.IsDrill(b.JobName) && b.JobId != d.After {
			continue
		}
		earlier := d.State(b.JobId)
		if earlier == nil {
			if b.JobId == d.continued.GetRecoveredJob() && own.Elsewhere { // it has left the job history
				rec.Predecessors = predecessors(d.continued, rec)
			}
			continue
		}
		rec.OnCopy = rec.OnCopy || earlier.Record.GetOnCopy() || setting(earlier.Record, config.OnCopy) == "true"
		for _, id := range earlier.Record.GetPredecessors() {
			if !job.IsDrill(rec.Name) && !slices.Contains(rec.Predecessors, id) {
				rec.Predecessors = append(rec.Predecessors, id)
			}
		}
	}
}

// samePoint reports whether two snapshots were made from one checkpoint. a may be nil.
func samePoint(a, b *metapb.SnapshotPoint) bool {
	if a == nil || a.CheckpointId != b.CheckpointId {
		return false
	}
	edited := len(a.EditedPlanSha256)+len(b.EditedPlanSha256) > 0
	return a.JobId == b.JobId || edited && a.TriggeredAtMs == b.TriggeredAtMs
}

// announceCopyLosses warns of the results that a drill has diverted, or that a copy lacks.
func (d *decision) announceCopyLosses() {
	from := originOf(d.Record)
	if job.IsDrill(d.Record.Name) {
		return
	}
	if job.IsDrill(from.GetJobName()) {
		d.warn("the results that the drill %q has dropped or written to its own targets are not published again", from.JobName)
	}
	if len(d.Snapshot.Absent) == 0 || d.Request != nil && d.Request.Recovery != nil { // see Recovery.Losses
		return
	}
	// A sink deletes such a file when it has published the results, so the loss is not certain.
	owner := d.State(from.JobId)
	for _, uid := range slices.Sorted(maps.Keys(d.Snapshot.Absent)) {
		if owner == nil || d.fateIn(owner, statecheck.Output{UID: uid, Checkpoint: from.CheckpointId}) != Published {
			d.warn("the results of sink %q in the missing file %s are lost unless job %s has published them",
				uid, d.Snapshot.Absent[uid], from.JobId)
		}
	}
}
