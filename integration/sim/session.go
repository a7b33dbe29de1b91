package main

import "time"

// link is a one-way connection that delivers messages in order, after a delay.
type link struct {
	w            *world
	blockedUntil func() time.Duration // returns the time until which delivery is blocked
	packets      []packet
	cut          bool
}

type packet struct {
	what string
	do   func()
}

func (n *link) send(what string, do func()) {
	if n.cut {
		return
	}
	n.packets = append(n.packets, packet{what, do})
	n.w.after(n.w.between(0, 1), "on a link", n.arrive)
}

func (n *link) arrive() {
	if n.cut {
		return
	}
	if until := n.blockedUntil(); until > n.w.now {
		n.w.after(until-n.w.now, "held up", n.arrive)
		return
	}
	x := n.packets[0]
	n.packets = n.packets[1:]
	n.w.trace(x.what)
	x.do()
}

// session is the stream between a TaskManager and a leader. It loses only the messages that are in
// flight when it ends.
type session struct {
	k           *taskManager
	l           *leader
	taskManager string
	down, up    link // to the TaskManager, and from it
}

func newSession(k *taskManager, l *leader) *session {
	return &session{
		k: k, l: l, taskManager: k.name,
		down: link{w: k.w, blockedUntil: func() time.Duration { return max(k.deaf, k.paused) }},
		up:   link{w: k.w, blockedUntil: func() time.Duration { return max(k.mute, l.paused) }},
	}
}

func (s *session) end() { s.down.cut, s.up.cut = true, true }

// breaks ends the session, which the leader notices after a delay. Unless definite is set, the
// leader must assume that the TaskManager may still be alive.
func (s *session) breaks(reason string, definite bool) {
	if s == nil || s.up.cut {
		return
	}
	s.end()
	s.l.after(s.k.w.between(0, 3), "the session with "+s.taskManager+" has ended", func() {
		s.l.disconnected(s, reason, definite)
	})
}
