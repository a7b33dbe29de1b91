package lineages

import (
	"cmp"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/proto/metapb"
)

// This file has the oracle of a journey. It judges by the tree of cuts and by what the user has been
// told, and knows nothing of checkpoint ids.

const bothSitesRan = "BOTH_SITES_RAN"

// state returns the last state of a job, which is nil if it has none.
func (f *facts) state() *cut {
	if n := len(f.cuts); n > 0 {
		return f.cuts[n-1]
	}
	if f.origin != nil {
		return f.origin.cut
	}
	return nil
}

// completed returns the newest cut up to c that is part of a completed checkpoint. A replica may have
// the _metadata of a checkpoint that has never completed.
func (c *cut) completed() *cut {
	for c != nil && !c.by.state().follows(c) {
		c = c.previous
	}
	return c
}

// leftBehind reports whether the start of f, or of a job that leads to it, has left the cut c behind
// with a warning. certain is set if that warning is known to be about c.
func (f *facts) leftBehind(c *cut) (certain, possible bool) {
	for {
		told, left := f.left[c]
		certain = certain || told
		possible = possible || left
		if f.origin == nil {
			return certain, possible
		}
		f = f.origin.by
	}
}

// replaces reports whether the state of the job f is at least as new as other: it descends from
// other, or the user has been told that other is left behind.
func (f *facts) replaces(state, other *cut) (certain, possible bool) {
	if state.follows(other) {
		return true, true
	}
	if settled := other.completed(); settled != other {
		_, possible = f.replaces(state, settled)
		return false, possible
	}
	return f.leftBehind(other)
}

// checkChosen checks that no whole snapshot with a manifest is newer than s, and that s continues with
// the program that has written it.
func (w *world) checkChosen(r *replica, s *snapshot, m *metapb.Manifest) {
	if r.manifestOf(s.by.id) != nil && string(m.Job.BinarySha256) != s.by.program {
		w.fail("I36", "%s was written by %s, and continues with %s", s.path, s.by.program, m.Job.BinarySha256)
	}
	for _, at := range keys(r.snapshots) {
		c := w.snapshots[at].cut
		if c != s.cut && c.published && c.follows(s.cut) && r.manifestOf(c.by.id).GetLineage() == m.Lineage && r.whole(at) {
			w.fail("I33", "%s is chosen, and %s is newer", s.path, at)
		}
	}
}

// checkResumption checks that a recovery continues the newest state, or says that both sites have run.
// other is the state in the replica, and x the lineage at this site.
func (l *leader) checkResumption(r recoverRequest, other *cut, x *metapb.Lineage, how lineage.Resumption, err error) {
	f := l.facts[x.GetJobId()]
	if f == nil {
		return
	}
	runs := l.masters[f.id] != nil || lineage.InProgress(x) != nil
	both := hasCode(err, bothSitesRan) || how.Warning != ""
	fromReplica := err == nil && how == lineage.Resumption{}
	here, perhapsHere := f.replaces(f.state(), other)
	there, perhapsThere := other.by.replaces(other, f.state())
	expect := func(outcome string, ok bool) {
		l.Counts[outcome]++
		if !ok {
			l.fail("I33", "%s is wrong for %s (runs=%v, newer=%v/%v) and the replica's %s (newer=%v/%v): %+v, %v",
				outcome, f.id, runs, here, perhapsHere, other.by.id, there, perhapsThere, how, err)
		}
	}
	switch {
	case r.again && !runs:
		expect("recoveries-again", fromReplica)
	case hasCode(err, "LINEAGE_CHANGED"):
		expect("recoveries-postponed", !runs && l.ended[job.ID(f.id)] == nil)
	case both:
		expect("both-sites-ran", !here && (runs || !there))
	case runs:
		expect("repeated-recoveries", how.Existing == f.id && (perhapsHere || perhapsThere && l.masters[f.id] == nil))
	case fromReplica:
		expect("newest-in-replica", perhapsThere || f.held && perhapsHere)
	case r.older:
		expect("older-refused", err != nil && perhapsHere)
	default:
		expect("newest-in-cluster", how.Continues == f.id && perhapsHere)
	}
}

// learn notes which jobs a replica shows to the cluster. A manifest tells of its job and of all that
// have run at its site before.
func (w *world) learn(r *replica) {
	later := false
	for _, f := range slices.Backward(w.journey.jobs) {
		if f.site != r.of {
			continue
		}
		m := r.manifestOf(f.id)
		w.shownEnded[f.id] = w.shownEnded[f.id] || !f.held && (later || m.GetEndedAtMs() > 0)
		later = later || m != nil
		w.shown[f.id] = w.shown[f.id] || later
	}
}

