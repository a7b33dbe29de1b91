package taskmanagers

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// PlacementConfig determines when a host is blocked.
type PlacementConfig struct {
	Failures int           // number of failures within Window that block a host; 0 disables blocking
	Window   time.Duration // how far back failures count
	Block    time.Duration // how long a block lasts
}

// incidentWindow is the time within which failures on a host count as one.
const incidentWindow = 10 * time.Second

// forgetAfter is how long a TaskManager stays marked as drained after it has left the cluster. The
// mark matters only if the same process reconnects, because a restarted process has a new id.
const forgetAfter = time.Hour

// PlacementEvent is an input to Placement.Step. The types below implement it.
type PlacementEvent interface{ placementEvent() }

// Registered reports that a TaskManager has joined the cluster.
type Registered struct{ TaskManager, Host string }

// Leaving reports that a TaskManager is shutting down on request and accepts no more tasks. Undo
// reports that it is not, which matters if a new process has registered with the same id.
type Leaving struct {
	TaskManager string
	Undo        bool
	Deadline    time.Time // as in Drain. Only the first one counts, because each heartbeat repeats it
}

// Health reports that a TaskManager can't run tasks. An empty Problem means that it has recovered.
type Health struct{ TaskManager, Problem string }

// Gone reports that a TaskManager has exited or is lost. Unless it was Leaving, this counts as a
// failure of its host.
type Gone struct{ TaskManager string }

// Failed reports that a job's worker exited unexpectedly.
type Failed struct {
	TaskManager string
	Job         job.ID
}

// Drain excludes a TaskManager from getting tasks. Undo lifts the exclusion.
type Drain struct {
	TaskManager, Reason string
	Undo                bool
	// Deadline lets jobs preload their state first, if they can still leave by then. Zero makes
	// them move immediately. The deadline of an earlier Drain stays if it comes first and has not
	// passed, because its client may still be waiting.
	Deadline time.Time
}

// Unblock lets a host get tasks again and resets its failure count.
type Unblock struct{ Host string }

// PlacementTick is sent at the time requested by PlacementTimer.
type PlacementTick struct{}

func (Registered) placementEvent()    {}
func (Leaving) placementEvent()       {}
func (Health) placementEvent()        {}
func (Gone) placementEvent()          {}
func (Failed) placementEvent()        {}
func (Drain) placementEvent()         {}
func (Unblock) placementEvent()       {}
func (PlacementTick) placementEvent() {}

// PlacementEffect is an effect of Placement. The types below implement it.
type PlacementEffect interface{ placementEffect() }

// Place changes a TaskManager's Standing, which says whether it may get new tasks.
type Place struct {
	TaskManager string
	Standing    Standing
	// LeaveBy is the deadline of a TaskManager that jobs leave only after they have preloaded their
	// state, or zero.
	LeaveBy time.Time
}

// PersistExclusions writes the drained TaskManagers and blocked hosts to the HA store.
type PersistExclusions struct{ Exclusions *metapb.Exclusions }

// Blocked reports that a host was blocked, so that users can be informed.
type Blocked struct{ *metapb.Exclusion }

// PlacementTimer asks for a PlacementTick at the time At and replaces the previous timer. A zero At
// cancels the timer.
type PlacementTimer struct{ At time.Time }

func (Place) placementEffect()             {}
func (PersistExclusions) placementEffect() {}
func (Blocked) placementEffect()           {}
func (PlacementTimer) placementEffect()    {}

type taskManager struct {
	host     string
	leaving  bool
	deadline time.Time // Leaving.Deadline
	problem  string    // the latest Health.Problem
	standing Standing
	leaveBy  time.Time // the latest Place.LeaveBy
}

type failure struct {
	at  time.Time
	job job.ID // the job that lost a worker; "" if a TaskManager was lost
}

// Placement tracks the TaskManagers of a cluster and its exclusions: drained TaskManagers and
// blocked hosts.
type Placement struct {
	cfg        PlacementConfig
	registered map[string]*taskManager
	drained    map[string]*metapb.Exclusion // by TaskManager
	gone       map[string]time.Time         // when each drained TaskManager left the cluster
	blocked    map[string]*metapb.Exclusion // by host
	failures   map[string][]failure         // by host, within the window
	jobs       map[job.ID]*jobFailures
	timer      time.Time
}

// NewPlacement returns a Placement that starts with the persisted exclusions.
func NewPlacement(cfg PlacementConfig, now time.Time, on *metapb.Exclusions) *Placement {
	c := &Placement{
		cfg: cfg, registered: map[string]*taskManager{}, drained: map[string]*metapb.Exclusion{},
		gone: map[string]time.Time{}, blocked: map[string]*metapb.Exclusion{}, failures: map[string][]failure{},
		jobs: map[job.ID]*jobFailures{},
	}
	for _, b := range on.GetJobBlocks() {
		j := c.job(job.ID(b.JobId))
		j.blocks = append(j.blocks, b)
	}
	for _, x := range on.GetDrained() {
		c.drained[x.Name], c.gone[x.Name] = x, now
	}
	for _, x := range on.GetBlocked() {
		c.blocked[x.Name] = x
	}
	return c
}

