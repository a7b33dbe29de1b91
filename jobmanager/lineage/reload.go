package lineage

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/proto/metapb"
)

// An upgrade completes at the first checkpoint of the new job, which is before that job has loaded its
// tables again. The load may still fail, and the old program can't continue from the middle of it. So
// a job with a reload does not claim the old job's last state, and the old job stays in the HA store.

// reloads reports whether the job rec, which may be nil, loads tables again.
func reloads(rec *metapb.JobRecord) bool { return setting(rec, config.Reload) != "" }

// KeepsForReload reports whether a job of l must stay in the HA store, because it is the old job of an
// upgrade with a reload that l still lists. The new job stays too, because only its entry shows the
// reload. record returns the entry of a job, or nil.
func KeepsForReload(l *metapb.Lineage, job string, record func(job string) *metapb.JobRecord) bool {
	return slices.ContainsFunc(l.GetUpgrades(), func(u *metapb.Upgrade) bool {
		return u.Phase == metapb.Upgrade_PHASE_COMPLETED && (job == u.OldJob || job == u.NewJob) && reloads(record(u.NewJob))
	})
}

// rowsRemain warns of a return to a snapshot from before another program's reload. The state of that
// snapshot does not know which keys the other program has written.
const rowsRemain = "if the newer program has other tables, keys or filters, its rows remain in the sinks and no reload deletes them, " +
	"so then empty the sinks and start without state"

// announceOtherLoad warns if another program has reloaded a table since the snapshot of the job own.
func (d *decision) announceOtherLoad(f forest, own *branch) {
	for _, b := range f.all {
		if !b.descendsFrom(own, originOf(d.Record)) || job.IsDrill(b.JobName) {
			continue
		}
		if s := d.State(b.JobId); s != nil && reloads(s.Record) && !bytes.Equal(s.Record.PlanSha256, d.Record.PlanSha256) {
			d.warn("job %s has begun a reload with another program since the snapshot; %s", b.JobId, rowsRemain)
			return
		}
	}
}

// wayBack returns the notes of a completed upgrade on how to undo it, if it has a reload. newest is
// the job that runs the new program.
func (s step) wayBack(newest string) []string {
	if s.New == nil {
		return nil
	}
	rec := s.New.Record
	path := rec.RestoreFrom
	if !reloads(rec) || path == "" || rec.RestoreMode != metapb.RestoreMode_RESTORE_MODE_NO_CLAIM {
		return nil
	}
	var flags []string
	if !s.Old.Checkpointed() { // the old job has started from the same snapshot
		flags = restoreFlags(s.Old.Record)
	}
	return []string{
		fmt.Sprintf("kept: the program of job %s and its state in %s, because the load may still fail; "+
			"go back only before the new job's events say that the table is loaded again, or while the old program has a slot of its own; %s",
			s.u.OldJob, path, rowsRemain),
		"  " + advice.UndoUpgrade(s.u.OldJob, newest, path, flags...).String(),
		"  " + advice.StartFromSnapshot(s.u.OldJob, advice.HasEnded, path, flags...).For("to go back if the new job has failed").String(),
		"  " + advice.DeleteKept(path).String(),
	}
}

// restoreFlags returns the flags of weir start that restore a snapshot as the job rec has done.
func restoreFlags(rec *metapb.JobRecord) (flags []string) {
	if rec.AllowNonRestored {
		flags = append(flags, "-n")
	}
	for _, m := range rec.UidMap {
		flags = append(flags, "--map-uid", m.From+"="+m.To)
	}
	if reloads(rec) {
		flags = append(flags, "-D", config.Reload.Key+"="+setting(rec, config.Reload))
	}
	return flags
}
