package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/jobmanager/diagnosis"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/proto/metapb"
)

// This file models poison records, and checks their diagnosis and their skips (I54).

// poisonRecord is a record at which the job always fails: its source can't decode it, or the count
// panics.
type poisonRecord struct {
	source, seq int
	kind        metapb.FailedRecord_Kind
}

func (p poisonRecord) sourceRecord() *metapb.SourceRecord {
	return &metapb.SourceRecord{Source: uidIn(p.source/sources, "source"), Split: fmt.Sprint(p.source), Unit: "offset", Offset: int64(p.seq)}
}

// in reports whether skips has the skip of p.
func (p poisonRecord) in(skips []*metapb.Skip) bool {
	return slices.ContainsFunc(skips, func(k *metapb.Skip) bool {
		r := k.Poison.Record.Source
		return r.Split == fmt.Sprint(p.source) && r.Offset == int64(p.seq)
	})
}

// drawPoison gives a quarter of the runs with faults one or two poison records. With unaligned
// checkpoints only sources fail, because a record that is stored in flight can't be skipped.
func (w *world) drawPoison() {
	if w.rng.IntN(4) != 0 || w.faultFree || w.records == 0 {
		return
	}
	w.skipsPerHour, w.tried = w.rng.IntN(3), map[poisonRecord]bool{}
	for source := range 1 + w.rng.IntN(sources) {
		p := poisonRecord{source, w.rng.IntN(w.records), metapb.FailedRecord_KIND_DECODE}
		if w.alignment == coordinator.Aligned && w.chance(0.7) {
			p.kind = metapb.FailedRecord_KIND_PANIC
		}
		w.poison = append(w.poison, p)
	}
	w.watchDiagnosis()
}

// poisonAt returns the poison record at a position of a source, if there is one.
func (w *world) poisonAt(source, seq int) (poisonRecord, bool) {
	if source < len(w.poison) && w.poison[source].seq == seq {
		return w.poison[source], true
	}
	return poisonRecord{}, false
}

// poisonBefore returns the number of poison records before a position of a source.
func (w *world) poisonBefore(source, position int) int {
	if source < len(w.poison) && w.poison[source].seq < position {
		return 1
	}
	return 0
}

// drops reports whether the source skips p, and checks that the skip or its trial is persisted (I54).
func (s *subtask) drops(p poisonRecord) bool {
	if !p.in(s.skips) {
		return false
	}
	if s.w.Dropped++; !p.in(s.w.store.skips) && !s.w.tried[p] {
		s.w.fail("I54", "%v drops record %d, whose skip is not persisted", s, p.seq)
	}
	return true
}

// noteTrials remembers the records whose trial is persisted with d. An attempt that is being replaced
// may drop one after its trial has ended.
func (w *world) noteTrials(d *metapb.Diagnosis) {
	for _, p := range w.poison {
		if slices.ContainsFunc(d.OnTrial, func(t *metapb.Poison) bool { return p.in([]*metapb.Skip{{Poison: t}}) }) {
			w.tried[p] = true
		}
	}
}

// checkSkipped checks that a checkpoint is beyond a poison record only if its skip is persisted (I54).
func (w *world) checkSkipped(source, position int) {
	if w.poisonBefore(source, position) > 0 && !w.poison[source].in(w.store.skips) {
		w.fail("I54", "a checkpoint has passed record %d of source %d, whose skip is not persisted", w.poison[source].seq, source)
	}
}

// failAt fails the attempt at a poison record. The count knows the source record only in a careful
// replay.
func (s *subtask) failAt(p poisonRecord) {
	r := &metapb.FailedRecord{
		Kind: p.kind, Uid: s.graph.VertexUID(s.execution.Subtask.Vertex), Key: fmt.Sprint(keyOf(p.source, p.seq)),
	}
	if s.careful || p.kind == metapb.FailedRecord_KIND_DECODE {
		r.Source = p.sourceRecord()
	}
	s.fail(execgraph.Status{Failure: s.w.newCause("a function fails"), UID: r.Uid, Record: r})
}

// watchDiagnosis models an operator who skips each record that the job names.
func (w *world) watchDiagnosis() {
	w.after(w.between(5, 60), "an operator looks at the job", func() {
		if w.store.result != nil {
			return
		}
		if l := w.leader; !l.gone() && l.paused <= w.now {
			if r := l.core.Diagnosis.State().Named.GetRecord().GetSource(); r != nil {
				l.send(jobcore.Skip{ID: poison.ID(r)})
			}
		}
		w.watchDiagnosis()
	})
}

// persistSkip writes a skip, which may overtake other writes and be overtaken.
func (l *leader) persistSkip(f jobcore.Write, k *metapb.Skip) {
	w, s := l.w, l.w.store
	if !slices.ContainsFunc(w.poison, func(p poisonRecord) bool { return p.in([]*metapb.Skip{k}) }) {
		w.fail("I54", "the job does not fail at %s, which is skipped", diagnosis.Describe(k.Poison.Record.Source))
	}
	if w.Mutant == SkipEarly {
		l.skips = append(l.skips, k)
		l.send(jobcore.Written{Write: f})
	}
	request(l, w.between(0, 20), "skip", func() coordinator.Outcome {
		return s.commit(l.epoch, func() { s.skips = append(s.skips, k) })
	}, func(outcome coordinator.Outcome) {
		switch {
		case w.Mutant == SkipEarly:
		case outcome == coordinator.OK:
			if l.skips = append(l.skips, k); k.Automatic {
				w.AutomaticSkips++
			}
			l.send(jobcore.Written{Write: f})
		case outcome == coordinator.Failed:
			l.send(jobcore.Written{Write: f, Err: errStore})
		case outcome == coordinator.Unknown:
			l.persistSkip(f, k)
		default:
			l.dead = true
		}
	})
}

// reportProgress tells the diagnosis how far the sources have got, until the careful replay of the
// deployment at the time since is over.
func (l *leader) reportProgress(since time.Duration) {
	l.after(l.w.stretch*10*time.Millisecond, "the sources report", func() {
		if l.gone() || l.deployedAt != since || !l.core.Careful() {
			return
		}
		if state, _ := l.graph.State(); state == execgraph.Running {
			var e diagnosis.Progress
			for region := range l.w.regions {
				e.Sources = append(e.Sources, diagnosis.SourceProgress{Region: region, Records: 1, Idle: l.w.now - since})
			}
			l.send(e)
		}
		l.reportProgress(since)
	})
}
