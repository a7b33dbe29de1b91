package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// When the verification finds a damaged file, the coordinator triggers a checkpoint without delay.
// Before each trigger it tells the subtasks which runs to write again. A file is repaired when the
// newest checkpoint no longer lists it. Any checkpoint does that for _metadata and in-flight
// records.
//
// Until then the running subtasks have the only good state. Checkpoints continue, so that sinks
// commit and a later one may still repair, but they subsume no checkpoint that is whole. Nothing
// restarts or stops the job: failed checkpoints do not fail it, a stop is refused or withdrawn, and
// a rescale waits. That holds for damage that can't be repaired too, because the file may yet be
// put back. A cancel and a stop with drain remain possible.

const (
	// repairTries is the number of checkpoints that may fail, and the number that may list a damaged
	// file without a reason. The barrier of the first may have reached a subtask before the Repair.
	repairTries = 2
	// maxRelapses is how often a pass finds files damaged that were written during it, before each
	// further repair waits for repairPause. A repair may write all state.
	maxRelapses = 3
	repairPause = 10 * time.Minute
)

// Damaged reports whether the newest checkpoint is known to list a damaged file.
func (c *Coordinator) Damaged() bool { return len(c.verification.state.Damaged) > 0 }

// StateAtRisk reports whether the running subtasks have, or may have, state that a restart would lose.
func (c *Coordinator) StateAtRisk() bool {
	return c.stateDamaged() || c.Suspected() || c.sourceAtRisk()
}

// stateDamaged is like Damaged, but ignores _metadata, because the coordinator has its content.
func (c *Coordinator) stateDamaged() bool {
	return slices.ContainsFunc(c.verification.state.Damaged, func(d *metapb.DamagedFile) bool { return d.Operator != "" })
}

// Repairing reports whether a restart would thwart a repair that can still succeed. It is false
// while subtasks are down, because a job that fails again and again takes no checkpoint.
func (c *Coordinator) Repairing() bool {
	return c.StateAtRisk() && c.verification.state.Unrepaired == "" && c.allRunning()
}

// damageFound records a damaged file of the newest checkpoint, unless it is known.
func (c *Coordinator) damageFound(now time.Time, e FileVerified, operator string, effects []Effect) []Effect {
	v := &c.verification
	if slices.ContainsFunc(v.state.Damaged, func(d *metapb.DamagedFile) bool { return d.Path == e.Path }) {
		return effects
	}
	d := &metapb.DamagedFile{
		Path: e.Path, Operator: operator, Problem: e.Problem, FoundAtMs: now.UnixMilli(), CheckpointId: v.newest,
	}
	if !c.Damaged() && v.rounds > 1 {
		if v.relapses++; v.relapses >= maxRelapses {
			v.pausedUntil = now.Add(repairPause)
		}
	}
	v.state.Damaged = append(v.state.Damaged, d)
	c.keepDeferred()
	effects = append(effects, Verdict{FoundDamaged, []*metapb.DamagedFile{d}})
	if c.stateDamaged() {
		effects = c.withdrawStops(now, RestartRefusal, effects)
	}
	if !v.pausedUntil.IsZero() {
		return v.alert("the files that it writes are damaged too, so check the storage", effects)
	}
	v.repairFrom, v.repairs, v.failures = c.next, 0, 0
	return effects
}

// alert reports that the damage is not repaired, unless that is known.
func (v *verification) alert(reason string, effects []Effect) []Effect {
	if v.state.Unrepaired != "" {
		return effects
	}
	v.state.Unrepaired = reason
	return append(effects, Verdict{Kind: NotRepaired})
}

// repairFailed counts the failure of p if that was to repair. The tries continue after the alert.
func (v *verification) repairFailed(p *checkpoint, cause Cause, reason string, effects []Effect) []Effect {
	if v.repairFrom == 0 || p.id < v.repairFrom || !cause.counts() {
		return effects
	}
	if v.failures++; v.failures < repairTries {
		return effects
	}
	return v.alert(fmt.Sprintf("its checkpoints fail (%v: %s)", cause, reason), effects)
}

// repairDue reports whether no checkpoint has been triggered yet that can repair the known damage.
func (c *Coordinator) repairDue() bool { return c.next <= c.verification.repairFrom }

// requestRepair emits Repair for the runs in damaged files. It precedes every trigger, because a
// message may be lost, and a subtask that has restarted knows nothing of the damage.
func (c *Coordinator) requestRepair(to []job.Execution, effects []Effect) []Effect {
	var runs []string
	for _, d := range c.verification.state.Damaged {
		for _, p := range c.verification.files[d.Path].Parts {
			if p.Run != "" {
				runs = append(runs, p.Run)
			}
		}
	}
	if len(runs) == 0 || !c.verification.pausedUntil.IsZero() {
		return effects
	}
	slices.Sort(runs)
	return append(effects, Repair{slices.Compact(runs), to})
}

