package main

import (
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/preload"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
)

// This file models standby copies (I63). A worker downloads the files of a round that its disk lacks. While
// faults happen, a download may fail or hang, the disk may be full, and a worker with copies may die alone or
// together with the host of their subtasks.

// copyDisk is what a host has of the job's copies. It is lost with the host.
type copyDisk struct {
	files    map[string]bool
	complete map[copyVersion]bool // all of whose files it has had
}

// copyVersion is the copy of one slot at one checkpoint.
type copyVersion struct {
	checkpoint uint64
	graph      *job.Graph
	slot       int
}

// copyRound is the round of copies that a worker is loading.
type copyRound struct {
	preload.Round
	files []string // that are left
}

// copyWatch is what the checks know about a leader's copies.
type copyWatch struct {
	sent     map[string][]int // the slots of the last command to each TaskManager
	graph    *job.Graph       // of the last round
	harmless map[string]bool  // the causes of exits of workers that only kept copies
}

// hasCopies reports whether the job has the setting state.standby-copies=1.
func (w *world) hasCopies() bool { return w.Seed/32%2 == 1 }

func slotsOf(subtasks []job.SubtaskID) (slots []int) {
	for _, id := range subtasks {
		slots = append(slots, id.Index)
	}
	slices.Sort(slots)
	return slices.Compact(slots)
}

// sendCopies sends a round of copies to its workers.
func (l *leader) sendCopies(f jobcore.Preload) {
	l.checkCopies()
	for _, name := range slices.Sorted(maps.Keys(f.Round.Subtasks)) {
		r, slots := &copyRound{f.Round, filesOf(f, name)}, slotsOf(f.Round.Subtasks[name])
		l.checkCopiesStay(name, slots)
		l.command(name, "keep copies", func(k *taskManager) {
			if p := k.worker; p != nil && p.phase == ready {
				p.copies, p.copyRound = slots, r
				r.files = slices.DeleteFunc(r.files, func(file string) bool { return k.disk.files[file] })
				p.download(r)
			}
		})
	}
	l.copies.graph = f.Round.Graph
}

func (l *leader) dropCopies(name string) {
	l.checkCopiesStay(name, nil)
	l.command(name, "drop the copies", func(k *taskManager) {
		if p := k.worker; p != nil {
			p.copies, p.copyRound, k.disk.files = nil, nil, map[string]bool{}
		}
	})
}

// download brings the next file of r to the disk, or responds.
func (p *worker) download(r *copyRound) {
	k, w := p.host, p.host.w
	switch {
	case k.worker != p || p.copyRound != r || p.paused > w.now:
	case w.faultChance(0.02): // the download hangs
		w.FailedCopies++
	case w.faultChance(0.02):
		w.FullDisks++
		p.respondToCopies(preload.Loaded{NoDisk: p.copies})
	case w.faultChance(0.04):
		w.injureCopy(k)
	case len(r.files) == 0 || w.Mutant == CopyOnCommand:
		for _, slot := range p.copies {
			k.disk.complete[copyVersion{r.Checkpoint, r.Graph, slot}] = len(r.files) == 0
		}
		p.respondToCopies(preload.Loaded{})
	default:
		k.send("has files to copy", func(l *leader) {
			l.send(preload.Progress{TaskManager: k.name, Round: r.ID, Remaining: uint64(len(r.files))})
		})
		w.after(w.stretched(0, 2), k.name+" has a file of a copy", func() { p.downloaded(r) })
	}
}

func (p *worker) downloaded(r *copyRound) {
	k, w, file := p.host, p.host.w, r.files[0]
	_, there := w.store.objects[file]
	switch {
	case k.worker != p || p.copyRound != r:
	case !there, w.store.damaged(file), w.store.unmounted():
		w.FailedCopies++
		p.respondToCopies(preload.Loaded{Failure: "a file is gone or damaged"})
	default:
		k.disk.files[file], r.files = true, r.files[1:]
		p.download(r)
	}
}

// respondToCopies ends the worker's round of copies, if it has one.
func (p *worker) respondToCopies(e preload.Loaded) {
	if r := p.copyRound; r != nil {
		e.TaskManager, e.Round, p.copyRound = p.host.name, r.ID, nil
		p.host.send("has copies", func(l *leader) { l.send(e) })
	}
}

