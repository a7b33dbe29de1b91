package coordinator

import (
	"maps"
	"path"
	"slices"
	"time"

	"github.com/weirstream/weir/proto/metapb"
)

// This file handles suspect files, which may be damaged and must be verified. A file becomes
// suspect when a reader other than the verification reports that it could not read the file. Such
// reads happen when a checkpoint is copied to a savepoint, when runs are merged, when a worker
// preloads state, when another job uses the files, and when a snapshot is queried. The report does
// not prove that the newest checkpoint is damaged. The reader may have read a bad local copy, or a
// file that the newest checkpoint no longer lists.
//
// The verification reads suspect files before all others, and only its result decides whether they
// are damaged. Until then, the running subtasks may have the only intact state (I53). So rescales
// wait, and stops without drain that were already requested are withdrawn. A new request for a stop
// without drain waits for the result. (If the damage were certain, that request would be refused.)
// A stop with drain is neither withdrawn nor delayed.

// suspectNamed marks files as suspect because another part of the system has failed to read them.
// The parameter s names the unreadable files and runs, and may be nil. A file becomes suspect only
// if the newest checkpoint lists it and it is not already known to be damaged. If any file becomes
// suspect, the stops without drain are withdrawn where that is still possible (see withdrawStops).
func (c *Coordinator) suspectNamed(now time.Time, s *metapb.Suspects, effects []Effect) []Effect {
	d := c.newestUsable()
	if d == nil || !c.verifies() || s == nil {
		return effects
	}
	ofNamedRun := func(p FilePart) bool { return slices.Contains(s.Runs, p.Run) }
	named := storedFiles(d)
	maps.DeleteFunc(named, func(at string, f *StoredFile) bool {
		name := path.Base(at)
		// Compute the name by which the report s would refer to this file. That is normally the file's
		// name without its folder. A _metadata is reported as JOB/chk-N/_metadata instead, because every
		// checkpoint of every job has a file named _metadata.
		if at == d.metadataObject() {
			name = path.Join(string(c.identity.JobID), at)
		}
		return !slices.Contains(s.Files, name) && !slices.ContainsFunc(f.Parts, ofNamedRun)
	})
	for _, known := range c.verification.state.Damaged {
		delete(named, known.Path)
	}
	if len(named) == 0 {
		return effects
	}
	if c.verification.state.BeganAtMs == 0 {
		c.verification.begin(now)
	}
	c.suspect(named)
	return c.withdrawStops(now, RestartRefusal, effects)
}

// suspectAll begins a verification pass, and marks all files of the newest checkpoint as suspect.
// The job must have a usable checkpoint.
func (c *Coordinator) suspectAll(now time.Time) {
	c.verification.begin(now)
	c.suspect(storedFiles(c.newestUsable()))
}

// suspect marks the given files as suspect, and moves them to the front of the verification pass in
// progress. A file that the pass has already read is read again, because it may have been damaged
// since.
func (c *Coordinator) suspect(files map[string]*StoredFile) {
	v := &c.verification
	v.suspectedIn = uint64(c.newestID())
	c.keepDeferred()
	for _, at := range slices.Sorted(maps.Keys(files)) {
		v.stale = v.stale || at == v.reading
		if delete(v.read, at); !v.suspects[at] {
			v.suspects[at], v.again = true, append(v.again, at)
		}
	}
	v.againAt = time.Time{} // skip the delay before unreadable suspects are tried again
}

// Suspected reports whether any suspect file of the newest checkpoint has yet to be verified.
func (c *Coordinator) Suspected() bool { return len(c.verification.suspects) > 0 }

// verifyNow serves a client's request for a verification (CheckpointRequested.Verify). It begins a
// pass over all files of the newest checkpoint. The parameter trigger is the request's trigger id.
// The request gets its response when the pass ends.
func (c *Coordinator) verifyNow(now time.Time, trigger string) {
	c.suspectAll(now)
	c.verification.asked = append(c.verification.asked, trigger)
}

// refuseAsked refuses the requests in v.asked. These requests have asked for a verification
// (CheckpointRequested.Verify), and are waiting for the verification pass to end.
func (v *verification) refuseAsked(reason string, effects []Effect) []Effect {
	for _, trigger := range v.asked {
		effects = append(effects, Refused{trigger, reason})
	}
	v.asked = nil
	return effects
}
