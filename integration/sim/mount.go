package main

import (
	"time"

	"github.com/weirstream/weir/coordinator"
)

// mount is the checkpoint store as one process sees it.
type mount struct {
	hangs time.Duration // requests do not return until this time
	fails time.Duration // requests fail until this time
	slow  time.Duration // requests take most of the stall timeout until this time
}

// delay returns how much longer than usual a request takes.
func (m *mount) delay(w *world) time.Duration {
	if m.slow > w.now {
		return w.stallTimeout * 5 / 6
	}
	return max(0, m.hangs-w.now)
}

// access calls do when a request to the store returns, with whether it can succeed.
func (w *world) access(m *mount, do func(ok bool)) {
	if d := m.delay(w); d > 0 {
		w.after(d, "a request to the store returns", func() { do(true) })
		return
	}
	do(m.fails <= w.now)
}

// access is like world.access for an upload or a restore, which makes several requests.
func (s *subtask) access(do func(ok bool)) {
	m := &s.host.mount
	s.w.access(m, func(bool) {
		if s.worker.paused <= s.w.now {
			s.w.access(m, do)
		}
	})
}

func (l *leader) mount() *mount { return &l.w.jobManagers[l.jobManager] }

// requestObjects is like requestEvent for a request to the checkpoint store.
func (l *leader) requestObjects(what string, e func(ok bool) coordinator.Event) {
	l.w.access(l.mount(), func(ok bool) {
		l.requestEvent(0, what, func() coordinator.Event { return e(ok) })
	})
}