// Exclusions returns the current exclusions, sorted by name.
func (c *Placement) Exclusions() *metapb.Exclusions {
	list := func(m map[string]*metapb.Exclusion) (all []*metapb.Exclusion) {
		for _, name := range slices.Sorted(maps.Keys(m)) {
			all = append(all, m[name])
		}
		return all
	}
	all := &metapb.Exclusions{Drained: list(c.drained), Blocked: list(c.blocked)}
	for _, id := range slices.Sorted(maps.Keys(c.jobs)) {
		all.JobBlocks = append(all.JobBlocks, c.jobs[id].blocks...)
	}
	return all
}

// Standing returns the standing of a TaskManager, or Open if it is not registered.
func (c *Placement) Standing(taskManager string) Standing {
	if tm := c.registered[taskManager]; tm != nil {
		return tm.standing
	}
	return Open
}

// AnyOpen reports whether a registered TaskManager is Open.
func (c *Placement) AnyOpen() bool {
	for _, tm := range c.registered {
		if tm.standing == Open {
			return true
		}
	}
	return false
}

// Step applies an event that happened at now and appends the resulting effects to effects.
func (c *Placement) Step(now time.Time, e PlacementEvent, effects []PlacementEffect) []PlacementEffect {
	before := c.Exclusions()
	switch e := e.(type) {
	case Registered:
		c.registered[e.TaskManager] = &taskManager{host: e.Host}
		delete(c.gone, e.TaskManager)
	case Leaving:
		if tm := c.registered[e.TaskManager]; tm != nil && tm.leaving == e.Undo {
			tm.leaving, tm.deadline = !e.Undo, e.Deadline
		}
	case Health:
		if tm := c.registered[e.TaskManager]; tm != nil {
			tm.problem = e.Problem
		}
	case Gone:
		effects = c.recordFailure(now, e.TaskManager, "", effects)
		delete(c.registered, e.TaskManager)
		if c.drained[e.TaskManager] != nil {
			c.gone[e.TaskManager] = now
		}
	case Failed:
		effects = c.recordFailure(now, e.TaskManager, e.Job, effects)
	case Drain:
		c.drain(now, e)
	case Unblock:
		delete(c.blocked, e.Host)
		delete(c.failures, e.Host)
		c.deleteJobBlocks(func(b *metapb.JobBlock) bool { return Concerns(b, e.Host) })
	case JobFailed:
		c.jobFailed(now, e)
	case JobRecovered:
		c.jobRecovered(e)
	case JobUpgraded:
		c.jobUpgraded(e)
	case JobEnded:
		j := c.job(e.Job)
		j.recent, j.blocks = nil, nil
	case PlacementTick:
	default:
		panic(fmt.Sprintf("weir: BUG: placement event %T", e))
	}
	next := c.expire(now)
	// Sort only the TaskManagers whose standing changed. There are usually none, even while
	// thousands register.
	var moved []string
	for id, tm := range c.registered {
		if tm.standing != c.standing(id) || !tm.leaveBy.Equal(c.leaveBy(id)) {
			moved = append(moved, id)
		}
	}
	slices.Sort(moved)
	for _, id := range moved {
		tm := c.registered[id]
		tm.standing, tm.leaveBy = c.standing(id), c.leaveBy(id)
		effects = append(effects, Place{id, tm.standing, tm.leaveBy})
	}
	effects = c.appendJobBlocks(effects)
	if after := c.Exclusions(); !proto.Equal(before, after) {
		effects = append(effects, PersistExclusions{after})
	}
	if !next.Equal(c.timer) {
		c.timer = next
		effects = append(effects, PlacementTimer{next})
	}
	return effects
}

func (c *Placement) drain(now time.Time, e Drain) {
	delete(c.gone, e.TaskManager)
	if e.Undo {
		delete(c.drained, e.TaskManager)
		return
	}
	x := &metapb.Exclusion{Name: e.TaskManager, Reason: e.Reason, SinceMs: now.UnixMilli()}
	if !e.Deadline.IsZero() {
		x.FetchDeadlineMs = e.Deadline.UnixMilli()
	}
	if old := c.drained[e.TaskManager]; old != nil {
		x.Reason, x.SinceMs = old.Reason, old.SinceMs
		if old.FetchDeadlineMs > now.UnixMilli() {
			x.FetchDeadlineMs = min(x.FetchDeadlineMs, old.FetchDeadlineMs)
		}
	}
	c.drained[e.TaskManager] = x
}

