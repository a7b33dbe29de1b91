package main

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// This file models damaged files and a missing checkpoint folder, and checks their verification and
// repair (I52, I53, I55).

// damage records what has happened to a run's file. No file is damaged twice.
type damage struct {
	at      time.Duration
	putBack bool // an operator has restored it from a backup
}

// damageFile damages the nth file of keyed state in the newest checkpoint. If n is a multiple of 3,
// the file is put back after d.
func (s *store) damageFile(n int, d time.Duration) {
	runs := slices.DeleteFunc(slices.Clone(s.listed[s.newest()]), func(name string) bool { return s.damages[name] != nil })
	if len(runs) == 0 {
		return
	}
	x := &damage{at: s.w.now}
	s.damages[runs[n%len(runs)]] = x
	if s.w.trace("damage to " + runs[n%len(runs)]); n%3 == 0 {
		s.w.after(d, "a file is put back", func() { x.putBack = true })
	}
}

func (s *store) damaged(name string) bool { return s.damages[name] != nil && !s.damages[name].putBack }

// everDamaged reports whether a file of checkpoint id has been damaged at some time.
func (s *store) everDamaged(id stream.CheckpointID) bool {
	return slices.ContainsFunc(s.listed[id], func(name string) bool { return s.damages[name] != nil })
}

// unmount makes the checkpoint folder disappear for d.
func (s *store) unmount(d time.Duration) {
	if !s.unmounted() {
		s.unmountedAt = s.w.now
	}
	s.mountedAt = max(s.mountedAt, s.w.now+d)
}

func (s *store) unmounted() bool { return s.w.now < s.mountedAt }

func (l *leader) checkFolder(f coordinator.CheckFolder) {
	l.requestObjects("check folder", func(ok bool) coordinator.Event {
		missing := l.w.store.unmounted() || !ok && l.mount().missing
		return coordinator.FolderChecked{CheckFolder: f, Missing: missing, NewestMissing: missing || f.Newest == 0}
	})
}

func (l *leader) verifyFile(f coordinator.VerifyFile) {
	w, s := l.w, l.w.store
	request(l, 0, "verify "+f.Path, func() (e coordinator.FileVerified) {
		switch e.Path = f.Path; {
		case w.chance(w.flaky):
			e.Problem = "timeout"
		case s.unmounted():
			// To the leader it is like a file that is deleted, and put back later.
			s.damages[f.Path] = cmp.Or(s.damages[f.Path], &damage{putBack: true})
			fallthrough
		case s.objects[f.Path] == nil:
			e.Damaged, e.Problem = true, "missing"
		case s.damaged(f.Path) && w.Mutant != VerifyNames:
			e.Damaged, e.Problem = true, "the digest differs"
		}
		return e
	}, func(e coordinator.FileVerified) {
		if e.Damaged && s.damaged(e.Path) && l.coordinator.Phase() < coordinator.PhaseFinished {
			l.knownDamage = append(l.knownDamage, e.Path)
		}
		if !e.Damaged || w.Mutant != IgnoreDamage {
			l.send(e)
		}
	})
}

// copyFindsDamage fails the copy of a savepoint at a damaged file.
func (l *leader) copyFindsDamage(trigger, name string) {
	e := operations.Copied{Trigger: trigger, Problem: "the checksum differs", Suspects: &metapb.Suspects{Files: []string{path.Base(name)}}}
	listed := slices.Contains(l.w.store.listed[stream.CheckpointID(l.coordinator.NewestMetadata().GetCheckpointId())], name)
	if listed && l.coordinator.Phase() <= coordinator.PhaseEnding {
		l.w.DamagedCopies++
		l.knownDamage = append(l.knownDamage, name)
	}
	if l.w.Mutant == IgnoreFailedRead {
		e.Suspects = nil
	}
	l.send(e)
}

// checkStop checks I53 when a stop without drain is triggered.
func (l *leader) checkStop(b stream.Barrier) {
	if b.Kind == stream.StopBarrier && l.newestIsDamaged() {
		l.w.fail("I53", "a stop ends the subtasks, although the newest checkpoint is known to be damaged")
	}
}