// injureCopy injects a fault while the worker on k is loading its copies.
func (w *world) injureCopy(k *taskManager) {
	if w.liveness != nil { // its checks must know when the last fault has happened
		k.worker.respondToCopies(preload.Loaded{Failure: "the download has failed"})
		return
	}
	w.LostCopies++
	slot, fault := k.worker.copies[0], w.rng.IntN(4)
	if fault >= 2 {
		w.Faults[CrashHost]++ // it explains failures
	}
	switch fault {
	case 0:
		clear(k.disk.files)
		k.worker.respondToCopies(preload.Loaded{Failure: "the files were deleted"})
	case 1:
		k.kill()
	case 2:
		k.crash()
	default:
		k.crash()
		for s := range w.subtasks {
			if s.execution.Subtask.Index == slot {
				s.host.crash()
				break
			}
		}
	}
}

// noteCopyExit remembers the exit of a worker that only keeps copies, which must fail no region.
func (l *leader) noteCopyExit(e execgraph.WorkerExited) {
	if l.runsJob() && l.core.Idle() && l.graph.Slots()[e.TaskManager] == 0 && !l.graph.RunsOn(e.TaskManager) {
		if mine, ok := l.graph.WorkerOn(e.TaskManager); ok && mine.ID == e.ID && len(l.copies.sent[e.TaskManager]) > 0 {
			l.copies.harmless[e.Reason] = true
			if l.w.Mutant == CopyFailsJob {
				l.send(execgraph.FailRegions{Reason: e.Reason})
			}
		}
	}
}

// checkCopyPlaces checks that a grant places no copy on the host of its subtasks.
func (l *leader) checkCopyPlaces(g taskmanagers.Grant) {
	for i, name := range g.Copies {
		if name != "" && name == g.TaskManagers[i] {
			l.w.fail("I63", "the copy of slot %d is placed on %s, like the slot", i, name)
		}
	}
}

// checkCopiesStay checks that a command with these slots ends no copy whose subtasks are about to start there.
func (l *leader) checkCopiesStay(name string, slots []int) {
	g := l.graph.Job()
	for _, i := range l.copies.sent[name] {
		if l.copies.graph != g || slices.Contains(slots, i) || l.core.Ending() != "" {
			continue
		}
		id := job.SubtaskID{Vertex: countVertex, Index: i}
		if x, ok := l.graph.Execution(id); ok && l.graph.TaskManagerFor(id) == name && x.TaskManager != name {
			l.w.fail("I63", "%s drops the copy of %v, which is about to start there", name, id)
		}
	}
	l.copies.sent[name] = slots
}

// useCopies ends checkCopiesStay for the copies at which f deploys the count. It would otherwise take a later
// restart on the same TaskManager for a move to them.
func (l *leader) useCopies(f jobcore.Deploy) {
	for _, x := range f.Executions {
		if x.Subtask.Vertex == countVertex {
			used := func(slot int) bool { return slot == x.Subtask.Index }
			l.copies.sent[x.TaskManager] = slices.DeleteFunc(slices.Clone(l.copies.sent[x.TaskManager]), used)
		}
	}
}

// checkCopies checks that each copy that the leader takes for complete has had its files.
func (l *leader) checkCopies() {
	for i, c := range l.core.Preloads.Copies() {
		s := l.sessions[c.TaskManager]
		if c.Checkpoint == 0 || s == nil || s.k.name != c.TaskManager || s.k.down {
			continue
		}
		if !s.k.disk.complete[copyVersion{c.Checkpoint, l.copies.graph, i}] {
			l.w.fail("I63", "%s counts as having checkpoint %d of slot %d, and has never had its files", c.TaskManager, c.Checkpoint, i)
		}
	}
}

// checkCovered checks that the copies are current again, long after a host or the leader was lost.
func (v *liveness) checkCovered() {
	w, l := v.w, v.w.leader
	state, _ := l.graph.State()
	lost := slices.Contains([]FaultKind{DeadHost, FrozenHost, CutOffHost, FrozenLeader, FrozenWorker}, v.fault.Kind)
	if !w.hasCopies() || !lost || state != execgraph.Running || l.graph.Changing() {
		return
	}
	copies := l.core.Preloads.Copies()
	if len(copies) != l.graph.Job().KeyedSlots() {
		w.fail("I63", "the job has %d copies", len(copies))
	}
	for i, c := range copies {
		if place, _ := l.graph.CopyPlace(i); place == "" || w.store.everDamaged(w.store.newest()) {
			continue
		}
		justMoved := w.now-l.deployedAt < 2*w.copiesPause // a late rescale has placed the copy again
		if c.Checkpoint == 0 && !justMoved || !c.LacksSince.IsZero() && w.clock().Sub(c.LacksSince) > time.Minute {
			w.fail("I63", "the copy of slot %d is not current: %+v", i, c)
		}
		w.CurrentCopies++
	}
}
