package main

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/weirstream/weir/jobmanager/execgraph"
)

// FaultKind is the type of a fault.
type FaultKind uint8

// The kinds of faults. On, N, For and Rate are fields of Fault.
const (
	Quiet         FaultKind = iota // ends Lose, Repeat and Flake
	CrashHost                      // host On crashes, with its TaskManager and workers
	CrashWorker                    // the job's worker on host On crashes
	CrashWorkerAt                  // that worker crashes at its Nth crash point, during a snapshot
	FailTask                       // user code fails in a subtask on host On
	PauseHost                      // all processes on host On freeze (SIGSTOP)
	Isolate                        // host On can neither send nor receive
	Deafen                         // host On can't receive
	Mute                           // host On can't send
	Disconnect                     // the messages in flight between host On and the leader are lost
	Drain                          // an operator drains the TaskManager of host On
	CrashLeader                    // the leader's process crashes
	CrashLeaderAt                  // the leader crashes at its Nth crash point
	PauseLeader                    // the leader freezes, and is replaced if its lease expires
	Depose                         // another process becomes leader, without the old one noticing
	Lose                           // messages are lost with probability Rate
	Repeat                         // messages are duplicated with probability Rate
	Flake                          // store requests fail or have an unknown result, with probability Rate
	Skip                           // an operator skips a record, which restarts the job without a back-off
	DamageFile                     // file N of the newest checkpoint is damaged
	Unmount                        // the checkpoint folder is missing for twice the time For

	// The remaining kinds select the liveness mode, and are the last fault of their run. On counts the
	// hosts that the job uses, and N selects the circumstances. These never end:
	DeadHost        // the host crashes
	FrozenHost      // all its processes freeze
	CutOffHost      // it can't send, receive, or both
	FrozenLeader    // the leader freezes
	SilentLink      // packets between the workers of two hosts are dropped
	SilentHost      // packets between the host's worker and all others are dropped
	FrozenWorker    // the host's worker freezes
	FrozenWorkers   // so does each later one, soon after its start
	SickFunction    // a function fails at every record on this host only
	SickMount       // the checkpoint mount of the TaskManager hangs or fails
	SickLeaderMount // that of the leader does
	SickHostMount   // both do
	StartsFail      // the host's worker is killed, and no other starts there
	StartsHang      // the same, but the starts make no progress

	// Moving the job does not help against these. They end when the job has been observed.
	SlowStore    // requests to the checkpoint store take almost the stall timeout
	LongRestore  // the job restarts, and the host needs minutes to restore its state
	LongCall     // a call of user code takes minutes
	StoreOutage  // the checkpoint store hangs or fails for all
	SickJob      // a function fails or ends its worker on every host
	SlowConsumer // records wait for tens of seconds before the count, while users make requests
	faultKinds
)

var faultNames = [faultKinds]string{
	"quiet", "crash-host", "crash-worker", "crash-worker-at", "fail-task", "pause-host", "isolate", "deafen",
	"mute", "disconnect", "drain", "crash-leader", "crash-leader-at", "pause-leader", "depose", "lose", "repeat",
	"flake", "skip", "damage-file", "unmount",
	"dead-host", "frozen-host", "cut-off-host", "frozen-leader", "silent-link", "silent-host", "frozen-worker",
	"frozen-workers", "sick-function", "sick-mount", "sick-leader-mount", "sick-host-mount", "starts-fail", "starts-hang",
	"slow-store", "long-restore", "long-call", "store-outage", "sick-job", "slow-consumer",
}

func (k FaultKind) String() string { return faultNames[k] }

// Fault is one injected fault.
type Fault struct {
	Kind FaultKind
	At   time.Duration // time since the start of the run
	On   int           // index of the host
	N    int           // selects the crash point, or the subtask of FailTask
	For  time.Duration
	Rate float64
}

const faultFormat = "%s at=%s on=%d n=%d for=%s rate=%g"

// String formats f as one line of a case.
func (f Fault) String() string {
	return fmt.Sprintf(faultFormat, f.Kind, f.At, f.On, f.N, f.For, f.Rate)
}

