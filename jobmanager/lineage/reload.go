package lineage

import (
	"fmt"
	"slices"

	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/config"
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
		fmt.Sprintf("kept: the program of job %s and its state in %s, because the load may still fail", s.u.OldJob, path),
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
