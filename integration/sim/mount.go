package main

import (
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/jobmanager/storecheck"
)

// mount is the checkpoint store as one process sees it.
type mount struct {
	hangs   time.Duration // requests do not return until this time
	fails   time.Duration // requests fail until this time
	missing bool          // they fail because the folder is not mounted
	slow    time.Duration // requests take most of the stall timeout until this time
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

// carryOutStores executes an effect of the store check.
func (l *leader) carryOutStores(effect storecheck.Effect) {
	switch f := effect.(type) {
	case storecheck.SetTimer:
		l.wake(&l.storeTimer, f.At, func() { l.send(storecheck.Tick{}) })
	case storecheck.Probe:
		l.probe(f.TaskManager)
	case storecheck.StepDown:
		l.w.StepDowns++
		if m := l.mount(); max(m.hangs, m.fails) < forever {
			l.w.fail("I60", "the leader steps down, although another would do no better: %s", f.Reason)
		}
		l.crash()
	}
}

// probe lets a TaskManager or the leader write to the checkpoint store. It draws no random numbers, so
// that a change of the probes' schedule does not change the rest of a run.
func (l *leader) probe(name string) {
	w, s, m := l.w, l.sessions[name], l.mount()
	w.Probes++
	var delay time.Duration
	if s != nil {
		m, delay = &s.k.mount, min(w.lease, max(0, s.down.blockedUntil()-w.now, s.up.blockedUntil()-w.now))
	}
	w.access(m, func(ok bool) {
		e := storecheck.Probed{TaskManager: name}
		if !ok || w.store.unmounted() {
			e.Problem = "input/output error"
		}
		l.after(delay+time.Millisecond, "a probe returns", func() {
			e.Unknown = name != storecheck.Leader && (s == nil || s.up.cut)
			l.send(e)
		})
	})
}
