package lineage

import (
	"cmp"
	"fmt"
	"maps"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/internal/statecheck"
	"github.com/weirstream/weir/proto/metapb"
)

// Facts holds the facts about a job that is about to start.
type Facts struct {
	// Record is the job's entry. It names the snapshot that the job starts from, if any.
	Record *metapb.JobRecord
	Plan   *metapb.Plan
	// Snapshot describes that snapshot. With WithoutState it describes the last snapshot of Replaces.
	Snapshot Snapshot

	// Request asks for the job's place in a lineage, and Ended is as for Table.Admit. Request is nil if
	// the job has its place, as in an upgrade.
	Request *Request
	Ended   map[job.ID]*ha.JobState
	// After is the id of the job that the new job continues, or "".
	After string
	// Replaces is the state of that job if an upgrade replaces it, or if WithoutState is set. While
	// that job runs, the verdict is a forecast, and Stops tells that a stop will end the job.
	Replaces     *ha.JobState
	Stops        bool
	WithoutState bool
}

// Snapshot holds the facts about a snapshot. The zero value stands for no snapshot.
type Snapshot struct {
	Path     string
	Metadata *metapb.CheckpointMetadata // with the uids of the new job

	Incompatible error    // why the program can't restore the state
	Conversions  []string // warnings about state that the program converts or drops
	Damage       error    // a file that is missing, or has the wrong size

	// Fates has what the sinks' targets show of the results that the job does not restore.
	Fates map[statecheck.Output]Fate
	// Moved is set if the snapshot was taken before the storage folder was copied or moved. Absent
	// then maps the uid of an operator to a task-owned file that the snapshot lists in vain.
	Moved  bool
	Absent map[string]string

	// Owner is the job that has the snapshot as a checkpoint and is not cleaned up, or "". NotPinned
	// is the reason why that job does not keep the checkpoint for the new job.
	Owner     string
	NotPinned error
	// Readers has the running jobs that were started from the snapshot.
	Readers []*metapb.JobRecord
	// Shared is set if another cluster may need the snapshot.
	Shared bool
}

// Verdict allows a start. Unless Existing is set, Record is the entry to persist, whose
// RepeatWarning says which results the job repeats. Lineage is set if the start has a Request.
type Verdict struct {
	Admission
	// Warnings has all other warnings. They belong into the response and into the job's events.
	Warnings []string
}

// AllWarnings returns the RepeatWarning, if there is one, and the other warnings.
func (v Verdict) AllWarnings() []string {
	if w := v.Record.GetRepeatWarning(); w != "" {
		return append([]string{w}, v.Warnings...)
	}
	return v.Warnings
}

// Decide decides whether a job may start, and what the start repeats or drops (I33, I57). It serves
// every way to start a job, every check of a start, and the hints that advise one.
func (c Cluster) Decide(s Facts) (Verdict, error) {
	d := decision{Cluster: c, Facts: s, continued: c.Lineages.Of(s.After)}
	d.Record = proto.CloneOf(s.Record)
	a, err := d.admit()
	if err != nil || a.Existing != "" {
		return Verdict{Admission: a}, err
	}
	if s.Snapshot.Incompatible != nil {
		return Verdict{}, s.Snapshot.Incompatible
	}
	d.warnings = append(d.warnings, s.Snapshot.Conversions...)
	for _, check := range []func() error{d.checkWaiting, d.checkLostDeletes, d.checkOwnership} {
		if err := check(); err != nil {
			return Verdict{}, err
		}
	}
	if s.Snapshot.Damage != nil {
		return Verdict{}, s.Snapshot.Damage
	}
	d.markCopy()
	d.announceCopyLosses()
	d.announceRepeats()
	d.announceSlots(a.Lineage)
	return Verdict{Admission: a, Warnings: d.warnings}, nil
}

// decision holds the state of one call of Decide. Its Record is a copy, which the steps modify.
type decision struct {
	Cluster
	Facts
	continued *metapb.Lineage // without the new job; may be nil
	warnings  []string
}

func (d *decision) warn(format string, args ...any) {
	d.warnings = append(d.warnings, fmt.Sprintf(format, args...))
}

