package lineage

import (
	"fmt"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// The restore modes.
const (
	claim   = metapb.RestoreMode_RESTORE_MODE_CLAIM
	noClaim = metapb.RestoreMode_RESTORE_MODE_NO_CLAIM
	legacy  = metapb.RestoreMode_RESTORE_MODE_LEGACY
)

const snapshotInUse = "SNAPSHOT_IN_USE"

// InUseError refuses to delete a snapshot.
func InUseError(why string, hints ...string) *api.Error {
	return api.NewError(api.ErrConflict, snapshotInUse, why, hints...)
}

// checkOwnership checks that the restore mode takes the snapshot from nobody who needs it (I34, I56).
func (d *decision) checkOwnership() {
	s := d.Snapshot
	rec := d.Record
	if rec.RestoreMode == claim && s.Shared {
		rec.RestoreMode = noClaim
		d.warn("%s is not claimed, because another cluster may need it", s.Path)
	}
	if s.Owner != "" && rec.RestoreMode != noClaim {
		d.refuse(fmt.Sprintf("%s is a checkpoint of job %s, which has not ended and will delete it", s.Path, s.Owner),
			advice.StartWithoutClaim())
	}
	for _, other := range s.Readers {
		switch {
		case other.JobId == rec.JobId, other.JobId == d.After: // the job After ends before the start
		case other.JobId == d.continued.GetJobId() && d.undone() != nil: // so does the job that a way back cancels
		case rec.RestoreMode == claim && !other.SourceReleased:
			d.refuse(fmt.Sprintf("job %s was started from %s and still needs it: it can't be claimed", other.JobId, s.Path),
				advice.Describe(other.JobId).For("wait for its first checkpoints"))
		case !job.IsDrill(rec.Name) && !job.IsDrill(other.Name):
			d.warn("job %s was started from the same snapshot and has not ended: both jobs publish results", other.JobId)
		}
	}
	if s.NotPinned != nil {
		d.refuse(fmt.Sprintf("%s can't be started from, job %s continues and deletes its checkpoints: %v",
			s.Path, s.Owner, s.NotPinned), advice.Describe(s.Owner).For("to find its newest one"))
	}
	switch {
	case d.Request == nil: // the user has not chosen the mode of an upgrade
	case rec.RestoreMode == claim:
		d.warn("%s belongs to the new job, which begins to delete it after its first checkpoint", s.Path)
	case rec.RestoreMode == legacy:
		d.warn("keep %s as long as the new job lives, because with restore mode LEGACY its checkpoints refer to it", s.Path)
	}
}
