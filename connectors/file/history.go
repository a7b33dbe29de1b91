package file

import "slices"

// maxRecoveries is how many recoveries a sink remembers. A way back needs the last one or two.
const maxRecoveries = 16

// history says where the sink's state has come from. The ledger can't tell which files are beyond a
// snapshot: it also leaves out files that a copy has lacked, and those are the only copies of their
// results. It is an element of the sink's state "history".
//
// NB: persisted, with the types of its fields; they never change.
type history struct {
	Author series // of the job that has taken the snapshot
	Time   int64  // of the snapshot, in ms since 1970
	// Unsure is set if that job has missed a batch, whose results may be in files that no ledger has.
	Unsure     bool
	Recoveries []recovery // oldest first; only subtask 0 has them
}

// recovery describes the snapshot from which a recovery has continued, while its job may have gone on.
type recovery struct {
	Series      series // of that job
	Time        int64  // of the snapshot, in ms since 1970
	Incarnation uint64 // the last one with files in the snapshot; it covers all files of earlier ones
	Covered     []span // the files of that incarnation which it covers, sorted
	Parts       []part // the files that were growing
	// Lacked is set if the recovery's folder has lacked results of the snapshot. Other jobs that have
	// continued the job may have the only copies of those.
	Lacked bool
	// Unsure is set if any file beyond the snapshot may have the only copy of a result.
	Unsure bool
}

// span is an interval of serials, inclusive.
type span struct{ First, Last serial }

// part is the length that a snapshot has of a growing file.
type part struct {
	Serial serial
	Size   int64 // bytes
}

// uniteHistories returns one history for those of all subtasks. Its Author is empty if there are none,
// as in the snapshot of an earlier release.
func uniteHistories(all []history) (united history) {
	for _, h := range all {
		united.Author = h.Author
		united.Time = max(united.Time, h.Time)
		united.Unsure = united.Unsure || h.Unsure
		united.Recoveries = append(united.Recoveries, h.Recoveries...)
	}
	if united.Unsure {
		united.distrustRecoveries()
	}
	return united
}

// distrustRecoveries notes that results which were published after the recoveries may be missing.
// The files beyond the recoveries may then have their only copies.
func (h *history) distrustRecoveries() {
	for i := range h.Recoveries {
		h.Recoveries[i].Unsure = true
	}
}

// addRecovery notes a recovery from the snapshot of h, which has the published and the pending files.
func (h *history) addRecovery(published []tally, all []pending) {
	if h.Author.Owner == "" {
		return
	}
	r := coverageOf(h.Author, published, all)
	r.Time, r.Unsure = h.Time, h.Unsure
	h.Recoveries = append(h.Recoveries, r)
	h.Recoveries = h.Recoveries[max(0, len(h.Recoveries)-maxRecoveries):]
}

// coverageOf returns what a snapshot with the published and the pending files has of one series.
func coverageOf(kind series, published []tally, all []pending) recovery {
	r := recovery{Series: kind}
	var spans []span
	for _, t := range published {
		if t.Series == r.Series {
			spans = append(spans, span{t.First, t.Last})
		}
	}
	for _, p := range all {
		id, isPart := identifyFile(p.restoredName())
		if id.series != r.Series {
			continue
		}
		spans = append(spans, span{id.serial, id.serial})
		if isPart {
			r.Parts = append(r.Parts, part{id.serial, p.Size})
		}
	}
	r.cover(spans)
	return r
}

// cover sets Incarnation and Covered. A subtask numbers its files in the order in which it begins them,
// so a snapshot covers all of them up to its last one.
func (r *recovery) cover(spans []span) {
	for i := range spans {
		spans[i].First.Number = 0
		r.Incarnation = max(r.Incarnation, spans[i].Last.Incarnation)
	}
	slices.SortFunc(spans, func(a, b span) int { return a.First.compare(b.First) })
	for _, s := range spans {
		switch last := len(r.Covered) - 1; {
		case s.Last.Incarnation < r.Incarnation:
		case last < 0 || s.First.compare(r.Covered[last].Last) > 0:
			r.Covered = append(r.Covered, s)
		case s.Last.compare(r.Covered[last].Last) > 0:
			r.Covered[last].Last = s.Last
		}
	}
}

// covers reports whether the snapshot has the results of a file of r.Series, or the beginning of them.
func (r *recovery) covers(s serial) bool {
	_, found := slices.BinarySearchFunc(r.Covered, s, func(c span, s serial) int {
		if s.compare(c.Last) > 0 {
			return -1
		}
		return max(0, c.First.compare(s))
	})
	return found || s.Incarnation < r.Incarnation
}

// noteLack notes that the folder of the recovery that addRecovery has added lacks results.
func (h *history) noteLack() {
	for i := range h.Recoveries {
		if r := &h.Recoveries[i]; r.Series == h.Author {
			r.Lacked = true
		} else {
			r.Unsure = true
		}
	}
}