// followNewest makes a pass continue with the newest checkpoint, and forgets the problems of files
// that this no longer lists.
func (c *Coordinator) followNewest(now time.Time, effects []Effect) []Effect {
	v, d := &c.verification, c.newestUsable()
	if v.state.BeganAtMs == 0 || d == nil || d.Pointer.CheckpointId == v.newest {
		return effects
	}
	v.newest, v.files = d.Pointer.CheckpointId, storedFiles(d)
	maps.DeleteFunc(v.unreadable, func(path, _ string) bool { return v.files[path] == nil })
	maps.DeleteFunc(v.suspects, func(path string, _ bool) bool { return v.files[path] == nil })
	return v.repaired(now, v.newest, func(d *metapb.DamagedFile) bool { return v.files[d.Path] == nil }, effects)
}

// repaired records that checkpoint by has repaired the damaged files for which is returns true. If
// by is 0, they have been put back.
func (v *verification) repaired(now time.Time, by uint64, is func(*metapb.DamagedFile) bool, effects []Effect) []Effect {
	s := v.state
	var files []*metapb.DamagedFile
	for _, d := range s.Damaged {
		if is(d) {
			d.RepairedBy, d.RepairedAtMs = by, now.UnixMilli()
			files = append(files, d)
		}
	}
	if len(files) == 0 {
		return effects
	}
	if s.Damaged = slices.DeleteFunc(s.Damaged, is); len(s.Damaged) == 0 {
		s.Unrepaired, v.repairFrom, v.pausedUntil = "", 0, time.Time{}
	}
	s.RepairedFiles += uint64(len(files))
	s.Repaired = slices.Concat(files, s.Repaired)
	s.Repaired = s.Repaired[:min(len(s.Repaired), maxListed)]
	v.rounds = min(v.rounds, 1) // the pass must read what has replaced the files
	return append(effects, Verdict{Repaired, files})
}

// checkRepair finds out whether p, which has just completed, has repaired the damage.
func (c *Coordinator) checkRepair(now time.Time, p *checkpoint, effects []Effect) []Effect {
	v := &c.verification
	effects = c.followNewest(now, effects)
	if v.repairFrom == 0 || p.id < v.repairFrom {
		return effects
	}
	reason := p.unrepaired
	if v.repairs++; reason == "" && v.repairs < repairTries {
		v.repairFrom = c.next
		return effects
	}
	switch {
	case reason != "":
	case v.files[v.state.Damaged[0].Path].Parts[0].Run == "":
		reason = "the operator keeps the content in this file only"
	default:
		reason = NotAsked
	}
	v.state.Unrepaired, v.repairFrom = reason, 0
	return append(effects, Verdict{Kind: NotRepaired})
}

// NotAsked is the reason in Integrity.Unrepaired if the subtasks have ignored Repair.
const NotAsked = "its program was built with a release of Weir that does not repair files"

// forgetVerification discards all results, because the job falls back to an older checkpoint, which
// lists other files. A pass is due as soon as the first would be.
func (c *Coordinator) forgetVerification() {
	v := &c.verification
	*v = verification{
		state:   &metapb.Integrity{Repaired: v.state.Repaired, RepairedFiles: v.state.RepairedFiles},
		firstAt: v.firstAt, ended: v.ended, reading: v.reading, unreadable: map[string]string{},
		suspects: map[string]bool{}, asked: v.asked,
	}
}

// isWhole reports whether d is readable and lists no file that is known to be damaged.
func (c *Coordinator) isWhole(d *Completed) bool {
	if d.Metadata == nil {
		return false
	}
	damaged := map[string]bool{}
	for _, f := range c.verification.state.Damaged {
		damaged[f.Path] = true
	}
	for base, name := range d.Metadata.Files() {
		if damaged[pathOf(base, name)] {
			return false
		}
	}
	return !damaged[d.metadataObject()]
}

// NewestWhole returns the newest checkpoint that lists no file known to be damaged, or nil.
func (c *Coordinator) NewestWhole() *metapb.CheckpointPointer {
	for _, d := range slices.Backward(c.completed) {
		if c.isWhole(&d) {
			return d.Pointer
		}
	}
	return nil
}

// RestartRefusal is the reason why a job with a damaged checkpoint is not stopped or rescaled.
const RestartRefusal = "a file of the newest checkpoint is damaged or missing, so the job could not be restored from it"
