package storecheck

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Leader stands for the leading JobManager where the id of a TaskManager is expected.
const Leader = ""

// Event is an input to Step.
type Event interface{ storecheckEvent() }

// Waiting reports since when the job has waited for a checkpoint, a deployment or a takeover. Since
// is zero if it waits for none.
type Waiting struct{ Since time.Time }

// Failed reports that a checkpoint or a subtask has failed, possibly because of the store.
type Failed struct{}

// Reset reports that a checkpoint has completed, or that the job has ended.
type Reset struct{}

// Probed is the response to Probe. Problem is "" if the probe has succeeded. Unknown is set if no
// probe could be made.
type Probed struct {
	TaskManager string
	Problem     string
	Unknown     bool
}

// Tick is sent at the time requested by SetTimer; additional Ticks are harmless.
type Tick struct{}

func (Waiting) storecheckEvent() {}
func (Failed) storecheckEvent()  {}
func (Reset) storecheckEvent()   {}
func (Probed) storecheckEvent()  {}
func (Tick) storecheckEvent()    {}

// Effect is an action that the caller must execute.
type Effect interface{ storecheckEffect() }

// Probe asks a TaskManager, or the Leader, to write to the store. The response is Probed, unless the
// write hangs.
type Probe struct{ TaskManager string }

// Lost reports that the job must leave a TaskManager, or stay away from it.
type Lost struct{ TaskManager, Reason string }

// StepDown asks the leader to leave the leadership to another JobManager.
type StepDown struct{ Reason string }

// SetTimer asks for a Tick at the time At and replaces the previous timer. A zero At cancels the
// timer.
type SetTimer struct{ At time.Time }

func (Probe) storecheckEffect()    {}
func (Lost) storecheckEffect()     {}
func (StepDown) storecheckEffect() {}
func (SetTimer) storecheckEffect() {}

// Config holds the settings of a Core.
type Config struct {
	// Timeout is how long a process may be at fault. It doubles each time that it expires for the same
	// process, until a checkpoint completes.
	Timeout time.Duration
	// Roles returns the TaskManagers that may be probed.
	Roles func() map[string]Role
	// MayStepDown reports whether another JobManager could lead.
	MayStepDown func() bool
}

// Role tells what a process is to the job.
type Role uint8

// Awaited processes are probed first, because a probe may be a paid request. The others are probed
// only after a failure, or as witnesses.
const (
	Spare   Role = iota + 1 // the job could move there
	Member                  // the job has slots there
	Awaited                 // the job waits for a subtask there, or it is the leader
)

// lateAfter is the age at which a wait starts the probes, and at which a probe counts as hanging.
func (c Config) lateAfter() time.Duration { return c.Timeout / 6 }

// interval is the time between the probes of a process while some probe fails or is slow.
func (c Config) interval() time.Duration { return c.Timeout / 15 }

// idleInterval is that time while all probes succeed.
func (c Config) idleInterval() time.Duration { return c.Timeout / 3 }

// span is the time for which a series of probes has had the same outcome. The zero span is empty.
type span struct{ from, to time.Time }

func (s span) empty() bool { return s.from.IsZero() }

// overlap returns for how long both spans have lasted since the time start.
func overlap(a, b span, start time.Time) time.Duration {
	if a.empty() || b.empty() {
		return 0
	}
	from := slices.MaxFunc([]time.Time{a.from, b.from, start}, time.Time.Compare)
	return min(a.to.Sub(from), b.to.Sub(from))
}

// process holds the outcomes of the probes of one process. At most one of its spans is not empty.
type process struct {
	role           Role
	sentAt         time.Time // of the last probe
	pending        bool
	working, fails span
	problem        string    // of the last probe; "" if it hangs
	expiredAt      time.Time // when the timeout has expired last
	expiries       int
}

// fail notes that the last probe has failed, or hangs, at the time at.
func (p *process) fail(at time.Time, problem string) {
	if p.fails.empty() {
		p.fails.from = p.sentAt
	}
	p.fails.to = at
	p.working = span{}
	p.problem = problem
}