// newestIsDamaged reports whether the current leader has learned of a file that is still damaged,
// and that the newest checkpoint lists.
func (l *leader) newestIsDamaged() bool {
	s, n := l.w.store, len(l.metadata.Pointers)
	if n == 0 || l.epoch != s.epoch {
		return false
	}
	newest := s.listed[stream.CheckpointID(l.metadata.Pointers[n-1].CheckpointId)]
	return slices.ContainsFunc(l.knownDamage, func(name string) bool { return s.damaged(name) && slices.Contains(newest, name) })
}

// checkDeletion checks I52 when the leader decides to delete checkpoints. Those of a job that has
// finished are not needed.
func (l *leader) checkDeletion(ids []stream.CheckpointID) {
	for _, id := range ids {
		if l.newestIsDamaged() && !l.w.store.everDamaged(id) && l.core.Ending() != "FINISHED" {
			l.w.fail("I52", "checkpoint %d is whole, and is deleted while the newest is known to be damaged", id)
		}
	}
}

// checkRestart checks I53 when failed checkpoints restart the job.
func (l *leader) checkRestart() {
	const longestRequest = 5 * time.Millisecond
	switch w := l.w; {
	case l.newestIsDamaged():
		w.fail("I53", "failed checkpoints restart the job, although its newest checkpoint is known to be damaged")
	case w.store.unmounted() && w.now-max(w.store.unmountedAt, l.paused) > longestRequest:
		w.fail("I53", "failed checkpoints restart the job, although its checkpoint folder is missing")
	}
}

// checkRescale checks I53 when a rescale restarts the job. The folder must have been there when the
// rescale's checkpoint was triggered, or since.
func (l *leader) checkRescale() {
	if l.coordinator.Phase() >= coordinator.PhaseFinished { // nothing will be restored
		return
	}
	if l.newestIsDamaged() && l.coordinator.Phase() < coordinator.PhaseCommitting {
		l.w.fail("I53", "a rescale restarts the job, although its newest checkpoint is known to be damaged")
	}
	if s := l.w.store; s.unmounted() && s.unmountedAt < l.rescaleAt && l.paused < l.rescaleAt && l.deployedAt < l.rescaleAt {
		l.w.fail("I53", "a rescale restarts the job, although its checkpoint folder is missing")
	}
}

// checkVerdict counts a verdict, and checks I55.
func (l *leader) checkVerdict(f coordinator.Verdict) {
	w, s := l.w, l.w.store
	switch f.Kind {
	case coordinator.FolderMissing:
		w.MissingFolders++
	case coordinator.FoundDamaged:
		if d := f.Files[0]; s.damages[d.Path] == nil && l.epoch == s.epoch {
			w.fail("I55", "%s is reported as damaged (%s), which it has never been", d.Path, d.Problem)
		}
	case coordinator.Repaired:
		w.Repairs++
	case coordinator.ProvedWhole:
		w.Proofs++
		since := time.Duration(l.coordinator.Integrity().SinceMs) * time.Millisecond
		for _, name := range s.listed[stream.CheckpointID(l.coordinator.NewestMetadata().GetCheckpointId())] {
			if s.damaged(name) && s.damages[name].at < since {
				w.fail("I55", "a verification that began at %v has missed the damage to %s at %v", since, name, s.damages[name].at)
			}
		}
	}
}

// unreadable reports whether the attempt can't restore a file of a run. It then fails the attempt.
func (s *subtask) unreadable(run *metapb.Run, name string) bool {
	switch st := s.w.store; {
	case st.unmounted():
	case st.damaged(name):
		d := coordinator.Damage{ID: s.started, Reason: name + " is damaged", Run: run.Id, File: name}
		s.w.DamagedRestores++
		s.host.send(fmt.Sprintf("%v finds damage", s), func(l *leader) { l.send(jobcore.DamageFound{Damage: d}) })
	default:
		return false
	}
	s.fail(execgraph.Status{Failure: s.w.newCause("a file can't be restored")})
	return true
}

// mustRepair reports whether the coordinator has named one of the subtask's runs as damaged.
func (s *subtask) mustRepair() bool {
	return slices.ContainsFunc(s.runs, func(r *metapb.Run) bool { return slices.Contains(s.repair, r.Id) })
}
