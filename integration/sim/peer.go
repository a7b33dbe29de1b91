package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
)

// This file models the data links between workers, and the pings of links and workers.

// peer is another worker with which a subtask's region exchanges records.
type peer struct {
	*worker
	heard time.Duration // when the link has last answered a ping
}

// hasLinks reports whether subtasks notice the loss of a peer. In the other runs they continue until
// they are cancelled, which is harder on the fencing.
func (w *world) hasLinks() bool { return w.regions > 1 || w.liveness != nil }

// locations returns the workers that a Deploy names.
func (l *leader) locations() map[job.SubtaskID]*worker {
	all := map[job.SubtaskID]*worker{}
	for _, at := range l.graph.Locations() {
		for _, id := range at.Subtasks {
			all[id] = l.w.workers[at.ID]
		}
	}
	return all
}

// openLinks connects the subtask to its peers. Like the workers of all releases, it first checks that
// each subtask that is located in this worker, in any region, has the locations of its neighbours.
func (s *subtask) openLinks() {
	if !s.w.hasLinks() {
		return
	}
	all := s.graph.Subtasks()
	for _, id := range all {
		p := s.locations[id]
		needs := func(o job.SubtaskID) bool {
			adjacent := regionOf(o) == regionOf(id) && (o.Vertex == id.Vertex+1 || id.Vertex == o.Vertex+1)
			return adjacent && (s.locations[o] == s.worker || o == s.execution.Subtask)
		}
		if p == nil && slices.ContainsFunc(all, needs) {
			s.fail(execgraph.Status{Failure: fmt.Sprintf("subtask %v has no location", id)})
			return
		}
		if p != nil && p != s.worker && regionOf(id) == regionOf(s.execution.Subtask) && !s.linkedTo(p) {
			s.peers = append(s.peers, peer{p, s.w.now})
			if p.cause != "" {
				s.breakLink(p)
			}
		}
	}
}

func (s *subtask) linkedTo(p *worker) bool {
	return slices.ContainsFunc(s.peers, func(o peer) bool { return o.worker == p })
}

// subtasks yields all attempts that have not ended.
func (w *world) subtasks(yield func(*subtask) bool) {
	for _, k := range w.hosts {
		for i := 0; k.worker != nil && i < len(k.worker.subtasks); i++ {
			if s := k.worker.subtasks[i]; !s.gone && !yield(s) {
				return
			}
		}
	}
}

// breakLinks closes the links of a worker that has ended.
func (p *worker) breakLinks(cause string) {
	p.cause = cause
	for s := range p.host.w.subtasks {
		if s.linkedTo(p) {
			s.breakLink(p)
		}
	}
}

// breakLink fails the subtask because p has ended. The leader may learn of either first.
func (s *subtask) breakLink(p *worker) {
	s.w.after(s.w.between(0, 2), s.String()+" loses a link", func() {
		if !s.gone && !s.worker.frozen() && s.w.connected(s.host, p.host) {
			s.w.PeerFailures++
			s.fail(execgraph.Status{Failure: "a link broke: " + p.cause, Peer: p.id})
		}
	})
}

func (p *worker) frozen() bool { return max(p.paused, p.host.paused) > p.host.w.now }

// connected reports whether packets pass between the workers of two hosts.
func (w *world) connected(a, b *taskManager) bool {
	if w.liveness == nil || a == b {
		return true
	}
	silent := a.has(SilentHost) || b.has(SilentHost) || a.has(SilentLink) && b.has(SilentLink)
	return !silent && max(a.deaf, a.mute, b.deaf, b.mute) <= w.now
}

// flush delivers the messages of an output, unless its link is silent.
func (s *subtask) flush(to int) {
	c := s.outputs[to]
	if len(c.unsent) == 0 {
		return
	}
	reader := job.SubtaskID{Vertex: s.execution.Subtask.Vertex + 1, Index: to}
	if s.w.liveness == nil || s.w.connected(s.host, s.locations[reader].host) {
		c.items, c.unsent = append(c.items, c.unsent...), c.unsent[:0]
		c.reader.wake()
	}
}

// pingPeers fails the subtask if a link has been silent for twice the heartbeat timeout. Each region
// has its own links, so the regions notice that at different times.
func (s *subtask) pingPeers() {
	w := s.w
	for i := range s.peers {
		p := &s.peers[i]
		answers := w.connected(s.host, p.host) || w.Mutant == NoLinkPings
		answers = answers && (!p.frozen() || w.Mutant == NoWorkerPings)
		switch {
		case s.worker.frozen(), answers && p.cause == "":
			p.heard = w.now
		case answers:
			s.breakLink(p.worker)
		case w.now-p.heard >= 2*w.lease:
			phase := time.Duration((w.Seed+uint64(s.execution.Incarnation))*379%1000) * time.Millisecond
			w.after(phase+w.between(0, 2), s.String()+" gives up a link", func() {
				s.fail(execgraph.Status{Failure: w.newCause("a link is silent"), Peer: p.id, PeerSilent: true})
			})
		}
	}
}

// pingWorker kills a worker that has not answered for twice the heartbeat timeout.
func (k *taskManager) pingWorker() {
	switch w, p := k.w, k.worker; {
	case p == nil:
	case p.paused <= w.now, k.paused > w.now, w.Mutant == NoWorkerPings:
		p.answered = w.now
	case w.now-p.answered >= 2*w.lease:
		w.after(w.between(0, 1000), k.name+" gives up its worker", func() {
			k.exit(execgraph.WorkerExited{ID: p.id, Reason: w.newCause("it answers no pings"), Unresponsive: true})
		})
	}
}
