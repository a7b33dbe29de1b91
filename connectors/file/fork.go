package file

import "slices"

// maxForks is how many recoveries a sink remembers. A way back needs the last one or two.
const maxForks = 16

// descent says where the sink's state has come from. The ledger can't tell which files are beyond a
// snapshot: it also leaves out files that a copy has lacked, and those are the only copies of their
// results. It is an element of the sink's state "descent".
//
// NB: persisted, with the types of its fields; they never change.
type descent struct {
	Author series // of the job that has taken the snapshot
	// Unsure is set if that job has missed a batch, whose results may be in files that no ledger has.
	Unsure bool
	Forks  []fork // oldest first; only subtask 0 has them
}

// fork is a snapshot from which a recovery has continued, while its job may have gone on.
type fork struct {
	Series      series // of that job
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

// uniteDescents returns one descent for those of all subtasks. Its Author is empty if there are none,
// as in the snapshot of an earlier release.
func uniteDescents(all []descent) (united descent) {
	for _, d := range all {
		united.Author = d.Author
		united.Unsure = united.Unsure || d.Unsure
		united.Forks = append(united.Forks, d.Forks...)
	}
	if united.Unsure {
		united.distrustForks()
	}
	return united
}

// distrustForks notes that results which were published after the forks may be missing. The files
// beyond the forks may then have their only copies.
func (d *descent) distrustForks() {
	for i := range d.Forks {
		d.Forks[i].Unsure = true
	}
}

// addFork notes a recovery from the snapshot of d, which has the published and the pending files.
func (d *descent) addFork(published []tally, all []pending) {
	if d.Author.Owner == "" {
		return
	}
	f := fork{Series: d.Author, Unsure: d.Unsure}
	var spans []span
	for _, t := range published {
		if t.Series == f.Series {
			spans = append(spans, span{t.First, t.Last})
		}
	}
	for _, p := range all {
		id, isPart := identifyFile(p.restoredName())
		if id.series != f.Series {
			continue
		}
		spans = append(spans, span{id.serial, id.serial})
		if isPart {
			f.Parts = append(f.Parts, part{id.serial, p.Size})
		}
	}
	f.cover(spans)
	d.Forks = append(d.Forks, f)
	d.Forks = d.Forks[max(0, len(d.Forks)-maxForks):]
}

// cover sets Incarnation and Covered. A subtask numbers its files in the order in which it begins them,
// so a snapshot covers all of them up to its last one.
func (f *fork) cover(spans []span) {
	for i := range spans {
		spans[i].First.Number = 0
		f.Incarnation = max(f.Incarnation, spans[i].Last.Incarnation)
	}
	slices.SortFunc(spans, func(a, b span) int { return a.First.compare(b.First) })
	for _, s := range spans {
		switch last := len(f.Covered) - 1; {
		case s.Last.Incarnation < f.Incarnation:
		case last < 0 || s.First.compare(f.Covered[last].Last) > 0:
			f.Covered = append(f.Covered, s)
		case s.Last.compare(f.Covered[last].Last) > 0:
			f.Covered[last].Last = s.Last
		}
	}
}

// covers reports whether the snapshot has the results of a file of f.Series, or the beginning of them.
func (f *fork) covers(s serial) bool {
	_, found := slices.BinarySearchFunc(f.Covered, s, func(c span, s serial) int {
		if s.compare(c.Last) > 0 {
			return -1
		}
		return max(0, c.First.compare(s))
	})
	return found || s.Incarnation < f.Incarnation
}

// noteLack notes that the folder of the recovery that addFork has added lacks results.
func (d *descent) noteLack() {
	for i := range d.Forks {
		if f := &d.Forks[i]; f.Series == d.Author {
			f.Lacked = true
		} else {
			f.Unsure = true
		}
	}
}
