package coordinator

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirstream/weir/stream"
)

// Orphans are objects in the checkpoint storage that no checkpoint lists. They arise when an
// attempt is killed, when a leader dies before an acked checkpoint completes, or when a _metadata
// is written but its pointer is never committed. A sweep is a search for orphans, in which the
// coordinator lists the checkpoint folder. The coordinator sweeps after each deployment, once the
// replaced attempts have had time to stop. It sweeps again when the job has ended.
//
// The name of an object shows which attempt or checkpoint owns it. An object is an orphan if it is
// not in the registry (registry.go) and its owner is gone. An attempt is gone if it can never ack
// again (Coordinator.dead). A checkpoint is gone if it is neither complete nor in progress.
//
// Deleting an orphan is safe, because no later ack can list it. A live attempt lists only objects
// that it has restored or written itself. The restored objects are in the registry, and the names
// of the written objects show that the live attempt owns them.

// sweepState is the state of the search for orphans. A search is repeated in two cases, in which
// the state goes from sweepListing back to sweepWaiting. In the first case, the listing of the
// checkpoint folder has failed. In the second, the job was deployed again after the search had been
// scheduled, so the replaced attempts may have written files during the listing.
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
// that is already scheduled keeps its time. If each deployment postponed the search, the orphans of
// a job that keeps restarting would never be deleted.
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
		// Delete nothing while a completed checkpoint is damaged. The coordinator does not have that
		// checkpoint's _metadata, so any object may belong to the checkpoint. Those objects must stay,
		// because the checkpoint may yet be repaired.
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

// writtenBy matches the name of an object in shared/, the subfolder for state files that several
// checkpoints can list. Its submatch is the attempt that wrote the object, such as "e1.n2".
var writtenBy = regexp.MustCompile(`(?:^|[-/.])(e[0-9]+\.n[0-9]+)(?:[-/.]|$)`)

// orphan reports whether the object with this name is an orphan, and may therefore be deleted.
//
// An object whose name does not follow the job's naming scheme is never an orphan, because it may
// belong to somebody else (I26). An object in the folder chk-N can be an orphan only if N is less
// than this leader's next checkpoint id. Otherwise a later leader may have written the object.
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
	// In the folder chk-N, only _metadata and the files of in-flight records can be orphans. A later
	// checkpoint may still list such a file of in-flight records (Acked.StillReads), but the file is
	// then in the registry.
	ours := rest == "_metadata" || strings.HasPrefix(rest, "inflight-")
	return isCheckpoint && err == nil && ours && id < c.next &&
		!c.isCompleted(id) && c.find(id) == nil && !c.writing[id] && !slices.Contains(c.subsumed, id)
}
