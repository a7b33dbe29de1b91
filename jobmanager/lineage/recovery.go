package lineage

import (
	"fmt"
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/internal/exit"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/proto/metapb"
)

// Recovery asks for a job that continues a lineage from a replica. The lineage keeps its id, which is
// how a repeated request is recognized, however far the replica has advanced meanwhile.
type Recovery struct {
	Lineage string
	Again   bool   // start a job even if this cluster has run the lineage and it has ended here
	From    string // the checkpoint folder in the replica
	// Args has the arguments of the new job, and Changed is set if they differ from those in the replica.
	Args    []string
	Changed bool
	// Elsewhere has what the replica shows of the lineage's jobs, oldest first.
	Elsewhere []*metapb.Publication
	// Losses has the warnings about results that the replica or the sinks' targets lack.
	Losses []string
}

// mark notes the recovery in l, whose newest job it has started.
func (r *Recovery) mark(l *metapb.Lineage) *metapb.Lineage {
	l.RecoveredJob, l.RecoveredFrom, l.ChangedArgs = l.JobId, r.From, ""
	if r.Changed {
		l.ChangedArgs = argsDigest(l, r.Args)
	}
	return l
}

func argsDigest(l *metapb.Lineage, args []string) string {
	return DerivedID(l.RecoveredJob, fmt.Sprintf("%q", args))
}

// Diverted returns a warning if a recovery has changed the arguments of l, which may be nil, to before, and
// the job next continues the job old with others. Such a recovery may have been a drill with other targets.
func Diverted(l *metapb.Lineage, old *metapb.JobRecord, before, after []string, next string) string {
	if l.GetChangedArgs() == "" || l.ChangedArgs != argsDigest(l, before) || slices.Equal(before, after) {
		return ""
	}
	text := fmt.Sprintf("a recovery has started job %s with other arguments than the first site's, and they change again: "+
		"the results since then may have gone elsewhere, and are not published again", l.RecoveredJob)
	if ha.SameLocation(l.RecoveredFrom, setting(old, config.CheckpointDir)) {
		return text // another recovery would choose a checkpoint of the drill
	}
	return fmt.Sprintf("%s; %v", text, advice.RecoverAfterDrill(next, advice.ByCancel, l.RecoveredFrom, l.Id))
}

// Recovered returns the id of the job that makes the recovery unnecessary, or "". A held job does not,
// because it has not run on this cluster.
func (t Table) Recovered(r Recovery, ended map[job.ID]*ha.JobState) string {
	l := t[r.Lineage]
	if l == nil {
		return ""
	}
	newest := ended[job.ID(l.JobId)]
	if l.State != "" && InProgress(l) == nil && (r.Again || newest != nil && t.Held(newest)) {
		return ""
	}
	return l.JobId
}

// admitRecovery is Admit for a request with a Recovery.
func (t Table) admitRecovery(r Request, ended map[job.ID]*ha.JobState) (Admission, error) {
	if id := t.Recovered(*r.Recovery, ended); id != "" {
		return Admission{Existing: id}, nil
	}
	if l := t[r.Recovery.Lineage]; l != nil {
		rec := inLineage(l, r.Record)
		return Admission{Lineage: r.Recovery.mark(Joined(l, rec)), Record: rec}, nil
	}
	if other := t.Named(setting(r.Record, config.InstallName)); other != nil {
		hint := advice.Uninstall(other.InstallName, other.JobId, advice.HasEnded)
		if InProgress(other) != nil {
			return Admission{}, upgradeRunsError(other)
		} else if other.State == "" {
			hint = advice.Uninstall(other.InstallName, other.JobId, advice.ByCancel)
		}
		return Admission{}, api.NewError(api.ErrConflict, "NAME_INSTALLED",
			"job "+other.JobId+" is installed under the name "+exit.Quote(other.InstallName)+", and does not continue this lineage",
			hint.String())
	}
	l := newLineage(r.Record)
	l.Id = r.Recovery.Lineage
	return Admission{Lineage: r.Recovery.mark(l), Record: r.Record}, nil
}

// Mark notes in the new job's record that it continues on a copy. r may be nil.
func (r *Recovery) Mark(rec *metapb.JobRecord) {
	if r == nil {
		return
	}
	rec.OnCopy = true
	if job.IsDrill(rec.Name) {
		return
	}
	for _, p := range r.Elsewhere {
		rec.Predecessors = append(rec.Predecessors, p.JobId)
		if p.RunId != "" {
			rec.Predecessors = append(rec.Predecessors, p.RunId)
		}
	}
}
