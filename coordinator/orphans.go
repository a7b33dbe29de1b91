package coordinator

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirstream/weir/stream"
)

// Orphans are objects that no checkpoint lists. They arise when an attempt is killed, when a leader
// dies before an acked checkpoint completes, or when a _metadata is written but never committed to
// the HA store. The coordinator finds them by listing the checkpoint folder, which is called a
// sweep. It sweeps after each deployment, once the replaced attempts have had time to stop, and
// again when the job has ended.
//
// An object is an orphan if two conditions hold: it is not in the registry, and its name shows that
// it belongs to a dead attempt, or to a checkpoint that is neither complete nor in progress.
// Deleting such an object is safe, because no later ack can list it. Live attempts list only
// objects that they restored, which are in the registry, and objects that they wrote themselves.

// sweepState is the state of the search for orphans.
//
//	idle ──all subtasks run──▶ waiting ──time──▶ listing ──▶ idle
//	  └───── the job has ended ────────────────▶ listing ──▶ idle
//	                           waiting ◀──it failed, or came too soon after a deployment── listing
type sweepState uint8

const (
	sweepIdle sweepState = iota
	sweepWaiting
	sweepListing
)

// planSweep schedules a search for orphans, to start after the delay Config.OrphansAfter. A search
// that is already scheduled is not postponed, because a job that keeps restarting would otherwise
// never be searched.
func (c *Coordinator) planSweep(now time.Time) {
	c.quietAt = now.Add(c.config.OrphansAfter)
	if c.sweep == sweepIdle {
		c.sweep, c.sweepAt = sweepWaiting, c.quietAt
	}
}

// sweepDue starts the scheduled search for orphans if it is due.
func (c *Coordinator) sweepDue(now time.Time, effects []Effect) []Effect {
	if c.sweep != sweepWaiting || now.Before(c.sweepAt) {
		return effects
	}
	c.sweep = sweepListing
	return append(effects, ListObjects{})
}

// objectsListed deletes the orphans among the listed objects. A failed listing is retried.
func (c *Coordinator) objectsListed(now time.Time, e ObjectsListed, effects []Effect) []Effect {
	if e.Outcome != OK {
		c.sweep, c.sweepAt = sweepWaiting, now.Add(repeatInterval)
		return effects
	}
	c.sweep = sweepIdle
	if c.phase == PhaseCleaning {
		c.swept = true
	} else if c.quietAt.After(c.sweepAt) {
		// The job was deployed again after this sweep had been scheduled. The replaced attempts may still
		// have been writing during the listing, so another sweep follows.
		c.sweep, c.sweepAt = sweepWaiting, c.quietAt
	}
	if slices.ContainsFunc(c.completed, func(d Completed) bool { return d.Metadata == nil }) {
		// Delete nothing. The _metadata of a damaged checkpoint is not known, so it may list any object,
		// and that checkpoint may yet be repaired.
		return effects
	}
	var orphans []string
	for _, name := range e.Names {
		if c.orphan(name) {
			orphans = append(orphans, name)
		}
	}
	if len(orphans) == 0 {
		return effects
	}
	slices.Sort(orphans)
	for _, name := range orphans {
		c.registry.markDeleting(name)
	}
	return append(effects, Report{OrphansInfo{len(orphans)}}, DeleteObjects{orphans})
}

// writtenBy extracts the attempt from the name of an object in shared/.
var writtenBy = regexp.MustCompile(`(?:^|[-/.])(e[0-9]+\.n[0-9]+)(?:[-/.]|$)`)

// orphan reports whether the object with this name may be deleted. An object whose name does not
// follow the job's naming scheme is never an orphan, because it may belong to somebody else (I26).
// Neither is an object of a checkpoint id that this leader has not used yet, because a later leader
// may have written it.
func (c *Coordinator) orphan(name string) bool {
	if c.registry.objects[name] != nil {
		return false
	}
	folder, rest, _ := strings.Cut(name, "/")
	if folder == "shared" {
		m := writtenBy.FindStringSubmatch(rest)
		return m != nil && c.dead(m[1])
	}
	number, isCheckpoint := strings.CutPrefix(folder, "chk-")
	n, err := strconv.ParseUint(number, 10, 64)
	id := stream.CheckpointID(n)
	ours := rest == "_metadata" || strings.HasPrefix(rest, "inflight-") // files that only this checkpoint uses
	return isCheckpoint && err == nil && ours && id < c.next &&
		!c.isCompleted(id) && c.find(id) == nil && !c.writing[id] && !slices.Contains(c.subsumed, id)
}