func parseFault(line string) (f Fault, err error) {
	var kind, at, lasts string
	if _, err = fmt.Sscanf(line, faultFormat, &kind, &at, &f.On, &f.N, &lasts, &f.Rate); err != nil {
		return f, fmt.Errorf("fault %q is not of the form %q: %w", line, faultFormat, err)
	}
	for f.Kind = 0; f.Kind < faultKinds && f.Kind.String() != kind; {
		f.Kind++
	}
	if f.Kind == faultKinds || f.On < 0 || f.On >= hosts {
		return f, fmt.Errorf("fault %q: no such kind or host", line)
	}
	if f.At, err = time.ParseDuration(at); err != nil {
		return f, fmt.Errorf("fault %q: %w", line, err)
	}
	if f.For, err = time.ParseDuration(lasts); err != nil {
		return f, fmt.Errorf("fault %q: %w", line, err)
	}
	return f, nil
}

// drawFaults returns a seed's faults, which all occur before healed. It uses its own random
// generator, so that removing a fault does not change the others.
func drawFaults(seed uint64, healed time.Duration) (all []Fault) {
	r := rand.New(rand.NewPCG(seed, 0xfa17))
	ms := func(from, to int) time.Duration {
		return time.Duration(from*1000+r.IntN((to-from)*1000)) * time.Microsecond
	}
	// Crashes and leader changes are about as frequent as all milder faults together.
	kinds := []FaultKind{
		CrashHost, CrashHost, CrashWorker, CrashWorkerAt, FailTask, PauseHost, Isolate, Deafen, Mute, Disconnect,
		Drain, CrashLeader, CrashLeaderAt, CrashLeaderAt, PauseLeader, Depose, Depose, Lose, Repeat, Flake, Flake,
		Quiet, Quiet, Skip, DamageFile, DamageFile, Unmount,
	}
	for at := ms(5, 40); at < healed; at += ms(3, 60) {
		f := Fault{
			Kind: kinds[r.IntN(len(kinds))], At: at, On: r.IntN(hosts), N: 1 + r.IntN(12), For: ms(5, 60),
			Rate: float64(1+r.IntN(60)) / 100,
		}
		if f.Kind == Lose {
			f.Rate /= 2
		}
		all = append(all, f)
	}
	return all
}

// inject applies the fault f.
func (w *world) inject(f Fault) {
	if w.store.cleaned {
		return
	}
	if f.lasts() {
		w.liveness.begin(f)
		return
	}
	w.Faults[f.Kind]++
	k, l := w.hosts[f.On], w.leader
	switch f.Kind {
	case Quiet:
		w.loss, w.duplication, w.flaky = 0, 0, 0
	case CrashHost:
		k.crash()
	case CrashWorker:
		k.kill()
	case CrashWorkerAt:
		k.armed = f.N
	case FailTask:
		k.failTask(f.N)
	case PauseHost:
		k.pause(f.For)
	case Isolate:
		k.isolate(f.For, true, true)
	case Deafen:
		k.isolate(f.For, true, false)
	case Mute:
		k.isolate(f.For, false, true)
	case Disconnect:
		k.disconnect()
	case Drain:
		k.drain(f.For)
	case CrashLeader:
		l.crash()
	case CrashLeaderAt:
		l.armed = f.N
	case PauseLeader:
		if l.paused = w.now + f.For; f.For > w.lease {
			w.after(w.lease, "the lease of a frozen leader expires", func() {
				if w.leader == l && !l.dead {
					w.LeaderChanges++
					w.lead()
				}
			})
		}
	case Depose:
		w.LeaderChanges++
		w.lead()
	case Lose:
		w.loss = f.Rate
	case Repeat:
		w.duplication = f.Rate
	case Flake:
		w.flaky = f.Rate
	case DamageFile:
		w.store.damageFile(f.N, f.For)
	case Unmount:
		w.store.unmount(2 * f.For)
	case Skip:
		if l.runsJob() && l.paused <= w.now {
			l.send(execgraph.RestartNow{Reason: "a record is skipped"})
		}
	}
}

