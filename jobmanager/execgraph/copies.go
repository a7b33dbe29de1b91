package execgraph

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// This file has the job's standby copies. The slot pool places them, the graph decides when a place takes
// effect and keeps a worker there, and package preload has that worker preload the files. No region
// ever waits for a copy, or fails because of one (I63).

const (
	// copyStartRetry is the delay after a worker for copies has failed to start. It is long because the
	// cause is likely to last, and nothing waits for that worker.
	copyStartRetry = 30 * time.Second
	// copyReportShare is the part of Config.CopiesPause for which a takeover waits for copies. That is 2 s by
	// default, twice the longest pause of a TaskManager that looks for the leader.
	copyReportShare = 5
	// avoidFor is how long new copies avoid a TaskManager that could not keep one.
	avoidFor = 10 * time.Minute
)

// standbyCopies has the places of the copies. Each slice is indexed by slot.
type standbyCopies struct {
	// placed is what the pool has granted. While pending is set, it is what the graph asks for instead.
	// It includes the slots without keyed subtasks, because the job needs room for those too after a loss.
	placed  []Slot
	noSlot  []bool
	pending bool
	changed bool // the pool has not been told of placed yet

	// active are the copies that workers keep. They have the key groups of graph, which is nil before the
	// job's first deployment.
	active []Slot
	graph  *job.Graph

	pausedUntil  time.Time            // no new copy becomes active before
	idleUntil    time.Time            // see CopiesIdle
	retryAt      map[string]time.Time // by TaskManager: the earliest start of its next worker
	avoidedSince map[string]time.Time // by TaskManager: the last RelocateCopies
}

// Copies returns the copies that the job's workers should keep: the keyed subtasks with index i of p.Graph
// have theirs on p.Slots[i], which may be missing. The slots must not be changed.
func (g *Graph) Copies() (p Plan) { return Plan{Graph: g.copies.graph, Slots: g.copies.active} }

// CopiesIdle reports whether no copy should download anything, because the job is catching up after a failure.
func (g *Graph) CopiesIdle(now time.Time) bool { return now.Before(g.copies.idleUntil) }

// CopyPlace returns the TaskManager to which the subtasks of a slot would go if their host were lost, or "" if
// there is none. It may not have their copy yet. hasSlot is false if no slot is free there for them.
func (g *Graph) CopyPlace(slot int) (taskManager string, hasSlot bool) {
	c := &g.copies
	if slot >= len(c.placed) {
		return "", false
	}
	return c.placed[slot].TaskManager, slot >= len(c.noSlot) || !c.noSlot[slot]
}

// addCopies completes a request for slots.
func (s *step) addCopies(r *RequestSlots) {
	c := &s.copies
	if !s.cfg.Copies {
		return
	}
	r.Copies = make([]string, len(s.slots))
	for i, slot := range c.placed[:min(len(c.placed), len(r.Copies))] {
		r.Copies[i] = slot.TaskManager
	}
	maps.DeleteFunc(c.avoidedSince, func(_ string, since time.Time) bool { return s.now.Sub(since) >= avoidFor })
	r.Avoid = slices.Sorted(maps.Keys(c.avoidedSince))
	c.pending, c.changed = true, false
}

// copiesGranted takes the places from the response to the current request.
func (s *step) copiesGranted(e SlotsGranted) {
	c := &s.copies
	if c.changed {
		return
	}
	c.placed, c.noSlot, c.pending = make([]Slot, len(e.Copies)), e.NoSlot, false
	for i, tm := range e.Copies {
		c.placed[i] = Slot{tm}
	}
}

// relocateCopies asks the pool for other places.
func (s *step) relocateCopies(e RelocateCopies) {
	c := &s.copies
	c.avoidedSince[e.TaskManager] = s.now
	for _, i := range e.Slots {
		if c.graph == s.graph && i < len(c.placed) && c.placed[i].TaskManager == e.TaskManager {
			c.placed[i], c.changed = Slot{}, true
		}
	}
}

// adoptCopies continues the copies that a worker has kept under an earlier leader. If that worker
// has registered after the takeover, it is stopped, and its successor finds the files in its cache.
func (s *step) adoptCopies(taskManager string, slots []int) {
	c, n := &s.copies, s.graph.KeyedSlots()
	if !s.cfg.Copies || c.graph != s.graph || !s.now.Before(c.pausedUntil) {
		return
	}
	c.placed = append(c.placed, make([]Slot, max(0, n-len(c.placed)))...)
	c.active = slices.Clone(c.active)
	for _, i := range slots {
		if i < n && c.active[i] == (Slot{}) {
			c.placed[i], c.active[i], c.changed = Slot{taskManager}, Slot{taskManager}, true
		}
	}
}

