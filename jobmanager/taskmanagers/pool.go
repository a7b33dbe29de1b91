package taskmanagers

import (
	"cmp"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// Pool tracks the slots of a cluster and the jobs that hold them.
type Pool struct {
	managers     []*manager     // sorted by name
	requests     []*request     // in arrival order
	reservations []*reservation // in the order in which their upgrades began
	blocks       map[job.ID][]*metapb.JobBlock
}

// manager is a TaskManager in the pool.
type manager struct {
	name  string
	host  string
	node  string // see SetNode
	slots int
	// free is the number of unassigned slots, even if the standing rules out using them. It can be
	// negative (see Reserve).
	free     int
	standing Standing
	leaveBy  time.Time // Place.LeaveBy
	minor    weirpb.Minor
}

// Standing says whether a TaskManager may get new tasks.
type Standing uint8

// Jobs move away from a TaskManager that is not Open as soon as others have room.
const (
	Open    Standing = iota // gets tasks
	Avoided                 // gets tasks only as a last resort: unhealthy, or its host is blocked
	Closed                  // gets no tasks: drained or shutting down
)

// request is a job's current slot request, with the slots assigned to it.
type request struct {
	job      job.ID
	minor    weirpb.Minor // Weir version of the job's program
	number   uint64
	slots    []string // TaskManager of each slot; "" if the slot is missing
	wanted   int      // number of slots that the job could use
	size     int      // number of slots that the job needed when it last had its slots
	previous []string // slots of the previous request, preferred for missing slots
	runs     []string // TaskManager of each reserved slot in which subtasks already run
	granted  bool     // the job has been sent a Grant for the current slots
	room     int      // the last Grant.Room sent
	// excluded has the TaskManagers that the job's blocks rule out.
	excluded  map[string]bool
	copies    copies
	inherited oldCopies // until the job has its slots
}

// Grant is the response to a slot request.
type Grant struct {
	Job          job.ID
	Number       uint64   // number of the request; the job ignores grants for superseded ones
	TaskManagers []string // TaskManager of each slot; "" if not granted yet
	Free         int      // total number of slots that the job could have
	Leave        []string // TaskManagers that the job should move away from
	Room         int      // free slots to which the job could move
	// LeaveBy has the deadlines of those in Leave that let the job preload its state first.
	LeaveBy map[string]time.Time
	// Copies has the TaskManager of each standby copy, or "". NoSlot marks those for which no slot is free there.
	Copies []string
	NoSlot []bool
}

// Add adds a TaskManager and its slots to the pool.
func (p *Pool) Add(name string, slots int) {
	if p.find(name) != nil {
		return
	}
	p.managers = append(p.managers, &manager{name: name, slots: slots, free: slots})
	slices.SortFunc(p.managers, func(a, b *manager) int { return cmp.Compare(a.name, b.name) })
	p.resetGrants()
}

// SetMinor sets the Weir version of a TaskManager in the pool. Its slots serve only jobs whose
// version it supports.
func (p *Pool) SetMinor(name string, minor weirpb.Minor) { p.find(name).minor = minor }

// SetJobMinor sets the Weir version of a job's program. The job must have called Request.
func (p *Pool) SetJobMinor(id job.ID, minor weirpb.Minor) { p.request(id).minor = minor }

// Remove removes a TaskManager from the pool. Slots that jobs had on it become missing.
func (p *Pool) Remove(name string) {
	p.managers = slices.DeleteFunc(p.managers, func(m *manager) bool { return m.name == name })
	for _, r := range p.requests {
		r.lose(name)
	}
	for _, k := range p.reservations {
		k.idle.lose(name)
	}
	p.resetGrants()
}

// lose marks the slots on a TaskManager as missing.
func (r *request) lose(name string) {
	for i, tm := range r.slots {
		if tm == name {
			r.slots[i] = ""
		}
	}
}

// Place changes the standing of a TaskManager. Jobs keep the slots that they have there.
func (p *Pool) Place(f Place) {
	if m := p.find(f.TaskManager); m != nil && (m.standing != f.Standing || !m.leaveBy.Equal(f.LeaveBy)) {
		m.standing, m.leaveBy = f.Standing, f.LeaveBy
		for _, r := range p.requests {
			r.granted = r.granted && !slices.Contains(r.slots, m.name)
		}
		p.resetGrants()
	}
}

// On returns the number of slots that each job holds on the named TaskManager.
func (p *Pool) On(name string) map[job.ID]int {
	on := map[job.ID]int{}
	for _, r := range p.requests {
		for _, tm := range r.slots {
			if tm == name {
				on[r.job]++
			}
		}
	}
	return on
}

// SlotCount returns how many slots a job has.
func (p *Pool) SlotCount(id job.ID) int {
	if r := p.request(id); r != nil {
		return len(r.slots) - r.missing()
	}
	return 0
}

// toLeave returns the TaskManagers that the job should move away from, and the number of slots to which
// it could move. The job leaves an excluded TaskManager first, and even for an Avoided one.
func (p *Pool) toLeave(r *request) (leave []string, room int) {
	var excluded []string
	for _, m := range p.managers {
		switch {
		case m.standing == Open && !r.excluded[m.name] || !slices.Contains(r.slots, m.name):
		case r.excluded[m.name]:
			excluded = append(excluded, m.name)
		default:
			leave = append(leave, m.name)
		}
	}
	if len(excluded) > 0 {
		return excluded, p.freeFor(r)
	}
	return leave, p.freeOn(Open, r)
}

// deadlinesOf returns Grant.LeaveBy. A job does not wait on a TaskManager that is blocked for it.
func (p *Pool) deadlinesOf(r *request, leave []string) (all map[string]time.Time) {
	for _, name := range leave {
		if m := p.find(name); !m.leaveBy.IsZero() && !r.excluded[name] {
			if all == nil {
				all = map[string]time.Time{}
			}
			all[name] = m.leaveBy
		}
	}
	return all
}

// resetGrants makes the next call of Grants respond again to every request that wants more slots.
// It is called when the number of available slots changes.
func (p *Pool) resetGrants() {
	for _, r := range p.requests {
		if r.missing() > 0 || r.wanted > len(r.slots) {
			r.granted = false
		}
	}
}

// Request asks for a total of n slots for a job, and replaces the job's previous request. The slice
// have lists the slots that the job already holds. Slots beyond the first n are released. Each
// Grant repeats the given request number, so that the job can ignore a late grant for an older
// request.
//
// wanted is the number of slots that the job could use. If it exceeds n, the job receives another
// grant whenever more slots may be available.
func (p *Pool) Request(id job.ID, number uint64, n int, have []string, wanted int) {
	r := p.request(id)
	if r == nil {
		r = &request{job: id}
		p.requests = append(p.requests, r)
	}
	if r.number > 0 { // the job keeps what it was granted, even on an overcommitted TaskManager
		r.runs = slices.Clone(r.slots)
	}
	r.number, r.wanted = number, wanted
	p.lend(p.reservationOf(id), func() { p.resize(r, n, have) })
}

// resize gives r a total of n slots, and assigns those of have to it.
func (p *Pool) resize(r *request, n int, have []string) {
	was := r.slots
	p.releaseSlots(r)
	r.previous, r.slots, r.granted = was, make([]string, n), false
	for i := range min(n, len(have)) {
		runs := slices.Index(r.runs, have[i])
		if m := p.find(have[i]); m != nil && (m.free > 0 || runs >= 0) {
			r.slots[i] = m.name
			m.free--
		}
		if runs >= 0 {
			r.runs = slices.Delete(r.runs, runs, runs+1)
		}
	}
	r.runs = nil
	r.measure()
}

// measure updates the size of a job that holds slots. It leaves out those that the job has only to
// move its subtasks, and those that it still awaits for a rescale.
func (r *request) measure() {
	if n := r.missing(); n == 0 || n < len(r.slots) && r.size == 0 {
		r.size = min(len(r.slots), r.wanted)
	}
}

// Reserve sets aside n slots of a TaskManager for a job whose worker already runs there. The
// reservation lasts until the job's first Request states which slots the job holds.
//
// The parameter busy says how many of the n slots have running subtasks. The job keeps those in any
// case. The remaining slots may have been given to another job without the worker's knowledge, so a
// TaskManager can have more slots assigned than it offers. In that case no released slot becomes
// free until the excess is gone.
func (p *Pool) Reserve(id job.ID, name string, n, busy int) {
	m := p.find(name)
	if m == nil {
		return
	}
	r := p.request(id)
	if r == nil {
		r = &request{job: id, granted: true}
		p.requests = append(p.requests, r)
	}
	n = min(n, m.slots) // do not trust the number in a registration
	r.slots = append(r.slots, slices.Repeat([]string{name}, n)...)
	r.runs = append(r.runs, slices.Repeat([]string{name}, busy)...)
	m.free -= n
}

// Release removes the request of a job that has ended. Its slots become free, unless its lineage
// keeps them.
func (p *Pool) Release(id job.ID) {
	k := p.reservationOf(id)
	if r := p.request(id); r != nil {
		p.lend(k, func() {
			p.releaseSlots(r)
			p.requests = slices.DeleteFunc(p.requests, func(q *request) bool { return q == r })
		})
		p.resetGrants()
	}
	if k != nil && k.Restart == id {
		p.StopKeeping(k.lineage)
	}
}

func (p *Pool) releaseSlots(r *request) {
	for _, tm := range r.slots {
		if m := p.find(tm); m != nil {
			m.free++
		}
	}
	r.slots = nil
}

// Grants assigns free slots to the pending requests and returns the grants that jobs have not
// received yet.
func (p *Pool) Grants() []Grant {
	out, served := p.grantKept(nil)
	for _, r := range p.requests { // other jobs of a lost host would take the slots that these have counted on
		if r.fitsAtCopies() && !slices.Contains(served, r) {
			out, served = p.grant(out, r), append(served, r)
		}
	}
	for _, r := range p.requests {
		if !slices.Contains(served, r) {
			out = p.grant(out, r)
		}
	}
	for _, r := range p.placeCopies() {
		out = slices.DeleteFunc(out, func(g Grant) bool { return g.Job == r.job })
		out = append(out, p.grantOf(r))
	}
	return out
}

// grant assigns the missing slots of r if enough are free. It appends a Grant to out if there is
// news for the job.
func (p *Pool) grant(out []Grant, r *request) []Grant {
	if r.number == 0 { // slots are reserved, but the job has not requested any yet
		return out
	}
	p.exclude(r)
	switch n := r.missing(); {
	case n == 0 || n > p.freeFor(r):
	case n <= p.freeOn(Open, r):
		p.fill(r, Open)
		r.granted = false
	default:
		p.fill(r, Open, Avoided)
		r.granted = false
	}
	r.measure()
	leave, room := p.toLeave(r)
	if r.granted && (len(leave) == 0 || r.room == room) {
		return out
	}
	return append(out, p.grantOf(r))
}

// grantOf returns the current Grant of r, which the caller must send.
func (p *Pool) grantOf(r *request) Grant {
	leave, room := p.toLeave(r)
	r.granted, r.room = true, room
	return Grant{
		Job: r.job, Number: r.number, TaskManagers: slices.Clone(r.slots),
		Free: len(r.slots) - r.missing() + p.freeFor(r), Leave: leave, Room: room, LeaveBy: p.deadlinesOf(r, leave),
		Copies: r.copies.at, NoSlot: r.copies.noSlot,
	}
}

// fill assigns the missing slots of r, trying TaskManagers with the given standings in order. A
// slot goes to its standby copy or to the TaskManager that it was on before, if there is room.
// Otherwise it goes to the TaskManager with the largest fraction of free slots.
func (p *Pool) fill(r *request, standings ...Standing) {
	for _, st := range standings {
		p.fillFromCopies(r, st)
		for i, tm := range r.slots {
			if tm == "" && i < len(r.previous) {
				r.take(i, p.find(r.previous[i]), st)
			}
		}
		for i, tm := range r.slots {
			if tm == "" {
				r.take(i, p.emptiest(st, r), st)
			}
		}
	}
}

// Spares returns up to n TaskManagers from which the pool would assign the next slots.
func (p *Pool) Spares(n int) (names []string) {
	free := slices.DeleteFunc(slices.Clone(p.managers), func(m *manager) bool {
		return m.free <= 0 || m.standing == Closed
	})
	slices.SortStableFunc(free, func(a, b *manager) int { return cmp.Compare(b.free*a.slots, a.free*b.slots) })
	for _, m := range free[:min(n, len(free))] {
		names = append(names, m.name)
	}
	return names
}

// offers reports whether m has the standing st and may run the job of r.
func (m *manager) offers(st Standing, r *request) bool {
	return m.standing == st && m.minor.Serves(r.minor) && !r.excluded[m.name]
}

// take assigns slot i of r to m, if m is eligible and has a free slot.
func (r *request) take(i int, m *manager, st Standing) {
	if m != nil && m.offers(st, r) && m.free > 0 {
		r.slots[i] = m.name
		m.free--
	}
}

// emptiest returns the eligible TaskManager with the largest fraction of free slots, or nil.
func (p *Pool) emptiest(st Standing, r *request) (best *manager) {
	for _, m := range p.managers {
		if m.offers(st, r) && (best == nil || m.free*best.slots > best.free*m.slots) {
			best = m
		}
	}
	return best
}

func (r *request) missing() int {
	n := 0
	for _, tm := range r.slots {
		if tm == "" {
			n++
		}
	}
	return n
}

func (p *Pool) request(id job.ID) *request {
	for _, r := range p.requests {
		if r.job == id {
			return r
		}
	}
	return nil
}

func (p *Pool) find(name string) *manager {
	for _, m := range p.managers {
		if m.name == name {
			return m
		}
	}
	return nil
}

// Free returns the number of free slots that can be assigned to jobs.
func (p *Pool) Free() int { return p.freeFor(&request{}) }

func (p *Pool) freeFor(r *request) int {
	return p.freeOn(Open, r) + p.freeOn(Avoided, r)
}

func (p *Pool) freeOn(st Standing, r *request) int {
	n := 0
	for _, m := range p.managers {
		if m.offers(st, r) {
			n += max(0, m.free)
		}
	}
	return n
}

// Total returns the number of slots in the cluster.
func (p *Pool) Total() int {
	n := 0
	for _, m := range p.managers {
		n += m.slots
	}
	return n
}

// MaxSlots returns the number of slots of the largest TaskManager, or 0 if there is none.
func (p *Pool) MaxSlots() (n int) {
	for _, m := range p.managers {
		n = max(n, m.slots)
	}
	return n
}

// FreeOn returns the number of free slots on a TaskManager. It is negative while the TaskManager is
// overcommitted (see Reserve).
func (p *Pool) FreeOn(name string) int {
	if m := p.find(name); m != nil {
		return m.free
	}
	return 0
}
