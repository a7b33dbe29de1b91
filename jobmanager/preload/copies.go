package preload

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// This file keeps the standby copies of a job current. Each worker has rounds of its own, so that a slow one
// delays no other. These rounds keep no checkpoint from being deleted: a file that is gone is of no use to a
// copy either, so the round fails, and the next one continues with the files that have arrived.

const (
	// copiesTick is the time between two checks for rounds that hang or are to be repeated.
	copiesTick = time.Second
	// maxCopyRetry limits the time between the beginnings of two rounds that fail. That time doubles, because
	// each of them may download a large file that is damaged in the store.
	maxCopyRetry = time.Minute
	// askAgainAfter is the time after which a copy that its host can't keep asks for another place again.
	// It is short, because the user may have started another TaskManager meanwhile.
	askAgainAfter = 15 * time.Second
)

// Copy is the state of the standby copy of one slot.
type Copy struct {
	Worker
	// Checkpoint is the last one of which the copy has had all files, or 0.
	Checkpoint uint64
	// LacksSince is the time since which the copy has lacked files of a completed checkpoint, or zero.
	LacksSince time.Time
	NoDisk     bool   // the copy has not fit on its disk in the last round
	Failure    string // of the last round, or ""

	askedAt time.Time // the last Relocate
}

// copyWorker is a TaskManager whose worker keeps copies.
type copyWorker struct {
	Worker
	slots []int // the indexes of its subtasks; none: it has to drop its copies
	due   bool  // it needs a round even without a newer checkpoint

	// These describe its last round.
	round, checkpoint uint64
	beganAt           time.Time
	progress          *progress // nil once the round has ended
	outdatedAt        time.Time // when a newer checkpoint was first seen, or zero
	failures          int       // in a row
	// stuck counts the failures since any byte has arrived, and stuckAt is the checkpoint of the first.
	stuck   int
	stuckAt uint64
}

// copies holds the standby copies of the job.
type copies struct {
	placement Placement
	slots     []Copy
	workers   []*copyWorker // sorted by TaskManager
	tickAt    time.Time
}

// Copies returns the copy of each slot with keyed subtasks. The result must not be changed.
func (c *Core) Copies() []Copy { return c.copies.slots }

// CopiesRemaining is like Remaining for the rounds of copies, by TaskManager.
func (c *Core) CopiesRemaining() map[string]uint64 {
	bytes := map[string]uint64{}
	for _, h := range c.copies.workers {
		if h.progress != nil && h.progress.remaining > 0 {
			bytes[h.TaskManager] = h.progress.remaining
		}
	}
	return bytes
}

// CopiesKeepFailing reports whether a failure of this round would be the third in a row of the standby copies
// on a TaskManager. Earlier ones are expected: a deployment ends a round, and a merge makes its files obsolete.
// Later ones are no news.
func (c *Core) CopiesKeepFailing(taskManager string, round uint64) bool {
	h := c.copies.inRound(taskManager, round)
	return h != nil && h.progress != nil && h.failures == maxFailures-1
}

// copyWorker returns the entry for a TaskManager. If there is none, it adds one or returns nil.
func (x *copies) copyWorker(taskManager string, add bool) *copyWorker {
	i, found := slices.BinarySearchFunc(x.workers, taskManager, func(h *copyWorker, tm string) int { return cmp.Compare(h.TaskManager, tm) })
	if !found && !add {
		return nil
	}
	if !found {
		x.workers = slices.Insert(x.workers, i, &copyWorker{Worker: Worker{TaskManager: taskManager}})
	}
	return x.workers[i]
}

// inRound returns the worker whose last round this is, or nil.
func (x *copies) inRound(taskManager string, round uint64) *copyWorker {
	if h := x.copyWorker(taskManager, false); h != nil && h.round == round && round != 0 { // a Drop is answered too
		return h
	}
	return nil
}

// copiesReconnected repeats the last command to a worker, because it or its response may be lost.
func (c *Core) copiesReconnected(e Reconnected) {
	if h := c.copies.copyWorker(e.TaskManager, e.HasCopies); h != nil {
		h.due = true
	}
}

// copiesLoaded ends the round of h. A worker responds once more if it has to give up copies later.
func (c *Core) copiesLoaded(h *copyWorker, e Loaded) {
	h.countFailure(e.Failure != "")
	// The store works for the job's subtasks, or it would not have a newer checkpoint.
	cutOff := h.stuck >= maxFailures && c.job.Newest.GetCheckpointId() > h.stuckAt
	var ask []int
	for _, i := range h.slots {
		x := &c.copies.slots[i]
		x.Failure, x.NoDisk = e.Failure, slices.Contains(e.NoDisk, i)
		switch {
		case x.NoDisk:
			x.Checkpoint, x.LacksSince = 0, cmp.Or(x.LacksSince, c.now)
		case e.Failure == "":
			x.Checkpoint, x.LacksSince = h.checkpoint, h.outdatedAt
		}
		if (x.NoDisk || cutOff) && (x.askedAt.IsZero() || c.now.Sub(x.askedAt) >= askAgainAfter) {
			x.askedAt, ask = c.now, append(ask, i)
		}
	}
	if len(ask) > 0 {
		c.emit(Relocate{h.TaskManager, ask})
	}
	c.beginCopyRounds([]*copyWorker{h})
}

