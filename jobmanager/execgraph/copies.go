package execgraph

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// This file manages the job's standby copies. A standby copy is a copy of the state files of one
// slot, kept on another TaskManager. If the slot's host is lost, its subtasks can restart on that
// TaskManager without a download. The slot pool chooses the TaskManager for each copy. That
// TaskManager is called the copy's place. The graph decides when the copy becomes active, which
// means that a worker on that TaskManager keeps it. The graph also makes sure that the worker runs,
// and package preload tells the worker to download the files. No region ever waits for a copy, or
// fails because of one (I63).

const (
	// copyStartRetry is the delay before the next try, after a worker that should keep standby copies
	// has failed to start. The delay is long because the cause is likely to last, and nothing waits
	// for that worker.
	copyStartRetry = 30 * time.Second
	// copyReportShare determines how long a takeover waits for TaskManagers to report their standby
	// copies: the wait is Config.CopiesPause divided by copyReportShare. That is 2 s by default, which
	// is twice the longest interval at which a TaskManager looks for the leader.
	copyReportShare = 5
	// avoidFor is how long new copies avoid a TaskManager that could not keep one.
	avoidFor = 10 * time.Minute
)

// standbyCopies records on which TaskManager the standby copy of each slot is kept. That
// TaskManager is called the copy's place. Each slice is indexed by slot.
type standbyCopies struct {
	// The field placed has the TaskManager that the slot pool has granted for each copy. While a
	// request to the pool is pending, it has the TaskManagers that the graph has asked for instead.
	//
	// Even a slot without keyed state gets a place, because its subtasks also need a TaskManager on
	// which to restart if their host is lost.
	placed  []Slot
	noSlot  []bool
	pending bool
	changed bool // the graph has modified the field placed, and not told the pool yet

	// The field active has the TaskManagers on which workers actually keep copies. The field graph is
	// the job graph for which these copies were made. The parallelism of that job graph determines
	// which key groups each copy has. The field graph is nil before the job's first deployment.
	active []Slot
	graph  *job.Graph

	pausedUntil  time.Time            // no new copy becomes active before this time
	idleUntil    time.Time            // no copy downloads anything before this time (see CopiesIdle)
	retryAt      map[string]time.Time // by TaskManager: when a worker may next be started there
	avoidedSince map[string]time.Time // by TaskManager: when it last failed to keep a copy
}

// Copies returns the standby copies that the job's workers should keep. The state of the subtasks
// with index i in p.Graph is copied to p.Slots[i], which is empty if there is no such copy. The
// caller must not change the slots.
func (g *Graph) Copies() (p Plan) { return Plan{Graph: g.copies.graph, Slots: g.copies.active} }

// CopiesIdle reports whether the downloads of all standby copies should pause, because the job is
// catching up after a failure.
func (g *Graph) CopiesIdle(now time.Time) bool { return now.Before(g.copies.idleUntil) }

// CopyPlace returns the TaskManager that was chosen for the standby copy of the given slot, or ""
// if there is none. The copy may still be incomplete. hasSlot is false if that TaskManager is full,
// so that the subtasks could not restart there at present.
func (g *Graph) CopyPlace(slot int) (taskManager string, hasSlot bool) {
	c := &g.copies
	if slot >= len(c.placed) {
		return "", false
	}
	return c.placed[slot].TaskManager, slot >= len(c.noSlot) || !c.noSlot[slot]
}

// addCopies adds the standby copies to a request for slots. It lists the TaskManager that the graph
// prefers for each copy, and the TaskManagers that the copies should avoid.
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

// copiesGranted records the TaskManagers that the slot pool has granted for the standby copies. It
// ignores the grant if the graph has modified the field placed since it sent the request, because
// another request will follow.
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

// relocateCopies handles a TaskManager that can't keep some standby copies. It clears the
// assignment of these copies to that TaskManager. advanceCopies then asks the slot pool for other
// TaskManagers.
func (s *step) relocateCopies(e RelocateCopies) {
	c := &s.copies
	c.avoidedSince[e.TaskManager] = s.now
	for _, i := range e.Slots {
		if c.graph == s.graph && i < len(c.placed) && c.placed[i].TaskManager == e.TaskManager {
			c.placed[i], c.changed = Slot{}, true
		}
	}
}

