package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// This file repairs the damaged files that the verification finds. The coordinator triggers a
// checkpoint as soon as damage is found. Before each trigger it tells the subtasks which runs they
// must write again. A file counts as repaired when the newest checkpoint no longer lists it. Any
// new checkpoint repairs a damaged _metadata or a damaged file of in-flight records, because each
// checkpoint writes its own files of these kinds.
//
// Checkpoints continue during the repair, so that sinks can commit. But a checkpoint that lists a
// damaged file never subsumes an intact checkpoint (I52). A rescale waits while any file is
// damaged.
//
// While a file other than _metadata is damaged, the running subtasks have the only intact copy of
// the state (Coordinator.stateDamaged). The coordinator therefore avoids ending them (I53): failed
// checkpoints do not fail the job, and a stop without drain is refused or withdrawn. This
// protection continues even if the repair fails, because somebody may still restore the file from a
// backup. The job can still be cancelled or stopped with drain, and a subtask that fails still
// causes a restart.
//
// If nothing but a _metadata is damaged, stops are allowed, and too many failed checkpoints fail
// the job as usual. That is because the coordinator has the content of that file in memory.

const (
	// repairTries is the number of unsuccessful tries after which the coordinator reports that a
	// repair has not worked. One try is not enough, because the checkpoint's barrier may reach a
	// subtask before the Repair message does. A try is unsuccessful if its checkpoint fails, or if the
	// checkpoint completes but still lists the damaged file. Each of these two cases has its own
	// counter, and the limit applies to each counter.
	repairTries = 2
	// maxRelapses limits the repairs on a storage that keeps corrupting files. A relapse occurs when a
	// verification pass finds damage in a file that was written during that same pass. After
	// maxRelapses relapses, each repair is delayed by repairPause. A repair may write the job's whole
	// state, so without the delay such a storage would keep the job busy with repairs.
	maxRelapses = 3
	repairPause = 10 * time.Minute
)

// Damaged reports whether the newest checkpoint is known to list a damaged file.
func (c *Coordinator) Damaged() bool { return len(c.verification.state.Damaged) > 0 }

// StateAtRisk reports whether the running subtasks have, or may have, state that a restart would
// lose.
func (c *Coordinator) StateAtRisk() bool {
	return c.stateDamaged() || c.Suspected() || c.sourceAtRisk()
}

// stateDamaged reports whether a file of the newest checkpoint other than _metadata is known to be
// damaged. Unlike Damaged, it ignores _metadata, because a restart under this leader normally does
// not read that file: the coordinator has the content in memory and sends it to the workers. The
// exception is a worker with much inline state, which reads _metadata itself (restore/delivery.go).
func (c *Coordinator) stateDamaged() bool {
	return slices.ContainsFunc(c.verification.state.Damaged, func(d *metapb.DamagedFile) bool { return d.Operator != "" })
}

// Repairing reports whether the job's state is at risk (StateAtRisk), and the running subtasks are
// still expected to write that state to an intact checkpoint. A restart would end those subtasks,
// so callers postpone restarts while the result is true.
//
// The result is false while any subtask is not running. A job whose subtasks keep failing takes no
// checkpoint. If the result were true for such a job, the caller would wait for ever.
func (c *Coordinator) Repairing() bool {
	return c.StateAtRisk() && c.verification.state.Unrepaired == "" && c.allRunning()
}

// damageFound records that a file of the newest checkpoint is damaged, and schedules the repair. It
// does nothing if the damage of that file is already known.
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

// alert reports that the damage can't be repaired, unless that has been reported already.
func (v *verification) alert(reason string, effects []Effect) []Effect {
	if v.state.Unrepaired != "" {
		return effects
	}
	v.state.Unrepaired = reason
	return append(effects, Verdict{Kind: NotRepaired})
}

// repairFailed counts the failure of checkpoint p as a failed repair, if p was expected to repair
// the known damage. It ignores the causes that do not count against TolerableFailures, such as the
// loss of a subtask (Cause.counts). After repairTries failed repairs, it reports that the damage is
// not repaired. The coordinator still keeps trying to repair the damage.
func (v *verification) repairFailed(p *checkpoint, cause Cause, reason string, effects []Effect) []Effect {
	if v.repairFrom == 0 || p.id < v.repairFrom || !cause.counts() {
		return effects
	}
	if v.failures++; v.failures < repairTries {
		return effects
	}
	return v.alert(fmt.Sprintf("its checkpoints fail (%v: %s)", cause, reason), effects)
}

// repairDue reports whether a checkpoint must be triggered now to repair damage. That is so if no
// checkpoint has been triggered since the repair was scheduled (verification.repairFrom).
func (c *Coordinator) repairDue() bool { return c.next <= c.verification.repairFrom }

// requestRepair asks the subtasks to rewrite the runs that have data in damaged files (Repair). It
// does nothing while repairs are paused (verification.pausedUntil). As long as there is damage, the
// coordinator calls requestRepair before every Trigger. One Repair would not be enough: the message
// may be lost, and a subtask that has restarted knows nothing of the damage.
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

// followNewest makes the verification pass continue with the files of the newest checkpoint. A file
// that this checkpoint no longer lists stops being suspect or unreadable, and counts as repaired if
// it was damaged.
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

// repaired marks damaged files as repaired. It marks each file for which the predicate returns
// true. The parameter "by" is the id of the checkpoint that has replaced those files, or 0 if the
// files themselves are intact again.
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
	// The verification pass must also read the files that have replaced the damaged ones. A pass works
	// in rounds, and picks up new files only at the start of a round. This pass may already have
	// reached maxRounds, so lower v.rounds to allow further rounds.
	v.rounds = min(v.rounds, 1)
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

// NotAsked is the value of Integrity.Unrepaired if the subtasks have neither repaired a damaged
// file of keyed state nor reported why they can't.
const NotAsked = "its subtasks have neither written the state again nor said why"

// forgetVerification discards the results of the verification, except for the record of past
// repairs. It is called when the job falls back to an older checkpoint, which lists other files. It
// is also called at a takeover if the job has no checkpoint, or if the newest one is damaged.
//
// The next pass is then due at the same time as the job's first pass (verification.firstAt). That
// time has usually passed, so the pass begins immediately.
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
