package file

import (
	"context"
	"math"
	"path"
	"slices"
	"strings"
)

// undated is the time of a file in an object store, whose listings have no times.
const undated = math.MaxInt64

// outputListing has the files of a sink's folder that may be beyond the snapshot.
type outputListing struct {
	uid        string // as in the names of files
	recoveries []recovery
	published  []tally         // the snapshot's ledger
	pending    []pending       // the snapshot's files that the ledger does not have yet
	restored   map[string]bool // the owners of both
	since      int64           // files up to this time, in ms since 1970, are from before the ledger
	subfolders bool
	uids       []string          // all that the sink is known to have had
	abandoned  map[string]string // connector.Branches.Abandoned, with the ids as they are in names

	wholes   finishedFiles
	parts    map[fileID]map[string]int64 // the sizes of the published parts of a file, by their names
	needed   map[fileID]int64            // the lengths that the recoveries have of growing files
	paths    map[string]string           // of those files and their parts, by their names
	modified map[series]int64            // the time of the newest of the wholes and parts
	kinds    map[series]bool             // of all names that begin with one of the uids
	siblings map[string]bool             // the owners with any uid whose jobs an abandoned job has continued
}

// newOutputListing returns an empty listing for a snapshot with the ledger old. The last of the
// recoveries is that from this snapshot.
func (w *files) newOutputListing(old ledger, recoveries []recovery) *outputListing {
	s := &outputListing{
		recoveries: recoveries, published: old.Tallies, pending: w.list.Get(), restored: w.restoredOwners(old),
		since: completeSince(old.Tallies, recoveries, isRemote(w.ledger.Location)), subfolders: w.folders || old.Subfolders,
		wholes: finishedFiles{}, parts: map[fileID]map[string]int64{}, needed: map[fileID]int64{},
		paths: map[string]string{}, modified: map[series]int64{}, kinds: map[series]bool{}, siblings: map[string]bool{},
	}
	s.uid, _ = splitOwner(w.names.owner)
	uids := []string{s.uid}
	for owner := range s.restored {
		uid, _ := splitOwner(owner)
		uids = append(uids, uid)
	}
	for _, r := range recoveries {
		uid, _ := splitOwner(r.Series.Owner)
		uids = append(uids, uid)
		for _, p := range r.Parts {
			s.needed[fileID{r.Series, p.Serial}] = p.Size
		}
	}
	s.uids = slices.Compact(slices.Sorted(slices.Values(uids)))
	return s
}

// completeSince returns the time after which a ledger has all files that the jobs on the way to its
// snapshot have published. It may leave out older ones: those of earlier runs in the same folder, those
// that a copy has lacked, and those of the jobs that bound has dropped.
func completeSince(published []tally, recoveries []recovery, remote bool) int64 {
	oldest := int64(undated - 1)
	jobs := map[series]bool{}
	for _, t := range published {
		oldest = min(oldest, t.To)
		jobs[t.Series] = true
	}
	since := oldest
	for i, r := range recoveries {
		if r.Lacked || i == 0 && r.Time < since {
			since = r.Time
		}
	}
	switch {
	case len(jobs) < oldTallies:
		return since
	case remote: // nothing tells the dropped jobs from unknown ones
		return undated
	}
	return max(since, oldest)
}

func (s *outputListing) matters(name string) bool {
	return slices.ContainsFunc(s.uids, func(uid string) bool { return strings.HasPrefix(name, uid+"-") })
}

// note adds a finished file if it may be the sink's. file is its path below the sink's folder. s may be nil.
func (s *outputListing) note(file string, size, modified int64) {
	if name := path.Base(file); s != nil && s.matters(name) && (name == file || s.subfolders) {
		s.add(file, size, modified)
	}
}

func (s *outputListing) add(file string, size, modified int64) {
	name := path.Base(file)
	id, isPart := identifyFile(name)
	s.kinds[id.series] = true
	if id.Owner == name { // no sink has written it
		return
	}
	s.modified[id.series] = max(s.modified[id.series], modified)
	if s.needed[id] > 0 {
		s.paths[name] = file
	}
	if !isPart {
		s.wholes.set(id, finishedFile{size: size, exists: true})
		return
	}
	if s.parts[id] == nil {
		s.parts[id] = map[string]int64{}
	}
	s.parts[id][name] = size
}

// addAbandoned lists the folder again for the files of the abandoned jobs. Their programs may have had
// another uid or suffix, or subfolders.
func (s *outputListing) addAbandoned(ctx context.Context, location string, abandoned map[string]string) error {
	if len(abandoned) == 0 {
		return nil
	}
	s.abandoned = map[string]string{}
	continued := map[string]bool{}
	for job, parent := range abandoned {
		s.abandoned[shortID(job)] = shortID(parent)
		continued[shortID(parent)] = true
	}
	related := func(kind series) bool {
		_, job := splitOwner(kind.Owner)
		return continued[job] || s.abandoned[job] != ""
	}
	v, err := takeInventory(ctx, location, true, related, func(file string, size, modified int64) {
		id, _ := identifyFile(file)
		_, job := splitOwner(id.Owner)
		if s.abandoned[job] != "" {
			s.add(file, size, modified)
			s.subfolders = s.subfolders || strings.Contains(file, "/") && s.continuedRecovery(id.series) != nil
		} else if continued[job] {
			s.siblings[id.Owner] = true
		}
		if s.matters(path.Base(file)) {
			s.kinds[id.series] = true
		}
	})
	v.close()
	return err
}

// continuedRecovery returns the recovery whose job an abandoned job has continued, if kind is that of
// this sink in the abandoned job. Otherwise it returns nil.
func (s *outputListing) continuedRecovery(kind series) *recovery {
	uid, job := splitOwner(kind.Owner)
	for i, r := range s.recoveries {
		if oldUID, parent := splitOwner(r.Series.Owner); s.abandoned[job] == parent && (uid == s.uid || uid == oldUID) {
			return &s.recoveries[i]
		}
	}
	return nil
}

// suspect reports whether files of a kind may be beyond the snapshot if that does not list them,
// although no recovery shows it.
func (s *outputListing) suspect(kind series, listed bool) bool {
	uid, job := splitOwner(kind.Owner)
	switch parent := s.abandoned[job]; {
	case slices.ContainsFunc(s.recoveries, func(r recovery) bool { return r.Series.Owner == kind.Owner }):
		return false
	case s.restored[kind.Owner]: // a job has only one suffix
		return listed && s.modified[kind] > s.since
	case parent != "": // a uid that the parent had too is that of another sink, which checks itself
		return slices.Contains(s.uids, uid) || !s.siblings[uid+"-"+parent+"-"]
	}
	return len(job) == jobDigits && slices.Contains(s.uids, uid) && s.modified[kind] > s.since
}
