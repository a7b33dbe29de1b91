package file

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/connector"
)

const (
	// surplusFolder is where the advised command moves files. Listings skip it.
	surplusFolder = ".weir-surplus"
	// maxNameBytes limits each of the up to three lists of files in a warning, which is persisted with
	// the job, and is cut after 128 KiB.
	maxNameBytes = 40 << 10
)

// surplus has files whose results are published again under other names.
type surplus struct {
	files    int64
	patterns []string         // for a shell; they match the names of those files, and no other
	tails    map[string]int64 // by path, the lengths beyond which further files have such results
	partial  bool             // patterns and tails name only some of the files
}

// find returns the surplus of the folder. The results of sure are in other files, or will be. Those of
// unsure may be nowhere else. The files of unlisted need not even be beyond the snapshot.
func (s *outputListing) find() (sure, unsure, unlisted *surplus) {
	sure = &surplus{tails: map[string]int64{}}
	unsure = &surplus{tails: map[string]int64{}}
	unlisted = &surplus{tails: map[string]int64{}}
	choose := func(doubt bool) *surplus {
		if doubt {
			return unsure
		}
		return sure
	}
	pages := s.wholes.pages()
	for _, r := range s.recoveries {
		s.addBeyond(choose(r.Unsure), r, pages)
		s.addVersions(choose(r.Unsure), r)
	}
	for _, kind := range slices.SortedFunc(maps.Keys(s.modified), series.compare) {
		if r := s.continuedRecovery(kind); r != nil {
			s.addBeyond(choose(r.Unsure || r.Lacked), recovery{Series: kind}, pages)
		} else if r := coverageOf(kind, s.published, s.pending); s.suspect(kind, len(r.Covered) > 0) {
			s.addBeyond(unlisted, r, pages)
			s.addVersions(unlisted, r)
		}
	}
	return sure, unsure, unlisted
}

// addBeyond adds the files of r.Series that r does not cover.
func (s *outputListing) addBeyond(to *surplus, r recovery, pages []fileID) {
	// A wildcard is shorter than intervals, but may match a name that only begins like ours.
	wild := true
	for kind := range s.kinds {
		wild = wild && (kind == r.Series || !strings.HasPrefix(kind.Owner, r.Series.Owner))
	}
	names := namePatterns{series: r.Series}
	add := func(at serial, name string) {
		to.files++
		switch {
		case wild && len(r.Covered) == 0:
			names.all = true
		case wild && at.Incarnation > r.Incarnation:
			names.addIncarnation(at.Incarnation)
		case name != "":
			names.others = append(names.others, name)
		default:
			names.addFile(at)
		}
	}
	for _, id := range pages {
		for i := 0; i < pageFiles && id.series == r.Series; i++ {
			if s.wholes.get(id).exists && !r.covers(id.serial) {
				add(id.serial, "")
			}
			id.Number++
		}
	}
	for id, parts := range s.parts {
		for name := range parts {
			if id.series == r.Series && !r.covers(id.serial) {
				add(id.serial, name)
			}
		}
	}
	to.patterns = append(to.patterns, names.patterns()...)
}

// addVersions looks at the growing files that r covers. A file and its parts begin alike, so one of
// them is enough: the shortest that has all that the snapshot has, or the longest if that is not known.
func (s *outputListing) addVersions(to *surplus, r recovery) {
	ids := slices.Concat(slices.Collect(maps.Keys(s.parts)), slices.Collect(maps.Keys(s.needed)))
	ids = slices.DeleteFunc(ids, func(id fileID) bool { return id.series != r.Series || !r.covers(id.serial) })
	slices.SortFunc(ids, fileID.compare)
	for _, id := range slices.Compact(ids) {
		sizes := map[string]int64{}
		maps.Copy(sizes, s.parts[id])
		if whole := s.wholes.get(id); whole.exists {
			sizes[id.name()] = whole.size
		}
		names := slices.SortedFunc(maps.Keys(sizes), func(a, b string) int {
			return cmp.Or(cmp.Compare(sizes[a], sizes[b]), strings.Compare(a, b))
		})
		needed := s.needed[id]
		kept := len(names) - 1
		if needed > 0 {
			kept = slices.IndexFunc(names, func(name string) bool { return sizes[name] >= needed })
		}
		if kept < 0 {
			continue
		}
		if needed > 0 && sizes[names[kept]] > needed {
			to.tails[s.paths[names[kept]]] = needed
		}
		for _, name := range slices.Delete(names, kept, kept+1) {
			to.files++
			to.patterns = append(to.patterns, literalPattern(name))
		}
	}
}

