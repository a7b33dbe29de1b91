package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/metapb"
)

const (
	livenessEvery = 5 // one seed of so many runs in the liveness mode
	// lastingShares gives SlowConsumer four shares, for its variants. It is odd, so that each kind gets
	// both aligned and unaligned seeds.
	lastingShares = uint64(faultKinds-DeadHost) + 3
	forever       = 1000 * time.Hour
	longestPause  = time.Minute       // for which a region may publish nothing (I29)
	observation   = 150 * time.Second // for which the job is observed under the lasting fault
)

// liveness is the state of a run in the liveness mode. After some faults that end, one begins that
// stays. All processes that it does not affect are the healthy quorum, which has a JobManager and
// enough slots for both jobs.
type liveness struct {
	w         *world
	fault     Fault
	since     time.Duration   // when the fault began, or 0
	until     time.Duration   // when the observation ends
	over      bool            // the input has ended, and the job must finish
	quiet     time.Duration   // when the earlier faults have ended, and have been noticed
	alone     bool            // the job had recovered from them, so the fault explains all that follows
	published []time.Duration // when each region has last published a result
	failures  int
	completed int // checkpoints before the first of these failures
}

// lasts reports whether f is a fault of the liveness mode.
func (f Fault) lasts() bool { return f.Kind >= DeadHost }

// local reports whether a lasting fault leaves a quorum on which the job can publish results.
func (f Fault) local() bool { return f.Kind < SlowStore }

// withLastingFault adapts the first of a seed's faults to the liveness mode, and adds a lasting one.
func withLastingFault(seed uint64, faults []Fault) (all []Fault) {
	r := rand.New(rand.NewPCG(seed, 0x11fe))
	var at time.Duration
	for _, f := range faults[:min(len(faults), r.IntN(7))] {
		// A real session loses messages only when it breaks, and the quorum needs a whole checkpoint.
		if f.Kind != Lose && f.Kind != DamageFile {
			f.At, f.For = f.At*defaults.stretch, f.For*defaults.stretch
			all, at = append(all, f), f.At+f.For
		}
	}
	return append(all, Fault{
		Kind: min(SlowConsumer, DeadHost+FaultKind(seed/livenessEvery%lastingShares)),
		At:   at + time.Duration(1+r.IntN(10_000))*time.Millisecond, On: r.IntN(hosts), N: r.IntN(24),
	})
}

// enterLivenessMode gives the world default timeouts, spare hosts, and an input that grows with time.
func (w *world) enterLivenessMode() {
	v := &liveness{w: w, published: make([]time.Duration, w.regions)}
	w.liveness, w.timing, w.records, w.skipsPerHour = v, defaults, 0, w.rng.IntN(2)
	if w.faults[len(w.faults)-1].Kind != SlowConsumer {
		w.concurrent = 1
	}
	const needed = 4 // slots of both jobs
	w.hosts = make([]*taskManager, needed/w.slots+1+w.rng.IntN(2))
	for _, f := range w.faults {
		v.quiet = max(v.quiet, f.At+2*f.For+w.lease)
	}
	w.after(time.Second, "a second passes", v.tick)
}

func (w *world) inputGrows() bool { return w.liveness != nil && !w.liveness.over }

// observes reports whether the lasting fault has begun, and the job is being observed.
func (v *liveness) observes() bool { return v != nil && v.since > 0 && !v.over }

// tick adds input, sends the pings, and checks the rule.
func (v *liveness) tick() {
	w := v.w
	w.after(time.Second, "a second passes", v.tick)
	if v.observes() && w.now >= v.until {
		v.over = true
		v.checkCovered()
	}
	if !v.over {
		w.records++
	}
	for _, k := range w.hosts {
		k.pingWorker()
	}
	for s := range w.subtasks {
		s.pingPeers()
		for to := range s.outputs {
			s.flush(to)
		}
		if v.over || !s.idle() {
			s.wake()
		}
	}
	v.check()
}

// begin injects the lasting fault. Two thirds of them wait until the job has recovered from the earlier
// faults, as do those whose checks depend on that.
func (v *liveness) begin(f Fault) {
	w := v.w
	v.alone = slices.Min(v.published) > v.quiet
	unreachable := func(k *taskManager) bool { return !k.reachable() }
	waits := !v.alone && (f.N < 16 || !f.local() || f.Kind == SickFunction)
	atRisk := w.store.unmounted() || !w.leader.gone() && w.leader.coordinator.Unrestorable() // I53 has priority
	if waits || atRisk || w.now <= w.healed || slices.ContainsFunc(w.hosts, unreachable) {
		w.after(w.between(0, 10_000), f.Kind.String(), func() { v.begin(f) })
		return
	}
	w.Faults[f.Kind]++
	v.fault, v.since, v.until = f, w.now, w.now+observation
	used := slices.DeleteFunc(slices.Clone(w.hosts), func(k *taskManager) bool { return k.worker == nil })
	if len(used) == 0 {
		used = w.hosts
	}
	k := used[f.On%len(used)]
	k.sick = true
	if f.Kind == SilentLink {
		used[(f.On+1)%len(used)].sick = true
	}
	w.trace("the lasting fault begins on " + k.name)
	v.inject(f, k)
}