// Core is the check of one job under one leader. It belongs to the JobMaster's goroutine.
type Core struct {
	cfg          Config
	waitingSince time.Time
	processes    map[string]*process
	timer        time.Time

	now     time.Time // of the current Step
	effects []Effect
}

// New returns a Core that has made no probes.
func New(cfg Config) *Core { return &Core{cfg: cfg, processes: map[string]*process{}} }

// Step applies an event that happened at now, and returns the effects.
func (c *Core) Step(now time.Time, event Event) []Effect {
	c.now, c.effects = now, nil
	switch e := event.(type) {
	case Waiting:
		if c.waitingSince = e.Since; !e.Since.IsZero() {
			c.wakeAt(e.Since.Add(c.cfg.lateAfter()))
		}
	case Failed:
		c.updateRoles()
		c.probe(Member, c.cfg.interval())
	case Reset:
		clear(c.processes)
	case Probed:
		c.probed(e)
	case Tick:
		c.tick()
	default:
		panic(fmt.Sprintf("weir: BUG: storecheck event %T", e))
	}
	return c.effects
}

func (c *Core) emit(f Effect) { c.effects = append(c.effects, f) }

// wakeAt makes sure that a Tick comes no later than at.
func (c *Core) wakeAt(at time.Time) {
	if c.timer.IsZero() || at.Before(c.timer) {
		c.timer = at
		c.emit(SetTimer{at})
	}
}

func (c *Core) names() []string { return slices.Sorted(maps.Keys(c.processes)) }

func (c *Core) updateRoles() {
	roles := map[string]Role{Leader: Awaited}
	maps.Copy(roles, c.cfg.Roles())
	maps.DeleteFunc(c.processes, func(name string, _ *process) bool { return roles[name] == 0 })
	for name, role := range roles {
		if c.processes[name] == nil {
			c.processes[name] = &process{}
		}
		c.processes[name].role = role
	}
}

// probe probes the processes that have at least the given role, and had no probe within the interval.
func (c *Core) probe(role Role, interval time.Duration) {
	for _, name := range c.names() {
		p := c.processes[name]
		if p.role < role || p.pending || c.now.Sub(p.sentAt) < interval {
			continue
		}
		// Nothing is known about a long gap between two probes, as after a pause of the leader.
		if c.now.Sub(p.working.to) > c.cfg.Timeout/2 {
			p.working = span{}
		}
		if c.now.Sub(p.fails.to) > c.cfg.Timeout/2 {
			p.fails = span{}
		}
		p.sentAt, p.pending = c.now, true
		c.emit(Probe{name})
	}
	c.wakeAt(c.now.Add(c.cfg.interval()))
}

func (c *Core) probed(e Probed) {
	p := c.processes[e.TaskManager]
	if p == nil || !p.pending {
		return
	}
	p.pending = false
	switch {
	case e.Unknown:
		p.working, p.fails = span{}, span{}
	case e.Problem != "":
		first := p.fails.empty()
		p.fail(c.now, e.Problem)
		if first && p.role >= Member { // the job may fail again before the next Tick
			c.probe(Spare, c.cfg.interval())
		}
	default:
		if p.working.empty() {
			p.working.from = c.now
		}
		p.working.to = c.now
		p.fails = span{}
	}
}

func (c *Core) tick() {
	c.timer = time.Time{}
	late := !c.waitingSince.IsZero() && c.now.Sub(c.waitingSince) >= c.cfg.lateAfter()
	if late || len(c.processes) > 0 {
		c.updateRoles()
	}
	troubled, pending := false, false
	for _, p := range c.processes {
		age := c.now.Sub(p.sentAt)
		if p.pending && age >= c.cfg.lateAfter() {
			p.fail(c.now, "")
		}
		if p.role >= Member {
			pending = pending || p.pending
			troubled = troubled || !p.fails.empty() || p.pending && age >= c.cfg.interval()
		}
	}
	switch {
	case troubled:
		c.expire()
		c.probe(Spare, c.cfg.interval())
	case late:
		c.probe(Awaited, c.cfg.idleInterval())
	case pending:
		c.wakeAt(c.now.Add(c.cfg.interval()))
	}
	if !late && !c.waitingSince.IsZero() {
		c.wakeAt(c.waitingSince.Add(c.cfg.lateAfter()))
	}
}

