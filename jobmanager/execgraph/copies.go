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
// TaskManager without a download. No region ever waits for a copy, or fails because of one (I63).
//
// The slot pool chooses the TaskManager for each copy, which is called the copy's place. A copy is
// active when a worker at that place is responsible for storing the copy's files. The graph decides
// when a copy becomes active, and makes sure that the worker runs. Package preload tells the worker
// to download the files.

const (
	// copyStartRetry is the delay before the next try, after a worker that should keep standby copies
	// has failed to start. The delay is long because the cause is likely to last, and nothing waits
	// for that worker.
	copyStartRetry = 30 * time.Second
	// copyReportShare is a divisor: a new leader waits at most Config.CopiesPause / copyReportShare
	// for TaskManagers to report their standby copies. By default that is 2 s. A TaskManager looks for
	// the leader at least once a second, so it has time to report.
	copyReportShare = 5
	// avoidFor is how long new standby copies avoid a TaskManager that has failed to keep a copy. The
	// slot pool still chooses such a TaskManager if no other candidate is suitable.
	avoidFor = 10 * time.Minute
)

// standbyCopies records on which TaskManager the standby copy of each slot is kept. That
// TaskManager is called the copy's place. Each slice is indexed by slot.
type standbyCopies struct {
	// The field placed lists, for each standby copy, the TaskManager that the slot pool has granted.
	// While a request to the pool is pending, the field lists the TaskManagers that the graph has
	// asked for instead.
	//
	// A slot without keyed state has nothing to copy, but gets a place too. Its subtasks also need a
	// TaskManager on which to restart if their host is lost.
	placed  []Slot
	noSlot  []bool
	pending bool
	// The field changed is set if the graph has modified the field placed since its last request to
	// the slot pool.
	changed bool

	// The field active has the TaskManagers on which workers actually keep copies. The field graph is
	// the job graph for which these copies were made. The parallelism of that job graph determines
	// which key groups each copy has. The field graph is nil before the job's first deployment.
	active []Slot
	graph  *job.Graph

	pausedUntil  time.Time            // no new copy becomes active before this time
	idleUntil    time.Time            // all copies pause their downloads until then (see CopiesIdle)
	retryAt      map[string]time.Time // by TaskManager: the earliest time to replace an ended worker there
	avoidedSince map[string]time.Time // by TaskManager: when it last failed to keep a copy
}

// Copies returns where the job's workers should keep standby copies. p.Slots[i] names the
// TaskManager for the copy of slot i, or is empty if that slot has no copy. The copy has the state
// of the subtasks with index i in the job graph p.Graph. The caller must not change p.Slots.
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

// copiesGranted records the TaskManagers that the slot pool has granted for the standby copies. If
// the graph has modified standbyCopies.placed since its last request to the pool, the grant is
// outdated. copiesGranted ignores such a grant, because another request will follow.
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

// adoptCopies handles a TaskManager's report that it still has the standby copies of the given
// slots, which it kept under an earlier leader. The graph leaves these copies on that TaskManager,
// so that they need not be downloaded again elsewhere. After a takeover, the graph accepts such
// reports during a pause of Config.CopiesPause (see expectCopies). A report that arrives when no
// pause is in effect is ignored.
//
// If the TaskManager registers during the pause but after the takeover has ended, its copies are
// adopted and its worker is not. The graph stops that worker and starts a new one on the same
// TaskManager. The new worker finds the files in its cache.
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

// awaitsCopyReports reports whether the takeover should wait for more TaskManagers to register and
// report their standby copies. The wait matters if a host was lost together with the leader.
// Without it, the subtasks of that host would restart on a host that has none of their files. The
// result is true while the TaskManager of some slot with keyed state has not registered, and no
// other TaskManager has reported a copy of that slot. The wait is limited (see copyReportShare).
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

// proposeCopies chooses the TaskManagers on which the graph will request standby copies. The
// parameter target is the job graph that is going to run, and the parameter slots lists the slots
// in which it will run.
//
// For each slot's copy, the graph proposes a TaskManager that already has state of that slot, if
// there is one. The first choice is the TaskManager that has the most such state in an earlier
// copy. The second choice is the one that has the most such state from subtasks that are moving
// away. A slot and its copy are never on the same TaskManager.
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

// advanceCopies activates the standby copies, which means that it assigns each copy to the worker
// on the TaskManager that the slot pool has chosen. It also starts that worker if the TaskManager
// keeps only copies and has no worker yet.
func (s *step) advanceCopies() {
	c := &s.copies
	if !s.cfg.Copies {
		return
	}
	if c.changed && !s.change.keepsOldSlots {
		s.requestSlots()
	}
	// Don't change which copies the workers keep while a region is down, or while a rescale, a move or
	// a hand-over is in progress. At these times a subtask may be about to restart on the TaskManager
	// that has its standby copy. That copy must stay there until the subtask has been deployed.
	if !c.pending && !s.Changing() && !s.anyRegionDown() {
		s.activateCopies()
	}
	maps.DeleteFunc(c.retryAt, func(_ string, at time.Time) bool { return !s.now.Before(at) })
	for _, slot := range c.active {
		// Start a missing worker here only if the job has no slot on the TaskManager, so that the worker
		// exists only to keep standby copies. If the job has a slot there, the restart strategy decides
		// when the worker is replaced.
		tm := slot.TaskManager
		if tm != "" && s.workers[tm] == nil && c.retryAt[tm].IsZero() && !s.HasSlot(tm) {
			s.startWorker(tm, 0)
		}
	}
}

// activateCopies activates each standby copy on the TaskManager that the slot pool has granted for
// it. A copy is active when a worker on that TaskManager keeps it.
//
// During the pause after a takeover or a failure (see pausedUntil), no new copy is activated. An
// active copy is still dropped if the subtasks of its slot have restarted on the TaskManager that
// keeps the copy. Such a copy is useless, because the loss of that TaskManager would destroy the
// copy together with the subtasks' state (I63).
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
