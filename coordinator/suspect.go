package coordinator

import (
	"maps"
	"path"
	"slices"
	"time"

	"github.com/weirstream/weir/proto/metapb"
)

// The verification is not the only reader of a checkpoint's files. They are also read when a
// checkpoint is copied to a savepoint, when runs are merged, when a worker preloads state, when
// another job uses them, and when a snapshot is queried. If such a read fails, the reader reports
// the files that it could not read. The report does not prove that the newest checkpoint is
// damaged. The reader may have read a bad local copy, or a file that the newest checkpoint no
// longer lists. So the report only makes the files suspect.
//
// The verification reads suspect files before all others, and only its result decides whether they
// are damaged. Until then the job is protected as if the files were damaged: stops that were
// already requested are withdrawn, and rescales wait (I53). A stop that is requested later waits
// for the result, whereas it would be refused if the damage were certain. None of this applies to a
// stop with drain.

// suspectNamed handles a reader's report s, which names the files and runs that the reader could
// not read. Such a file becomes suspect if the newest checkpoint lists it, unless the file is
// already known to be damaged. If any file becomes suspect, the stops without drain are withdrawn.
// The parameter s may be nil.
func (c *Coordinator) suspectNamed(now time.Time, s *metapb.Suspects, effects []Effect) []Effect {
	d := c.newestUsable()
	if d == nil || !c.verifies() || s == nil {
		return effects
	}
	ofNamedRun := func(p FilePart) bool { return slices.Contains(s.Runs, p.Run) }
	named := storedFiles(d)
	maps.DeleteFunc(named, func(at string, f *StoredFile) bool {
		name := path.Base(at)
		// The report names a file without its folder. The exception is a _metadata, because every
		// checkpoint of every job has a file of that name. The report names it as JOB/chk-N/_metadata.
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
	v.againAt = time.Time{} // suspects that could not be read are tried again, too
}

// Suspected reports whether files of the newest checkpoint are suspect and have not been read yet.
func (c *Coordinator) Suspected() bool { return len(c.verification.suspects) > 0 }

// verifyNow begins a verification of all files of the newest checkpoint, for the request with this
// trigger id (CheckpointRequested.Verify). The request gets its response when that pass ends.
func (c *Coordinator) verifyNow(now time.Time, trigger string) {
	c.suspectAll(now)
	c.verification.asked = append(c.verification.asked, trigger)
}

// refuseAsked refuses the requests that wait for the end of the pass.
func (v *verification) refuseAsked(reason string, effects []Effect) []Effect {
	for _, trigger := range v.asked {
		effects = append(effects, Refused{trigger, reason})
	}
	v.asked = nil
	return effects
}