// leaveBy returns the earliest deadline of the drains of a TaskManager. It returns zero if there is no
// drain, if one has asked for no preload, or if the TaskManager is sick.
func (c *Placement) leaveBy(id string) time.Time {
	tm, x := c.registered[id], c.drained[id]
	var deadlines []time.Time
	if tm.leaving {
		deadlines = append(deadlines, tm.deadline)
	}
	if x != nil {
		deadlines = append(deadlines, time.UnixMilli(x.FetchDeadlineMs))
	}
	if len(deadlines) == 0 || x != nil && x.FetchDeadlineMs == 0 || tm.problem != "" || c.blocked[tm.host] != nil {
		return time.Time{}
	}
	return slices.MinFunc(deadlines, time.Time.Compare)
}

func (c *Placement) standing(id string) Standing {
	switch {
	case c.drained[id] != nil || c.registered[id].leaving:
		return Closed
	case c.blocked[c.registered[id].host] != nil, c.registered[id].problem != "":
		return Avoided
	}
	return Open
}

// expire removes expired exclusions and returns the time at which the next one expires.
func (c *Placement) expire(now time.Time) (next time.Time) {
	over := func(at time.Time) bool {
		if at.After(now) && (next.IsZero() || at.Before(next)) {
			next = at
		}
		return !at.After(now)
	}
	for host, x := range c.blocked {
		if over(time.UnixMilli(x.UntilMs)) {
			delete(c.blocked, host)
			delete(c.failures, host)
		}
	}
	c.deleteJobBlocks(func(b *metapb.JobBlock) bool { return over(time.UnixMilli(b.UntilMs)) })
	for id, since := range c.gone {
		if over(since.Add(forgetAfter)) {
			delete(c.gone, id)
			delete(c.drained, id)
		}
	}
	return next
}

// recordFailure counts a failure against the host of a TaskManager, and blocks the host if it has
// reached the limit.
func (c *Placement) recordFailure(
	now time.Time, taskManager string, id job.ID, effects []PlacementEffect,
) []PlacementEffect {
	tm := c.registered[taskManager]
	if c.cfg.Failures <= 0 || tm == nil || tm.leaving {
		return effects
	}
	for host, all := range c.failures {
		all = slices.DeleteFunc(all, func(f failure) bool { return now.Sub(f.at) > c.cfg.Window })
		if c.failures[host] = all; len(all) == 0 {
			delete(c.failures, host)
		}
	}
	c.failures[tm.host] = append(c.failures[tm.host], failure{now, id})
	c.unblockIfJobAtFault(id)
	n := c.countIncidents(tm.host)
	if n < c.cfg.Failures || c.blocked[tm.host] != nil || !c.mayBlock(tm.host) {
		return effects
	}
	x := &metapb.Exclusion{
		Name: tm.host, SinceMs: now.UnixMilli(), UntilMs: now.Add(c.cfg.Block).UnixMilli(),
		Reason: fmt.Sprintf("processes on it were lost %d times within %v", n, c.cfg.Window),
	}
	c.blocked[tm.host] = x
	return append(effects, Blocked{x})
}

// unblockIfJobAtFault unblocks hosts that were blocked because the given job lost workers there, if
// the job has lost workers on other hosts too. That shows that the job is at fault, not the host.
func (c *Placement) unblockIfJobAtFault(id job.ID) {
	for host := range c.blocked {
		if c.failedElsewhere(id, host) && c.lostWorkerOf(host, id) && c.countIncidents(host) < c.cfg.Failures {
			delete(c.blocked, host)
		}
	}
}

func (c *Placement) lostWorkerOf(host string, id job.ID) bool {
	return slices.ContainsFunc(c.failures[host], func(f failure) bool { return f.job == id })
}

// countIncidents returns the number of failures that count against a host. It skips failures that
// are a job's fault, and counts failures within incidentWindow as one.
func (c *Placement) countIncidents(host string) (n int) {
	var last time.Time
	for _, f := range c.failures[host] {
		if c.failedElsewhere(f.job, host) || !last.IsZero() && f.at.Sub(last) < incidentWindow {
			continue
		}
		n++
		last = f.at
	}
	return n
}

// failedElsewhere reports whether the job lost workers on a host other than the given one.
func (c *Placement) failedElsewhere(id job.ID, except string) bool {
	for host := range c.failures {
		if id != "" && host != except && c.lostWorkerOf(host, id) {
			return true
		}
	}
	return false
}

// mayBlock reports whether the given host may be blocked. It may if at least as many hosts would
// stay open as would then be blocked.
func (c *Placement) mayBlock(blocked string) bool {
	open := map[string]bool{}
	for id, tm := range c.registered {
		if tm.host != blocked && c.standing(id) == Open {
			open[tm.host] = true
		}
	}
	return len(open) > len(c.blocked)
}
