package file

import (
	"cmp"
	"slices"
)

const (
	// newTallies is how many tallies a writer adds to its ledger before it joins some. With a
	// checkpoint every 10 s for a year, they give the age of a file within a factor of about 4.
	newTallies = 12
	// oldTallies is how many tallies of earlier attempts are kept, beside two for each subtask.
	oldTallies = 256
)

// ledger says which files a subtask has published in the sink's folder. That of subtask 0 also has
// those of earlier attempts and jobs. It is an element of the sink's state "published".
//
// NB: persisted, with the types of its fields; they never change.
type ledger struct {
	Location   string  // of the sink's folder
	Subfolders bool    // some files may be in subfolders
	Tallies    []tally // sorted and disjoint
}

// tally counts the published files of a series whose serials are in an interval.
type tally struct {
	Series       series
	First, Last  serial // inclusive
	Files, Bytes int64
	From, To     int64 // bounds of the times of publication, in ms since 1970; From is 0 if unknown
	// Dense is set if the files have consecutive numbers, and none is a part of a growing file.
	Dense bool
}

// tallyOf returns the tally of one file.
func tallyOf(id fileID, part bool, size, from, to int64) tally {
	return tally{Series: id.series, First: id.serial, Last: id.serial, Files: 1, Bytes: size, From: from, To: to, Dense: !part}
}

func (t tally) compare(u tally) int {
	return fileID{t.Series, t.First}.compare(fileID{u.Series, u.First})
}

// locate compares the interval of t with a file. It returns 0 if the interval contains the file.
func (t tally) locate(id fileID) int {
	if id.compare(fileID{t.Series, t.Last}) > 0 {
		return -1
	}
	return max(0, fileID{t.Series, t.First}.compare(id))
}

// continuedBy reports whether t and u together are dense.
func (t tally) continuedBy(u tally) bool {
	next := t.Last
	next.Number++
	return t.Dense && u.Dense && t.Series == u.Series && next == u.First
}

// join adds the files of u, which does not begin before t.
func (t *tally) join(u tally) {
	t.Dense = t.continuedBy(u)
	if u.Last.compare(t.Last) > 0 {
		t.Last = u.Last
	}
	t.Files += u.Files
	t.Bytes += u.Bytes
	t.From = min(t.From, u.From)
	t.To = max(t.To, u.To)
}

// uniteLedgers returns one ledger for those of all subtasks. Its Location is empty if there are none,
// as in the snapshot of an earlier release.
func uniteLedgers(all []ledger) (united ledger) {
	for _, l := range all {
		united.Location = l.Location
		united.Subfolders = united.Subfolders || l.Subfolders
		united.Tallies = append(united.Tallies, l.Tallies...)
	}
	slices.SortFunc(united.Tallies, tally.compare)
	return united
}

// add counts a file that was published at the time now. A file must be added only once.
func (l *ledger) add(path string, size, now int64) {
	id, part := identifyFile(path)
	t := tallyOf(id, part, size, now, now)
	i, covered := slices.BinarySearchFunc(l.Tallies, id, tally.locate)
	if covered {
		l.Tallies[i].join(t)
		return
	}
	l.Tallies = slices.Insert(l.Tallies, i, t)
}

// shorten joins dense tallies until there are at most limit, or no more can be joined. That blurs
// only their times.
func (l *ledger) shorten(limit int, now int64) { l.joinNeighbours(limit, now, tally.continuedBy) }

// bound leaves at most limit tallies. Their writers must have ended.
//
// A count over a gap is exact unless the folder has other files in that gap. Only a job's last
// incarnation in the ledger can have published such files, after the snapshot that another job has
// continued, so its gaps are closed last. If that is not enough, the oldest jobs are forgotten.
func (l *ledger) bound(limit int, now int64) {
	l.shorten(limit, now)
	last := map[series]uint64{}
	for _, t := range l.Tallies {
		last[t.Series] = t.Last.Incarnation
	}
	l.joinNeighbours(limit, now, func(t, u tally) bool { return t.Series == u.Series && u.First.Incarnation < last[u.Series] })
	l.joinNeighbours(limit, now, func(t, u tally) bool { return t.Series == u.Series })
	if len(l.Tallies) > limit {
		slices.SortStableFunc(l.Tallies, func(t, u tally) int { return cmp.Compare(u.To, t.To) })
		l.Tallies = slices.SortedFunc(slices.Values(l.Tallies[:limit]), tally.compare)
	}
}

// joinNeighbours joins the tallies that allowed accepts until there are at most limit. It prefers
// those that span little time for their age.
func (l *ledger) joinNeighbours(limit int, now int64, allowed func(t, u tally) bool) {
	all := l.Tallies
	if len(all) <= limit {
		return
	}
	var seams []int // the indexes of the tallies that are joined to their predecessors
	for i := 1; i < len(all); i++ {
		if allowed(all[i-1], all[i]) {
			seams = append(seams, i)
		}
	}
	blur := func(i int) float64 {
		t := all[i-1]
		t.join(all[i])
		return float64(t.To-t.From+1) / float64(max(1, now-t.To))
	}
	slices.SortStableFunc(seams, func(i, j int) int { return cmp.Compare(blur(i), blur(j)) })
	seams = seams[:min(len(seams), len(all)-limit)]
	slices.Sort(seams)
	l.Tallies = all[:0]
	for i, t := range all {
		if _, joined := slices.BinarySearch(seams, i); joined {
			l.Tallies[len(l.Tallies)-1].join(t)
		} else {
			l.Tallies = append(l.Tallies, t)
		}
	}
}