func (v *liveness) inject(f Fault, k *taskManager) {
	w := v.w
	switch f.Kind {
	case DeadHost:
		k.crash()
	case FrozenHost:
		k.pause(forever)
	case CutOffHost:
		k.isolate(forever, f.N%3 != 0, f.N%3 != 1)
	case FrozenLeader:
		w.inject(Fault{Kind: PauseLeader, For: forever})
	case FrozenWorker, FrozenWorkers:
		if k.worker != nil {
			k.worker.paused = forever
		}
	case StartsFail, StartsHang:
		k.kill()
	case SickMount, SickLeaderMount, SickHostMount, SlowStore, StoreOutage:
		v.injectIntoMounts(f, k)
	case LongRestore:
		w.inject(Fault{Kind: Skip})
	case LongCall:
		if p := k.worker; p != nil && len(p.subtasks) > 0 {
			p.subtasks[f.N%len(p.subtasks)].busy = v.until
		}
	case SlowConsumer:
		v.operateSlowJob()
	case SickJob:
		for _, k := range w.hosts {
			k.sick = true
		}
	}
}

// injectIntoMounts injects a fault of the checkpoint store. Some coincide with a deployment, a drain or
// a takeover.
func (v *liveness) injectIntoMounts(f Fault, k *taskManager) {
	w := v.w
	switch f.N / 2 % 6 {
	case 0:
		w.inject(Fault{Kind: Skip})
	case 1:
		k.drain(observation)
	case 2:
		w.inject(Fault{Kind: CrashLeader})
	}
	until := v.until
	if f.local() {
		until = forever
	}
	m := []mount{{hangs: until}, {fails: until, missing: w.chance(0.5)}}[f.N%2]
	if f.Kind == SlowStore {
		m = mount{slow: until}
	}
	if f.Kind != SickLeaderMount {
		k.mount = m
	}
	if f.Kind != SickMount {
		*w.leader.mount() = m
	}
	if f.Kind == StoreOutage || f.Kind == SlowStore && f.N%2 == 0 {
		w.jobManagers = [2]mount{m, m}
		for _, k := range w.hosts {
			k.mount = m
		}
	}
}

// has reports whether a lasting fault of this kind affects the host.
func (k *taskManager) has(kind FaultKind) bool {
	v := k.w.liveness
	return k.sick && v.fault.Kind == kind && (v.fault.local() || k.w.now < v.until)
}

// infect lets a new worker freeze if all workers of its host do.
func (k *taskManager) infect(p *worker) {
	if k.has(FrozenWorkers) {
		k.w.after(k.w.between(0, 3000), "a worker freezes on "+k.name, func() { p.paused = forever })
	}
}

// failsHere fails the attempt at a sound record, if a function of the first region fails on its host.
func (s *subtask) failsHere(r row) bool {
	k := s.host
	if !k.has(SickFunction) && !k.has(SickJob) {
		return false
	}
	n := s.w.liveness.fault.N
	vertex := []job.VertexID{sourceVertex, countVertex}[n/2%2]
	switch {
	case s.execution.Subtask.Vertex != vertex:
	case k.has(SickFunction):
		s.failAt(poisonRecord{r.source, r.seq, metapb.FailedRecord_KIND_PANIC})
	case n%2 == 0:
		s.failAt(poisonRecord{r.source, r.seq, metapb.FailedRecord_KIND_ERROR}) // which is never skipped
	default:
		k.kill()
	}
	return s.gone
}

// check checks I29, and that the job blames neither a sound record nor the hosts for its own faults.
func (v *liveness) check() {
	w, l := v.w, v.w.leader
	from := v.since
	if from == 0 {
		from = v.quiet
	}
	switch pause := w.now - max(from, slices.Min(v.published)); {
	case v.over && w.now > v.until+3*longestPause:
		w.fail("I29", "%v: the job does not finish; the coordinator is %s", v.fault.Kind, l.state())
	case !v.over && v.fault.local() && pause > longestPause:
		w.fail("I29", "%v: a region has published nothing for %v; the coordinator is %s", v.fault.Kind, pause, l.state())
	}
	if v.fault.Kind == SickFunction && !l.gone() && l.core.Diagnosis.State().Named != nil {
		w.fail("I60", "a record is called poison, although it fails on one host only")
	}
}

// countFailure checks that the lasting fault does not count more often than it must (I59).
func (v *liveness) countFailure(f execgraph.RegionFailed) {
	if f.Failure.Excused || f.Failure.Repeated { // the restart strategy does not count it
		return
	}
	absent := func(k *taskManager) bool { return !k.sick && v.w.leader.sessions[k.name] == nil }
	if v.fault.Kind == SickHostMount && slices.ContainsFunc(v.w.hosts, absent) {
		return // the healthy slots have not reached the new leader yet
	}
	if v.failures == 0 {
		v.completed = v.w.Completed
	}
	allowed := 1
	switch v.fault.Kind {
	case FrozenLeader, SickLeaderMount, SlowStore, LongRestore, LongCall, SlowConsumer:
		allowed = 0
	case FrozenWorkers:
		if v.w.Completed > v.completed {
			allowed = v.w.blocklist.Failures // they have not been in a row
		}
	case StoreOutage, SickJob:
		return
	}
	if v.failures++; v.alone && v.failures > allowed {
		v.w.fail("I59", "%v: failure %d, of %d that it explains: %s", v.fault.Kind, v.failures, allowed, f.Failure.Cause)
	}
}

// checkPlacement checks that hosts are not blocked for faults that are not theirs (I60).
func (v *liveness) checkPlacement(f taskmanagers.PlacementEffect) {
	if !v.observes() || v.fault.local() {
		return
	}
	switch f := f.(type) {
	case taskmanagers.Blocked:
		v.w.fail("I60", "%v: %s is blocked for all jobs", v.fault.Kind, f.Name)
	case taskmanagers.BlockJob:
		if v.fault.Kind != SickJob && len(f.Blocks) > 0 && f.Blocks[0].SinceMs >= v.since.Milliseconds() {
			v.w.fail("I60", "%v: the job moves, because %s", v.fault.Kind, f.Blocks[0].Reason)
		}
	}
}