func (d *decision) acceptsLoss() bool { return setting(d.Record, config.AcceptLoss) == "true" }

// admit finds the job's lineage.
func (d *decision) admit() (Admission, error) {
	if d.Request == nil {
		return Admission{Record: d.Record}, nil
	}
	r := *d.Request
	r.Record = d.Record
	r.Recovery = d.withRetired(r.Recovery)
	a, err := d.Lineages.Admit(r, d.Ended)
	if err != nil || a.Existing != "" {
		return a, err
	}
	d.Record = a.Record
	if a.Warning != "" {
		d.warnings = append(d.warnings, a.Warning)
	}
	if r.Recovery == nil {
		d.continued = cmp.Or(d.continued, d.Lineages.Named(setting(r.Record, config.InstallName)))
		return a, nil
	}
	// Only the admitted lineage has the jobs that the replica shows.
	id := a.Lineage.Id
	d.continued = proto.CloneOf(a.Lineage)
	d.continued.JobId = d.replaced(*d.Request.Recovery)
	d.Lineages = maps.Clone(d.Lineages)
	d.Lineages[id] = d.continued
	d.warnings = append(d.warnings, r.Recovery.Losses...)
	return a, nil
}

// checkOwnership checks that the restore mode takes the snapshot from nobody who needs it (I34, I56).
func (d *decision) checkOwnership() error {
	const claim, noClaim = metapb.RestoreMode_RESTORE_MODE_CLAIM, metapb.RestoreMode_RESTORE_MODE_NO_CLAIM
	s := d.Snapshot
	rec := d.Record
	if rec.RestoreMode == claim && s.Shared {
		rec.RestoreMode = noClaim
		d.warn("%s is not claimed, because another cluster may need it", s.Path)
	}
	if s.Owner != "" && rec.RestoreMode != noClaim {
		return InUseError(fmt.Sprintf("%s is a checkpoint of job %s, which has not ended and will delete it", s.Path, s.Owner),
			advice.StartWithoutClaim().String())
	}
	for _, other := range s.Readers {
		switch {
		case other.JobId == rec.JobId, other.JobId == d.After: // the job After ends before the start
		case rec.RestoreMode == claim && !other.SourceReleased:
			return InUseError(fmt.Sprintf("job %s was started from %s and still needs it: it can't be claimed", other.JobId, s.Path),
				advice.Describe(other.JobId).For("wait for its first checkpoints").String())
		case !job.IsDrill(rec.Name) && !job.IsDrill(other.Name):
			d.warn("job %s was started from the same snapshot and has not ended: both jobs publish results", other.JobId)
		}
	}
	if s.NotPinned != nil {
		return InUseError(fmt.Sprintf("%s can't be started from, job %s continues and deletes its checkpoints: %v",
			s.Path, s.Owner, s.NotPinned), advice.Describe(s.Owner).For("to find its newest one").String())
	}
	switch {
	case d.Request == nil: // the user has not chosen the mode of an upgrade
	case rec.RestoreMode == claim:
		d.warn("%s belongs to the new job, which begins to delete it after its first checkpoint", s.Path)
	case rec.RestoreMode == metapb.RestoreMode_RESTORE_MODE_LEGACY:
		d.warn("keep %s as long as the new job lives, because with restore mode LEGACY its checkpoints refer to it", s.Path)
	}
	return nil
}

// InUseError refuses to claim or delete a snapshot.
func InUseError(why string, hints ...string) *api.Error {
	return api.NewError(api.ErrConflict, "SNAPSHOT_IN_USE", why, hints...)
}

// announceRepeats notes in the job's entry which published results the job repeats.
func (d *decision) announceRepeats() {
	if d.Replaces != nil && d.Replaces.Result == nil && !d.WithoutState {
		return // the job will start from a later snapshot than that of the forecast
	}
	rec := d.Record
	rec.RepeatWarning, rec.RepeatedJobs = d.Repeats(rec, d.Facts.Plan, d.continued)
	if rec.RepeatWarning != "" && rec.RestoreFrom != "" && setting(rec, config.Reload) != "" {
		d.warn("the new load does not delete rows that were published after the snapshot, " +
			"so empty the copies of the table and load it once more if such rows were deleted since")
	}
}