// countFailure notes the end of the round of h.
func (w *copyWorker) countFailure(failed bool) {
	switch {
	case w.progress == nil: // the worker has responded before
	case !failed:
		w.failures, w.stuck = 0, 0
	case w.progress.advanced:
		w.failures, w.stuck = w.failures+1, 0
	case w.stuck == 0:
		w.failures, w.stuck, w.stuckAt = w.failures+1, 1, w.checkpoint
	default:
		w.failures, w.stuck = w.failures+1, w.stuck+1
	}
	w.progress = nil
}

// advanceCopies follows the job's placement of its copies and its checkpoints.
func (c *Core) advanceCopies() {
	x := &c.copies
	if !x.placement.equal(c.job.Copies) {
		c.placeCopies()
	}
	newest := c.job.Newest.GetCheckpointId()
	for i := range x.slots {
		if s := &x.slots[i]; s.Checkpoint < newest && s.TaskManager != "" {
			s.LacksSince = cmp.Or(s.LacksSince, c.now)
		}
	}
	for _, h := range x.workers {
		if h.checkpoint < newest {
			h.outdatedAt = cmp.Or(h.outdatedAt, c.now)
		}
		if h.progress != nil && c.now.Sub(h.progress.changedAt) >= c.stallTimeout {
			c.copiesLoaded(h, Loaded{Failure: fmt.Sprintf("the download has made no progress for %v", c.stallTimeout)})
		}
	}
	c.dropCopies()
	c.beginCopyRounds(x.workers)
	switch {
	case len(x.workers) == 0:
		x.tickAt = time.Time{}
	case !c.now.Before(x.tickAt):
		x.tickAt = c.now.Add(copiesTick)
	}
}

// placeCopies assigns the copies to their new TaskManagers. A round in progress does not count for
// a TaskManager whose subtasks or worker have changed.
func (c *Core) placeCopies() {
	x, next := &c.copies, c.job.Copies
	slots, assigned := make([]Copy, len(next.Workers)), map[Worker][]int{}
	for i, w := range next.Workers {
		if next.Graph == x.placement.Graph && x.slots[i].TaskManager == w.TaskManager {
			slots[i] = x.slots[i]
		}
		if slots[i].Worker = w; w.TaskManager != "" {
			assigned[w] = append(assigned[w], i)
		}
	}
	workers := map[string]Worker{}
	for w := range assigned {
		workers[w.TaskManager] = w
		x.copyWorker(w.TaskManager, true)
	}
	for _, h := range x.workers {
		w := cmp.Or(workers[h.TaskManager], Worker{TaskManager: h.TaskManager})
		if w != h.Worker || next.Graph != x.placement.Graph || !slices.Equal(assigned[w], h.slots) {
			*h = copyWorker{Worker: w, slots: assigned[w], due: true}
		}
	}
	x.placement, x.slots = next, slots
}

// dropCopies tells the workers without subtasks to drop their files. It waits while a new leader
// does not know its copies yet, and it leaves them to a job that is going to be continued.
func (c *Core) dropCopies() {
	if c.job.KeepCopies {
		return
	}
	c.copies.workers = slices.DeleteFunc(c.copies.workers, func(h *copyWorker) bool {
		if len(h.slots) == 0 {
			c.emit(Drop{TaskManager: h.TaskManager, Copies: true})
		}
		return len(h.slots) == 0
	})
}

// beginCopyRounds sends the newest checkpoint to those of the workers that lack it and are ready.
func (c *Core) beginCopyRounds(workers []*copyWorker) {
	g, newest := c.copies.placement.Graph, c.job.Newest.GetCheckpointId()
	subtasks := map[string][]job.SubtaskID{}
	for _, h := range workers {
		if newest == 0 || !c.needsRound(h, newest) {
			continue
		}
		h.round, h.checkpoint, h.due = c.rounds+1, newest, false
		h.beganAt, h.outdatedAt, h.progress = c.now, time.Time{}, &progress{changedAt: c.now}
		for _, i := range h.slots {
			for _, v := range g.Vertices {
				if g.Keyed(v.ID) && i < v.Parallelism {
					subtasks[h.TaskManager] = append(subtasks[h.TaskManager], job.SubtaskID{Vertex: v.ID, Index: i})
				}
			}
		}
	}
	if len(subtasks) > 0 {
		c.rounds++
		c.emit(Round{ID: c.rounds, Checkpoint: newest, Graph: g, Subtasks: subtasks, FilesOnly: true, Copies: true})
	}
}

func (c *Core) needsRound(h *copyWorker, newest uint64) bool {
	switch {
	case h.ID == 0 || len(h.slots) == 0 || c.job.CopiesIdle:
		return false
	case h.due:
		return true
	case h.progress != nil:
		return false
	case h.failures > 0:
		return c.now.Sub(h.beganAt) >= min(copiesTick<<min(h.failures-1, 10), maxCopyRetry)
	}
	// A job without new checkpoints must not wait for one to try a full disk again.
	noDisk := slices.ContainsFunc(h.slots, func(i int) bool { return c.copies.slots[i].NoDisk })
	return h.checkpoint != newest || noDisk && c.now.Sub(h.beganAt) >= maxCopyRetry
}
