package taskmanager

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/proto/weirpb"
)

// loseLeader ends the stream, and refuses registrations until the test removes the refusal.
func (w *world) loseLeader() {
	w.jm.forNow.Store(&weirpb.RegistrationRefused{Reason: "it does not lead"})
	close(w.stream.to)
	synctest.Wait()
}

// TestDrainEnds checks for how long, in virtual time, a worker keeps running after the signal.
func TestDrainEnds(t *testing.T) {
	const timeout = 2 * time.Minute
	waits := &weirpb.DrainStatus{}
	for _, c := range []struct {
		name   string
		status *weirpb.DrainStatus
		before func(*world) // called before the signal
		during func(*world) // called after the signal
		want   time.Duration
	}{
		{name: "the others are full", status: waits, want: timeout},
		{name: "the subtasks move", status: waits, want: 5 * time.Second, during: func(w *world) {
			<-time.After(4500 * time.Millisecond)
			w.jm.drain.Store(&weirpb.DrainStatus{Drained: true})
		}},
		{name: "all TaskManagers stop", status: &weirpb.DrainStatus{NoTarget: true}, want: timeout / 4},
		{name: "a replacement arrives", status: &weirpb.DrainStatus{NoTarget: true}, want: timeout, during: func(w *world) {
			<-time.After(20 * time.Second)
			w.jm.drain.Store(waits)
		}},
		{name: "the JobManagers stop", status: waits, during: (*world).loseLeader, want: timeout / 4},
		{name: "the JobManagers have long stopped", status: waits, before: func(w *world) {
			w.loseLeader()
			<-time.After(timeout)
		}},
		{name: "the leader changes", status: waits, want: timeout, during: func(w *world) {
			w.loseLeader()
			<-time.After(20 * time.Second)
			w.jm.forNow.Store(nil)
			if w.stream = <-w.jm.streams; !w.stream.hello.Stopping {
				w.t.Error("the next leader is not told of the drain")
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) { w.drain = timeout; w.jm.drain.Store(c.status) }, func(w *world) {
				p, _ := w.ready(1)
				if c.before != nil {
					c.before(w)
				}
				signalled := time.Now()
				w.signal()
				if synctest.Wait(); c.before == nil && !w.jm.stopping.Load() {
					w.t.Error("the leader is not told of the drain")
				}
				if c.during != nil {
					c.during(w)
				}
				<-p.terminated
				if got := time.Since(signalled); got != c.want {
					w.t.Errorf("the worker was stopped after %v, want %v", got, c.want)
				}
				p.ended <- Exit{}
			})
		})
	}
}

// TestDrainWithoutWorkers checks that a TaskManager without workers stops immediately, unless the
// leader says that a job has slots on it.
func TestDrainWithoutWorkers(t *testing.T) {
	for _, c := range []struct {
		name       string
		status     *weirpb.DrainStatus
		leaderless bool
		stops      bool
	}{
		{name: "no slots are assigned", status: &weirpb.DrainStatus{Drained: true}, stops: true},
		{name: "a worker is about to start", status: &weirpb.DrainStatus{}},
		{name: "there is no leader", status: &weirpb.DrainStatus{}, leaderless: true, stops: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) { w.drain = time.Minute; w.jm.drain.Store(c.status) }, func(w *world) {
				if synctest.Wait(); c.leaderless {
					w.loseLeader()
				}
				w.signal()
				if synctest.Wait(); (len(w.over) == 1) != c.stops {
					w.t.Errorf("stopped: %v", !c.stops)
				}
			})
		})
	}
}