// adoptCopies records that a TaskManager has kept the standby copies of the given slots under an
// earlier leader. The copies then stay on that TaskManager, and are not downloaded again elsewhere.
// A report counts only during the pause that follows the takeover (see expectCopies).
//
// If the TaskManager registers after the takeover has ended, the graph stops the worker that has
// kept the copies, and starts a new one on the same TaskManager. The new worker finds the files in
// its cache.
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

// awaitsCopyReports reports whether the takeover should wait for more TaskManagers to register.
// That is so if a host was lost together with the leader, and no TaskManager has reported the
// standby copies of the lost host's slots yet. Without the wait, the subtasks of those slots would
// restart on a host that has none of their files. The wait is limited (see copyReportShare).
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

// expectCopies is called at the end of a takeover. It postpones new copies, so that TaskManagers
// which register late can still report the existing ones (adoptCopies).
func (s *step) expectCopies() {
	if s.cfg.Copies {
		s.copies.graph, s.copies.active = s.graph, make([]Slot, s.graph.KeyedSlots())
		s.copies.pausedUntil = s.now.Add(s.cfg.CopiesPause)
	}
}

// pauseCopies suspends the downloads of standby copies when a region restarts after a failure.
// There are two reasons. First, the job has to catch up, and needs the bandwidth of the checkpoint
// store and of the disks for that. Second, a lost host may merely be rebooting. If it comes back
// with its files, these files need not be downloaded again.
//
// A new pause begins only if the last one ended at least Config.CopiesPause ago, so a job that
// keeps failing still updates its copies.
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

// delayCopyWorker is called when the worker w has ended. If w kept standby copies, delayCopyWorker
// sets the earliest time at which advanceCopies may start another worker on the same TaskManager.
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

// proposeCopies chooses the TaskManagers that the graph will request for the standby copies of the
// job graph target. The parameter slots has the slots in which target is going to run. Each copy
// goes to the TaskManager that already has most of its files, either from an earlier copy or from a
// subtask that is moving away. A copy never goes to the TaskManager of its own slot.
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

// advanceCopies puts the standby copies into effect on the TaskManagers that the slot pool has
// granted for them. It also starts the workers that are needed to keep these copies.
func (s *step) advanceCopies() {
	c := &s.copies
	if !s.cfg.Copies {
		return
	}
	if c.changed && !s.change.keepsOldSlots {
		s.requestSlots()
	}
	// A subtask may be about to restart on the TaskManager that has its standby copy, and then needs
	// that copy until it has been deployed. So the active copies are not changed while a region is
	// down, or while a rescale, a move or a hand-over is in progress.
	if !c.pending && !s.Changing() && !s.anyRegionDown() {
		s.activateCopies()
	}
	maps.DeleteFunc(c.retryAt, func(_ string, at time.Time) bool { return !s.now.Before(at) })
	for _, slot := range c.active {
		// Start workers only on TaskManagers that keep nothing but copies. On a TaskManager where the job
		// has a slot, the restart strategy decides when the worker is replaced.
		tm := slot.TaskManager
		if tm != "" && s.workers[tm] == nil && c.retryAt[tm].IsZero() && !s.HasSlot(tm) {
			s.startWorker(tm, 0)
		}
	}
}

// activateCopies lets the workers keep the standby copies on the TaskManagers that the slot pool
// has granted.
//
// During the pause after a takeover or a failure (see pausedUntil), no new copy is activated, but a
// copy may be dropped. That happens if the subtasks of a slot have restarted on the TaskManager
// that keeps the slot's copy. The copy is then useless, because a loss of that TaskManager would
// destroy both (I63).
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

// HasSlot reports whether the job has a slot on a TaskManager. The additional slots for a rescale,
// a move or an upgrade count too.
func (g *Graph) HasSlot(taskManager string) bool {
	return slices.Contains(g.slots, Slot{taskManager}) || slices.Contains(g.change.spare, Slot{taskManager})
}
