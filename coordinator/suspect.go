package coordinator

import (
	"maps"
	"path"
	"slices"
	"time"

	"github.com/weirstream/weir/proto/metapb"
)

// Any reader may find damage: a savepoint, a merge, a standby, another job, a request for entries.
// It may have read a local copy, or a file that the newest checkpoint has dropped, so its error only
// makes files suspect. The verification reads these first, and alone decides whether they are
// damaged. Until then the job is protected as if they were, except that stops and rescales wait
// instead of being refused (I53).

// suspectNamed makes the files of the newest checkpoint suspect that s names. s may be nil.
func (c *Coordinator) suspectNamed(now time.Time, s *metapb.Suspects, effects []Effect) []Effect {
	d := c.newestUsable()
	if d == nil || !c.verifies() || s == nil {
		return effects
	}
	ofNamedRun := func(p FilePart) bool { return slices.Contains(s.Runs, p.Run) }
	named := storedFiles(d)
	maps.DeleteFunc(named, func(at string, f *StoredFile) bool {
		name := path.Base(at)
		if at == d.metadataObject() { // every job has a file with this name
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

// suspectAll begins a pass in which all files of the newest checkpoint, which must exist, are suspect.
func (c *Coordinator) suspectAll(now time.Time) {
	c.verification.begin(now)
	c.suspect(storedFiles(c.newestUsable()))
}

// suspect has the pass in progress read files before all others, even if it has read them before.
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

// verifyNow begins a pass for the request with this trigger id.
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
