package file

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"
)

// audit is the comparison of a snapshot with the inventory of a folder.
type audit struct {
	*inventory
	salvages []salvage       // the drafts to publish
	present  ledger          // the snapshot's files that the folder has after that
	remnants map[fileID]bool // drafts with some of the results that the folder lacks

	absent   int64    // number of published files that are missing
	short    int64    // number of bytes that other published files lack, as far as that is known
	from, to int64    // bounds of the times at which both were published, as in tally
	unfound  []string // names of the pending files that can't be published
}

// salvage says that the first size bytes of a draft are to be published as its target.
type salvage struct {
	hiddenFile
	size int64
	// grows is set if the draft may have more bytes, now or later.
	grows bool
	// replaces is set if the target may exist, with fewer bytes.
	replaces bool
	// original is the token of the snapshot, if the folder's store can publish it.
	original string
}

// newAudit compares the published and the pending files of a snapshot with v.
func newAudit(v *inventory, published []tally, all []pending, now int64) (*audit, error) {
	a := &audit{inventory: v, remnants: map[fileID]bool{}}
	pages := v.finished.pages()
	named := pendingIDs(all)
	hidden := slices.SortedFunc(maps.Keys(v.hidden), fileID.compare)
	hidden = slices.DeleteFunc(hidden, func(id fileID) bool { return named[id] })
	for i, ids := range groupByTally(published, hidden) {
		t := published[i]
		found := v.finished.count(pagesOf(t, pages), t.From, t.To, func(id fileID) bool { return t.locate(id) == 0 && !named[id] })
		if err := a.checkTally(t, found, ids); err != nil {
			return nil, err
		}
	}
	for _, p := range all {
		if err := a.checkPending(p, now); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// pendingIDs returns the ids of pending files, which no ledger has counted yet.
func pendingIDs(all []pending) map[fileID]bool {
	named := map[fileID]bool{}
	for _, p := range all {
		id, _ := identifyFile(p.Finished)
		named[id] = true
	}
	return named
}

// groupByTally returns for each tally the ids in its interval.
func groupByTally(tallies []tally, ids []fileID) [][]fileID {
	groups := make([][]fileID, len(tallies))
	for _, id := range ids {
		if i, ok := slices.BinarySearchFunc(tallies, id, tally.locate); ok {
			groups[i] = append(groups[i], id)
		}
	}
	return groups
}

// checkTally looks for the files of t. In its interval, the folder has the finished files that found
// counts, and drafts of ids.
func (a *audit) checkTally(t tally, found []tally, ids []fileID) error {
	var sum tally
	for _, f := range found {
		sum.join(f)
	}
	if sum.Files >= t.Files && sum.Bytes >= t.Bytes {
		a.present.Tallies = append(a.present.Tallies, t)
		return nil
	}
	// A copy that has missed a commit has the drafts. They are whole if the sizes add up.
	var drafts []salvage
	bytes := sum.Bytes
	for _, id := range ids {
		h, size, err := a.longest(a.hidden[id])
		if err != nil {
			return err
		}
		if more := size - a.finished.get(id).size; more > 0 {
			drafts = append(drafts, salvage{hiddenFile: h, size: size, replaces: a.finished.get(id).exists})
			bytes += more
		}
	}
	if t.Dense && bytes == t.Bytes {
		a.salvages = append(a.salvages, drafts...)
		a.present.Tallies = append(a.present.Tallies, t)
		return nil
	}
	for _, d := range drafts {
		id, _ := identifyFile(d.target)
		a.remnants[id] = true
	}
	a.present.Tallies = append(a.present.Tallies, found...)
	if a.absent+a.short == 0 || t.From < a.from {
		a.from = t.From
	}
	a.to = max(a.to, t.To)
	if sum.Files < t.Files {
		a.absent += t.Files - sum.Files
	} else {
		a.short += t.Bytes - sum.Bytes
	}
	return nil
}

// checkPending looks for p, and for a draft that it can be published from.
func (a *audit) checkPending(p pending, now int64) error {
	name := p.restoredName()
	id, _ := identifyFile(name)
	if a.finished.get(id).size >= p.Size {
		a.present.add(name, p.Size, now)
		return nil
	}
	s, err := a.findDraft(p, id)
	if err != nil {
		return err
	}
	if s.size < p.Size {
		a.unfound = append(a.unfound, path.Base(p.Finished))
		a.remnants[id] = s.size > 0
		return nil
	}
	s.size = p.Size
	s.replaces = a.finished.get(id).exists
	s.grows = p.Growing || !isRemote(p.Finished) && p.copied()
	if s.replaces && !a.finished.get(id).part { // beside the part, its results would be there twice
		name = path.Base(p.Finished)
	}
	s.target = path.Join(path.Dir(s.target), name)
	a.salvages = append(a.salvages, s)
	a.present.add(p.restoredName(), p.Size, now)
	return nil
}

// findDraft returns the longest draft of p. Its size is 0 if there is none.
func (a *audit) findDraft(p pending, id fileID) (s salvage, err error) {
	if !isRemote(p.Finished) {
		copied, _ := identifyFile(publishedName(p.Unfinished)) // it differs from id after cutOff
		s.hiddenFile, s.size, err = a.longest(slices.Concat(a.hidden[copied], a.hidden[id]))
		return s, err
	}
	name := stagedName(p.Unfinished)
	listed := slices.IndexFunc(a.hidden[id], func(h hiddenFile) bool { return h.name == name })
	h := hiddenFile{name: name, target: publishedName(name)}
	if listed >= 0 {
		h = a.hidden[id][listed]
	}
	if name == "" && listed >= 0 { // uploads are not replicated, so this is the same bucket
		return salvage{hiddenFile: h, size: p.Size, original: p.Unfinished}, nil
	}
	if p.Finished == a.location+"/"+h.target {
		s.original = p.Unfinished
	}
	s.hiddenFile, s.size, err = a.longest([]hiddenFile{h})
	return s, err
}

// lacks says in one clause what the folder lacks, or returns "".
func (a *audit) lacks() string {
	var parts []string
	if a.absent > 0 {
		parts = append(parts, quantity(a.absent, "file"))
	}
	if a.short > 0 {
		parts = append(parts, quantity(a.short, "byte")+" of incomplete files")
	}
	if len(parts) > 0 {
		parts[len(parts)-1] += " published " + describePeriod(a.from, a.to)
	}
	if n := len(a.unfound); n > 0 {
		names := slices.Min(a.unfound)
		if n > 1 {
			names += ", …"
		}
		parts = append(parts, fmt.Sprintf("%s that the snapshot has prepared (%s)", quantity(int64(n), "file"), names))
	}
	return strings.Join(parts, " and ")
}

func quantity(n int64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

func describePeriod(from, to int64) string {
	text := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateTime + " UTC") }
	switch {
	case from == 0:
		return "up to " + text(to)
	case text(from) == text(to):
		return "at " + text(to)
	}
	return "between " + text(from) + " and " + text(to)
}