// DescribeSurplus implements connector.SurplusDescriber.
func (w *files) DescribeSurplus(b connector.Branches) (string, error) {
	if w.listing == nil {
		return "", nil
	}
	if err := w.listing.addAbandoned(w.setup.Runtime().Context, w.ledger.Location, b.Abandoned); err != nil {
		return "", err
	}
	sure, unsure, unlisted := w.listing.find()
	sure.shorten()
	unsure.shorten()
	unlisted.shorten()
	const repeated = "beyond the snapshot, whose results are published again under other names"
	var clauses []string
	if !unlisted.empty() {
		clauses = append(clauses, unlisted.describe(w.ledger.Location, "that may be beyond the snapshot, which does not list them")+
			"; unless another job or sink shares the folder, their results may be published again, "+
			"so compare them before you remove any: "+unlisted.list())
	}
	if !unsure.empty() {
		clauses = append(clauses, unsure.describe(w.ledger.Location, repeated)+", but some may have no other copy, because the "+
			"output has lacked results or has changed its folder; compare them before you remove any: "+unsure.list())
	}
	switch {
	case sure.empty():
	case isRemote(w.ledger.Location):
		clauses = append(clauses, sure.describe(w.ledger.Location, repeated)+"; once the job continues from this snapshot, move them elsewhere, "+
			"and keep those whose input has not reached the other site: "+sure.list())
	default:
		hint := advice.SetAsideSurplus(w.ledger.Location, surplusFolder, w.listing.subfolders, sure.patterns, sure.tails)
		clauses = append(clauses, sure.describe(w.ledger.Location, repeated)+"; "+hint.String())
	}
	return strings.Join(clauses, "; it also has "), nil
}

func (s *surplus) empty() bool { return s.files == 0 && len(s.tails) == 0 }

// shorten leaves the patterns and tails that fit into maxNameBytes.
func (s *surplus) shorten() {
	room := maxNameBytes
	overflows := func(text string) bool {
		room -= len(text)
		return room < 0
	}
	s.patterns = slices.DeleteFunc(s.patterns, func(p string) bool { return overflows(" -o -name '" + p + "'") })
	for _, file := range slices.Sorted(maps.Keys(s.tails)) {
		if overflows(s.describeTail(file) + ", and ") {
			delete(s.tails, file)
		}
	}
	s.partial = room < 0
}

// describe says how much s is, and continues with what.
func (s *surplus) describe(location, what string) string {
	var amounts []string
	if s.files > 0 {
		amounts = append(amounts, quantity(s.files, "file"))
	}
	if len(s.tails) > 0 {
		amounts = append(amounts, "the end of "+quantity(int64(len(s.tails)), "file"))
	}
	text := fmt.Sprintf("%s in %s %s", strings.Join(amounts, " and "), location, what)
	if s.partial {
		text += " (only some are named here; before the job is started, another dry run names the next ones when these are gone)"
	}
	return text
}

// list names the files of s.
func (s *surplus) list() string {
	var items []string
	if len(s.patterns) > 0 {
		items = append(items, "the names that match '"+strings.Join(s.patterns, "' '")+"'")
	}
	for _, file := range slices.Sorted(maps.Keys(s.tails)) {
		items = append(items, s.describeTail(file))
	}
	return strings.Join(items, ", and ")
}

func (s *surplus) describeTail(file string) string {
	return fmt.Sprintf("%q after %s", file, quantity(s.tails[file], "byte"))
}