// expire acts on the processes that have been at fault for their timeout.
func (c *Core) expire() {
	var lost []Effect
	for _, name := range c.names() {
		if p := c.processes[name]; name != Leader && p.role >= Member && c.expired(p) {
			lost = append(lost, Lost{name, c.charge(p, "TaskManager "+name)})
		}
	}
	if len(lost) == 0 {
		// The leader goes last, so that its successor need not find the same TaskManagers again.
		if p := c.processes[Leader]; c.expired(p) && !c.memberExpiresSoon() && c.cfg.MayStepDown() {
			c.emit(StepDown{c.charge(p, "the leader")})
		}
		return
	}
	for _, name := range c.names() {
		if c.processes[name].role == Spare && c.AtFault(name) {
			c.emit(Lost{name, "TaskManager " + name + " can't use the checkpoint store"})
		}
	}
	c.effects = append(c.effects, lost...)
}

// memberExpiresSoon reports whether the timeout of one of the job's TaskManagers is about to expire.
func (c *Core) memberExpiresSoon() bool {
	for name, p := range c.processes {
		if name != Leader && p.role >= Member && c.faultTime(p, p.expiredAt) >= c.timeout(p)-c.cfg.interval() {
			return true
		}
	}
	return false
}

// maxDoublings keeps a timeout from overflowing.
const maxDoublings = 10

func (c *Core) timeout(p *process) time.Duration {
	return c.cfg.Timeout << min(p.expiries, maxDoublings)
}

func (c *Core) expired(p *process) bool { return c.faultTime(p, p.expiredAt) >= c.timeout(p) }

// faultTime returns for how long since start the probes of p have failed beside those of a witness.
func (c *Core) faultTime(p *process, start time.Time) (longest time.Duration) {
	if p.fails.empty() {
		return 0
	}
	for _, witness := range c.processes {
		longest = max(longest, overlap(p.fails, witness.working, start))
	}
	return longest
}

// charge starts the next timeout of p, and describes the one that has expired.
func (c *Core) charge(p *process, who string) string {
	text := fmt.Sprintf("%s could not use the checkpoint store for %v (jobmanager.stall-timeout), while others could",
		who, c.timeout(p))
	p.expiredAt = c.now
	p.expiries++
	if p.problem == "" {
		return text + ": the store does not respond"
	}
	return text + ": " + p.problem
}

// AtFault reports whether the store fails for a process while it works for another.
func (c *Core) AtFault(taskManager string) bool {
	p := c.processes[taskManager]
	return p != nil && c.faultTime(p, time.Time{}) > 0
}

// Fails reports whether the last probe of a process has failed, or hangs.
func (c *Core) Fails(taskManager string) bool {
	p := c.processes[taskManager]
	return p != nil && !p.fails.empty()
}

// Works reports whether the last probe of some process is recent, and has succeeded.
func (c *Core) Works(now time.Time) bool {
	for _, p := range c.processes {
		if now.Sub(p.working.to) <= c.cfg.Timeout/2 {
			return true
		}
	}
	return false
}

// Problem tells since when a process can't use the store. Error is "" if its probe hangs.
type Problem struct {
	TaskManager string
	Since       time.Time
	Error       string
}

// Problems returns the problems of the leader and of the job's TaskManagers that have lasted for
// some seconds.
func (c *Core) Problems(now time.Time) (all []Problem) {
	for _, name := range c.names() {
		p := c.processes[name]
		if p.role >= Member && !p.fails.empty() && now.Sub(p.fails.from) >= c.cfg.lateAfter() {
			all = append(all, Problem{name, p.fails.from, p.problem})
		}
	}
	return all
}