// heal ends the fault phase. From then on, the job must complete a checkpoint or end in time (I29).
func (w *world) heal() {
	w.loss, w.duplication, w.flaky, w.leader.armed = 0, 0, 0, 0
	for _, k := range w.hosts {
		k.armed = 0
	}
	if w.liveness == nil {
		w.awaitRecovery(w.Completed, recovery)
	}
}

// awaitRecovery checks that more than that many checkpoints have completed after a time.
func (w *world) awaitRecovery(completed int, within time.Duration) {
	w.after(within, "everything must have recovered", func() {
		// A skip at the end of a phase waits in vain for a later record, and checkpoints wait for that.
		if l := w.leader; within == recovery && w.phased() && l.core != nil && len(l.core.Diagnosis.State().OnTrial) > 0 {
			w.awaitRecovery(completed, 8*recovery)
			return
		}
		last := w.store.pointers[w.store.newest()]
		// After the terminal checkpoint, only commits and clean-up remain.
		if w.Completed == completed && w.store.result == nil && !last.GetTerminal() {
			w.fail("I29", "no checkpoint has completed and the job has not ended %v after the last fault; "+
				"the coordinator is %s", recovery, w.leader.state())
		}
	})
}

// recovery is the time within which a checkpoint must complete after the last fault. It allows for
// a few checkpoint timeouts (60 ms), store retries (200 ms) and retries of the terminal checkpoint
// (1 s).
const recovery = 5 * time.Second

// crash kills the leader's process and starts a new election.
func (l *leader) crash() {
	l.w.LeaderChanges++
	l.dead = true
	if l.w.leader != l {
		return
	}
	l.w.lead()
	for _, k := range l.w.hosts {
		if k.session != nil && k.session.l == l && !k.session.up.cut {
			k.session.end()
			k.leaderless()
		}
	}
}

// crashPoint marks a place at which CrashLeaderAt can kill the leader. It reports whether the
// leader is dead.
func (l *leader) crashPoint() bool {
	if l.armed > 0 && !l.dead {
		if l.armed--; l.armed == 0 {
			l.w.trace("the leader crashes at a crash point")
			l.crash()
		}
	}
	return l.dead
}

// after is like world.after for the leader's own actions, which are postponed while it is frozen.
func (l *leader) after(d time.Duration, what string, do func()) {
	l.w.after(d, what, func() {
		if l.paused > l.w.now {
			l.after(l.paused-l.w.now, what, do)
			return
		}
		do()
	})
}

// state returns the phase of the leader's coordinator, for messages.
func (l *leader) state() string {
	if l.coordinator == nil {
		return "not created yet"
	}
	return l.coordinator.Phase().String()
}

// crashPoint marks a place at which CrashWorkerAt can kill the worker. It reports whether the
// subtask is gone.
func (s *subtask) crashPoint() bool {
	if k := s.host; k.armed > 0 && !s.gone {
		if k.armed--; k.armed == 0 {
			k.kill()
		}
	}
	return s.gone
}

// pause freezes the host's processes for d.
func (k *taskManager) pause(d time.Duration) {
	if k.reachable() {
		k.paused = k.w.now + d
		k.startHeartbeatTimeout(true)
	}
}

// kill ends the job's worker.
func (k *taskManager) kill() {
	if k.worker != nil {
		k.w.WorkerCrashes++
		k.exit(execgraph.WorkerExited{ID: k.worker.id, Reason: k.w.newCause("signal: killed")})
	}
}

// failTask fails one of the worker's subtasks, which n selects.
func (k *taskManager) failTask(n int) {
	if p := k.worker; p != nil && len(p.subtasks) > 0 {
		p.subtasks[n%len(p.subtasks)].fail(execgraph.Status{Failure: k.w.newCause("a subtask fails")})
	}
}

// faultChance returns true with probability p during the fault phase, and false otherwise.
func (w *world) faultChance(p float64) bool { return !w.faultFree && w.now < w.healed && w.chance(p) }
