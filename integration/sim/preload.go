package main

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/preload"
)

// This file models the preload before a move (I62). A worker copies the files of its round one
// after another. Its downloads may be slow or hang, and its copies may get lost or damaged.

// preloading is the round that a worker is loading.
type preloading struct {
	leader *leader
	round  uint64
	files  []string // that are left
	hangs  bool
	pace   time.Duration // the time for one file
}

// preloadWatch is what the checks know about a leader's preload.
type preloadWatch struct {
	timer  int
	number int             // of the preload
	loaded map[string]bool // the TaskManagers that have copied all files of the last round
}

// fetchTimeout draws the fetch timeout of a request in ms: none, no limit, or one that may cut the
// preload short.
func (w *world) fetchTimeout() int64 {
	const reserved = 5 * time.Second // for the stop
	return []int64{0, -1, -1, (reserved + w.stretched(0, 120)).Milliseconds()}[w.rng.IntN(4)]
}

func (l *leader) carryOutPreload(f preload.Effect) {
	w := l.w
	switch f := f.(type) {
	case preload.Keep:
		if w.Mutant == KeepNothing {
			l.send(coordinator.Kept{})
		}
	case preload.Drop:
		if f.Copies {
			l.dropCopies(f.TaskManager)
			return
		}
		l.command(f.TaskManager, "drop what is preloaded", func(k *taskManager) {
			if k.worker != nil {
				k.worker.preloading = nil
			}
		})
	case preload.Finished:
		l.checkPreloaded(f)
	case preload.SetTimer:
		l.wake(&l.preloadWatch.timer, f.At, func() { l.send(preload.Tick{}) })
	}
}

// preload sends a round to its workers.
func (l *leader) preload(f jobcore.Preload) {
	w := l.w
	if f.Round.Copies {
		l.sendCopies(f)
		return
	}
	w.Rounds++
	l.preloadWatch.loaded = map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(f.Round.Subtasks)) {
		files := filesOf(f, name)
		l.command(name, "preload", func(k *taskManager) {
			if p := k.worker; p != nil && p.phase == ready {
				p.preloading = &preloading{leader: l, round: f.Round.ID, files: files, hangs: w.chance(0.1), pace: w.stretched(0, 1)}
				if w.chance(0.3) {
					p.preloading.pace = w.stretched(5, 25)
				}
				p.preload(p.preloading)
			}
		})
	}
}

// filesOf returns the files that the worker on a TaskManager needs in a round.
func filesOf(f jobcore.Preload, taskManager string) (files []string) {
	for _, id := range f.Round.Subtasks[taskManager] {
		for _, op := range f.Parts[id].Operators {
			for _, keyed := range op.Keyed {
				for _, run := range keyed.Runs {
					for _, file := range run.Files {
						files = append(files, file.Name)
					}
				}
			}
		}
	}
	return files
}

// preload copies the next file of x, or responds.
func (p *worker) preload(x *preloading) {
	k, w := p.host, p.host.w
	respond := func(e preload.Event) { k.send(fmt.Sprintf("%T", e), func(l *leader) { l.send(e) }) }
	switch {
	case k.worker != p || p.preloading != x:
		return
	case x.hangs:
		w.HangingPreloads++
		p.hang(x, w.now)
		return
	case len(x.files) == 0:
		if x.leader.core.Preloads.Awaits(k.name, x.round) {
			x.leader.preloadWatch.loaded[k.name] = true
		}
		respond(preload.Loaded{TaskManager: k.name, Round: x.round})
		return
	}
	respond(preload.Progress{TaskManager: k.name, Round: x.round, Remaining: uint64(len(x.files))})
	w.after(x.pace, k.name+" has copied a file", func() {
		name := x.files[0]
		_, there := w.store.objects[name]
		switch {
		case k.worker != p || p.preloading != x:
		case !there && x.leader.awaits(k.name, x.round):
			w.fail("I62", "%s preloads %s, which is gone", k.name, name)
		case !there, w.store.damaged(name), w.store.unmounted(), w.faultChance(0.03):
			w.FailedPreloads++
			respond(preload.Loaded{TaskManager: k.name, Round: x.round, Failure: "a copy is lost or damaged"})
		default:
			x.files = x.files[1:]
			p.preload(x)
		}
	})
}

// awaits reports whether l is the real leader, and waits for the worker on a TaskManager in that round.
func (l *leader) awaits(taskManager string, round uint64) bool {
	return l.runsJob() && l.epoch == l.w.store.epoch && l.paused <= l.w.now && l.core.Ending() == "" &&
		l.coordinator.Phase() < coordinator.PhaseCommitting && l.core.Preloads.Awaits(taskManager, round)
}

// hang checks that no move keeps waiting for a download that has made no progress since that time.
func (p *worker) hang(x *preloading, since time.Duration) {
	k, w, l := p.host, p.host.w, x.leader
	if l.gone() || !l.core.Preloads.Awaits(k.name, x.round) {
		return
	}
	if w.Mutant == WaitForPreload {
		l.send(preload.Progress{TaskManager: k.name, Round: x.round, Remaining: uint64(w.now)})
	}
	if l.awaits(k.name, x.round) && w.now-max(since, l.paused) > 3*w.stallTimeout {
		w.fail("I62", "the move has waited for %v for a download on %s that hangs", w.now-since, k.name)
	}
	w.after(w.stallTimeout/2, "a download on "+k.name+" hangs", func() { p.hang(x, since) })
}

// watchPreload checks that the preload that has just begun does not outlast the deadline of its
// rescale.
func (l *leader) watchPreload(f execgraph.RescalePreloads) {
	w := l.w
	w.Preloads++
	l.preloadWatch.number++
	if w.faultChance(0.15) {
		w.after(w.stretched(0, 10), "the leader crashes during a preload", func() {
			if _, preloads := l.graph.Preloading(); preloads && l.runsJob() && w.leader == l && w.now < w.healed {
				w.InterruptedPreloads++
				l.crash()
			}
		})
	}
	for _, o := range l.core.Operations.Operations() {
		if f.Own || o.FetchTimeoutMs <= 0 || o.EndedAtMs != 0 {
			continue
		}
		// The stop and the start need the last seconds.
		end, number := job.PreloadDeadline(time.UnixMilli(o.RequestedAtMs), o.FetchTimeoutMs).Add(-4*time.Second), l.preloadWatch.number
		l.after(max(0, end.Sub(w.clock()))+time.Millisecond, "the deadline of a preload is near", func() {
			if _, preloads := l.graph.Preloading(); preloads && l.runsJob() && number == l.preloadWatch.number && l.paused < w.now {
				w.fail("I62", "rescale %s still preloads shortly before its deadline", o.TriggerId)
			}
		})
	}
}

// checkPreloaded checks that a preload without a shortfall has brought the files of its last round
// to the hosts of each subtask that changes its place.
func (l *leader) checkPreloaded(f preload.Finished) {
	next, _ := l.graph.Preloading()
	if f.Shortfall != "" {
		return
	}
	now := l.graph.Job()
	for _, id := range next.Graph.Subtasks() {
		name := next.Slots[id.Index].TaskManager
		stays := now.Vertices[id.Vertex].Parallelism == next.Graph.Vertices[id.Vertex].Parallelism && l.graph.TaskManagerFor(id) == name
		if roleOf(id) == countVertex && !stays && !l.preloadWatch.loaded[name] {
			l.w.fail("I62", "%v moves to %s, which has not preloaded its state", id, name)
		}
	}
	l.w.CompletePreloads++
}