// awaitsCopyReports reports whether a takeover should wait, because a host was lost with the leader, and no
// TaskManager has reported the copies of its subtasks yet. These would otherwise start on an empty host.
func (s *step) awaitsCopyReports() bool {
	t := s.takeover
	if !s.cfg.Copies {
		return false
	}
	reported := map[int]bool{}
	for _, r := range t.registered {
		for _, i := range r.copies {
			reported[i] = true
		}
	}
	for i, tm := range t.slots[:min(len(t.slots), s.graph.KeyedSlots())] {
		if t.registered[tm] == nil && !reported[i] {
			t.copiesBy = cmp.Or(t.copiesBy, s.now.Add(s.cfg.CopiesPause/copyReportShare))
			return s.now.Before(t.copiesBy)
		}
	}
	return false
}

// expectCopies gives the TaskManagers time to report the copies of an earlier leader. A takeover without a
// lost host does not wait for them.
func (s *step) expectCopies() {
	if s.cfg.Copies {
		s.copies.graph, s.copies.active = s.graph, make([]Slot, s.graph.KeyedSlots())
		s.copies.pausedUntil = s.now.Add(s.cfg.CopiesPause)
	}
}

// pauseCopies is called when a region restarts after a failure. The store and the disks then belong to the
// job until it has caught up, and a host that has only been restarted may come back with its files. Two
// pauses are a pause apart, so that a job that keeps failing still has copies.
func (s *step) pauseCopies() {
	if c := &s.copies; s.cfg.Copies && !s.now.Before(c.idleUntil.Add(s.cfg.CopiesPause)) {
		c.pausedUntil = s.now.Add(s.cfg.CopiesPause)
		c.idleUntil = c.pausedUntil
	}
}

// loseCopies forgets the copies on a TaskManager.
func (s *step) loseCopies(taskManager string) {
	c := &s.copies
	c.active = slices.Clone(c.active)
	for _, slots := range [][]Slot{c.placed, c.active} {
		for i := range slots {
			if slots[i].TaskManager == taskManager {
				slots[i] = Slot{}
			}
		}
	}
}

// delayCopyWorker sets the time at which a worker that has ended is replaced, if only copies need it.
func (s *step) delayCopyWorker(w *Worker) {
	if !s.copies.keptBy(w.TaskManager) {
		return
	}
	delay := idleWorkerRestartDelay
	if !w.Ready {
		delay = copyStartRetry
	}
	s.copies.retryAt[w.TaskManager] = s.now.Add(delay)
}

func (c *standbyCopies) keptBy(taskManager string) bool {
	return slices.Contains(c.active, Slot{taskManager})
}

// proposeCopies chooses the places of the copies for target, which is going to run in slots. Each copy
// goes where most of its key groups are now, as a copy or as a subtask that leaves.
func (g *Graph) proposeCopies(target *job.Graph, slots []Slot, sizes []uint64) {
	c := &g.copies
	if !g.cfg.Copies {
		return
	}
	c.placed, c.noSlot, c.pending, c.changed = make([]Slot, target.Slots()), nil, true, true
	for _, a := range slices.Concat(affinities(g.Copies(), target, sizes), affinities(g.Plan(), target, sizes)) {
		if slot := (Slot{a.taskManager}); c.placed[a.index] == (Slot{}) && slot != slots[a.index] {
			c.placed[a.index] = slot
		}
	}
}

// advanceCopies activates the copies that the pool has placed, and starts their workers.
func (s *step) advanceCopies() {
	c := &s.copies
	if !s.cfg.Copies {
		return
	}
	if c.changed && !s.change.keepsOldSlots {
		s.requestSlots()
	}
	// A subtask that is on its way to its copy needs that copy until it has been deployed.
	if !c.pending && !s.Changing() && !s.anyRegionDown() {
		s.activateCopies()
	}
	maps.DeleteFunc(c.retryAt, func(_ string, at time.Time) bool { return !s.now.Before(at) })
	for _, slot := range c.active {
		// Where the job has a slot, the restart strategy decides when the worker is replaced.
		tm := slot.TaskManager
		if tm != "" && s.workers[tm] == nil && c.retryAt[tm].IsZero() && !s.HasSlot(tm) {
			s.startWorker(tm, 0)
		}
	}
}

// activateCopies makes the placed copies the active ones. During a pause it only ends those whose subtasks
// now run on the same TaskManager.
func (s *step) activateCopies() {
	c := &s.copies
	next := make([]Slot, s.graph.KeyedSlots())
	copy(next, c.placed)
	if c.graph == s.graph && s.now.Before(c.pausedUntil) {
		next = slices.Clone(c.active)
		for i := range next {
			if next[i] == s.slots[i] {
				next[i] = Slot{}
			}
		}
	}
	if c.graph != s.graph || !slices.Equal(next, c.active) {
		c.graph, c.active = s.graph, next
		s.releaseWorkers()
	}
}

// HasSlot reports whether the job has a slot on a TaskManager, or is preparing one there.
func (g *Graph) HasSlot(taskManager string) bool {
	return slices.Contains(g.slots, Slot{taskManager}) || slices.Contains(g.change.spare, Slot{taskManager})
}