// checkJourneyStart checks the entry and the warnings of a job that is being accepted.
func (w *world) checkJourneyStart(rec *metapb.JobRecord, in intent) {
	f := w.facts[rec.JobId]
	f.site = w
	f.drill = job.IsDrill(rec.Name)
	w.log("%s is told %q %q", f.id, rec.RepeatWarning, in.warnings)
	foreign := f.origin != nil && f.origin.by.site != w
	switch {
	case foreign && !rec.OnCopy:
		w.fail("I33", "%s does not know that its input is a copy, and counts %d records twice", f.id, f.origin.position)
	case f.origin != nil && f.origin.by.drill:
		w.fail("I33", "%s continues the drill %s", f.id, f.origin.by.id)
	case f.drill && (len(rec.Predecessors) > 0 || rec.RepeatWarning != "" || len(in.warnings) > 0):
		w.fail("I56", "the drill %s has warnings, or aborts the transactions of %v", f.id, rec.Predecessors)
	case f.drill:
		w.Counts["recovery-drills"]++
		return
	case foreign && !slices.Contains(rec.Predecessors, f.origin.by.id):
		w.fail("I33", "%s leaves the transactions of %s open", f.id, f.origin.by.id)
	}
	if in.recovery != nil {
		w.learn(in.recovery.replica)
	}
	if in.recovery != nil && in.after == "" {
		w.checkRecovered(rec, in)
	} else if len(in.warnings) > 0 && !f.claims {
		w.fail("I57", "%s continues %s, and is told %q", f.id, in.after, in.warnings)
	}
	if f.output != nil {
		w.checkRepeats(rec, in)
	}
	w.journey.jobs = append(w.journey.jobs, f)
}

// checkRecovered checks what a job that starts from a replica is told about its sinks.
func (w *world) checkRecovered(rec *metapb.JobRecord, in intent) {
	for _, id := range keys(w.shown) {
		if w.shown[id] && !w.shownEnded[id] && !slices.Contains(rec.Predecessors, id) {
			w.fail("I33", "%s leaves the transactions of %s open", rec.JobId, id)
		}
	}
	var want []string
	if w.lacks(w.facts[rec.JobId].origin.cut) {
		w.Counts["outputs-behind"]++
		want = []string{targetLacks}
	}
	if !slices.Equal(w.checkUnknown(rec, in), want) {
		w.fail("I57", "%s is told %q instead of %q", rec.JobId, in.warnings, want)
	}
	if in.recovery.older {
		w.Counts["recoveries-from-older"]++
	}
}

// checkUnknown checks the warning about later snapshots whose manifest has not arrived. It returns
// the other warnings.
func (w *world) checkUnknown(rec *metapb.JobRecord, in intent) []string {
	from := w.facts[rec.JobId].state()
	others := slices.Clone(in.warnings)
	for _, at := range keys(in.recovery.snapshots) {
		c := w.snapshots[at].cut
		if c.by.drill || from.follows(c) || in.recovery.manifestOf(c.by.id) != nil {
			continue
		}
		others = slices.DeleteFunc(others, func(text string) bool { return strings.HasPrefix(text, "job "+c.by.id+" has the same name") })
		if c.published && c.follows(from) && rec.RepeatWarning == "" && len(in.warnings) == 0 {
			w.fail("I57", "%s repeats the results of %s without a warning", rec.JobId, at)
		}
	}
	return others
}

// checkRepeats checks that a job is told of the results that it repeats, as far as its cluster can
// know of them and the user has not been told before, and of nothing else (I57).
func (w *world) checkRepeats(rec *metapb.JobRecord, in intent) {
	f := w.facts[rec.JobId]
	from := f.state()
	warned := rec.RepeatWarning != ""
	// A start from the cluster's own state does not take over from the other site, so both have run.
	fromReplica := in.recovery != nil && in.after == ""
	openEnded := strings.Contains(rec.RepeatWarning, "its end on the other cluster")
	if before := w.facts[cmp.Or(in.replaces, in.after)]; before != nil && !before.checkpointed {
		// The start is tried again. The user has been told, and may be told once more.
		f.left = map[*cut]bool{}
		for c := range before.left {
			f.left[c] = false
		}
	}
	left := map[*cut]bool{}
	news := false // the job leaves a cut behind of which the user may not have been told
	for _, other := range w.journey.jobs {
		known := other.site == w || w.shown[other.id]
		uncovered := slices.DeleteFunc(slices.Clone(other.cuts), from.follows)
		for _, c := range uncovered {
			certain, possible := f.leftBehind(c)
			told := other.site == w || fromReplica && (known || openEnded && c.follows(from))
			left[c] = certain || told && c.completedAtMs < rec.SubmittedAtMs
			news = news || !certain
			if c.published && known && !possible && !warned && (in.after == "" || other.site == w && c.follows(from)) {
				w.fail("I57", "%s repeats record %d of %s without a warning", f.id, c.position, other.id)
			}
		}
		unended := other.held || other.site != w && !w.shownEnded[other.id]
		named := slices.Contains(rec.RepeatedJobs, other.id)
		news = news || named && unended && other.site != w && in.recovery != nil && in.recovery.last == nil
		// The cluster does not know the end of a held job, and the other site has not known a later one.
		news = news || named && other.held && (from == nil || other.startedAt.Milliseconds() >= from.completedAtMs)
		if named && len(uncovered) == 0 && !unended {
			w.fail("I57", "%s repeats nothing of %s, and is told: %s", f.id, other.id, rec.RepeatWarning)
		}
	}
	planned := fromReplica && in.recovery.last == from
	ordinary := from != nil && from.by.id == in.after && !from.by.held
	switch {
	case warned && (planned || ordinary) && !news:
		w.fail("I57", "%s continues the last state (planned=%v), and is told: %s", f.id, planned, rec.RepeatWarning)
	case warned:
		f.left = left
		w.Counts["repeats-across-sites"]++
	case planned && len(left) > 0:
		w.Counts["silent-moves-after-losses"]++
	case planned && in.replaces != "":
		w.Counts["silent-ways-back"]++
	case planned:
		w.Counts["silent-moves"]++
	}
}
