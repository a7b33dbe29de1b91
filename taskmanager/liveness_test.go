package taskmanager

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirstream/weir/proto/weirpb"
)

// observedProc is a proc whose activity the test sets.
type observedProc struct{ *proc }

func (p observedProc) activity() activity { return activity(p.does.Load()) }

func observed(w *world) { w.launch.observed = true }

// killedAfter returns the time until p is killed, or 0 if it survives for 40 s.
func killedAfter(p *proc) time.Duration {
	began := time.Now()
	select {
	case <-p.killed:
		return time.Since(began)
	case <-time.After(40 * time.Second):
		return 0
	}
}

// pauses takes the messages that the agent has sent, and counts those about a paused worker.
func (w *world) pauses() (n int) {
	synctest.Wait()
	for len(w.stream.from) > 0 {
		if (<-w.stream.from).GetFromSubtasks().GetPaused().GetWorkerId() == 1 {
			n++
		}
	}
	return n
}

// TestSilentWorker checks which silent workers are killed, and that the leader hears of their pauses.
func TestSilentWorker(t *testing.T) {
	const lost, unresponsive = 2 * heartbeatTimeout, "has not responded for 10s (twice heartbeat.timeout)"
	for name, c := range map[string]struct {
		starting bool
		does     activity
		after    time.Duration
		reason   string
	}{
		"frozen":             {does: stopped, after: lost, reason: unresponsive},
		"deadlocked":         {does: sleeping, after: lost, reason: unresponsive},
		"collecting garbage": {does: working},
		"slow main":          {starting: true, does: sleeping},
		"frozen in main":     {starting: true, does: stopped, after: lost, reason: unresponsive},
		"binary hangs":       {starting: true, does: blocked, after: defaultStallTimeout, reason: "no progress for 30s"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, observed, func(w *world) {
				var p *proc
				if c.starting {
					w.start(1)
					p = <-w.launch.procs
				} else {
					p, _ = w.ready(1)
				}
				p.does.Store(int32(c.does))
				if d := killedAfter(p); d != c.after {
					w.t.Errorf("killed after %v, want %v", d, c.after)
				}
				if n := w.pauses(); (n > 0) == c.starting {
					w.t.Errorf("%d pauses are reported", n)
				}
				p.ended <- Exit{}
				e := w.exited(1, c.reason, false)
				if e.GetUnresponsive() != (c.after == lost) || e.GetStalled() != (c.after == defaultStallTimeout) {
					w.t.Errorf("exit %v", e)
				}
			})
		})
	}
}

// TestAnsweredPings checks that a worker that does nothing but answer pings lives, also through a
// pause of the agent.
func TestAnsweredPings(t *testing.T) {
	inWorld(t, observed, func(w *world) {
		p, a := w.ready(1)
		for i := range 2 * lostTicks {
			if m, err := a.Recv(); m.GetHeartbeat() == nil {
				w.t.Fatalf("got %v, %v; want a ping", m, err)
			}
			if i == 1 {
				w.tm.do(func(*TaskManager) { <-time.After(4 * heartbeatTimeout) })
			}
			a.say(w.t, &weirpb.FromWorker{Message: &weirpb.FromWorker_Heartbeat{Heartbeat: &weirpb.Heartbeat{}}})
		}
		w.idle(p)
		w.ended(p, 1, "signal: killed", false)
	})
}

// TestCancelOfFrozenWorker checks that user code is not blamed for a frozen worker, and that its
// exit is reported although the process does not end.
func TestCancelOfFrozenWorker(t *testing.T) {
	inWorld(t, observed, func(w *world) {
		p, _ := w.ready(1)
		p.does.Store(int32(blocked))
		w.subtasks(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Deploy{Deploy: &weirpb.Deploy{
			Subtasks: []*weirpb.SubtaskDeployment{{Subtask: &weirpb.SubtaskRef{}}},
		}}})
		w.subtasks(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Cancel{Cancel: &weirpb.CancelAttempts{GraceMs: 2000}}})
		e := w.exited(1, "is stopped or frozen; process 42 has not exited 2s after the kill", false)
		if !e.GetUnresponsive() || len(e.GetStuck()) > 0 {
			w.t.Errorf("exit %v", e)
		}
		next, _ := w.ready(2)
		p.ended <- Exit{} // this is not reported again
		synctest.Wait()
		w.ended(next, 2, "signal: killed", false)
	})
}

// TestActivity checks that a real process counts as stopped after SIGSTOP, and not before.
func TestActivity(t *testing.T) {
	p, log := launch(t, launcher(t), "block")
	defer p.Wait()
	defer p.Kill()
	awaitOutput(t, log, "ready")
	if p.(observable).activity() == stopped {
		t.Error("a healthy process is stopped")
	}
	if err := syscall.Kill(p.PID(), syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for unix.Waitid(unix.P_PID, p.PID(), nil, unix.WSTOPPED, nil) == unix.EINTR {
	}
	if a := p.(observable).activity(); a != stopped {
		t.Errorf("the activity after SIGSTOP is %d", a)
	}
}
