package taskmanagers

import (
	"cmp"
	"slices"

	"github.com/weirstream/weir/internal/cluster/job"
)

// This file places the standby copies of jobs. A copy takes no slot, but it is of use only if its
// TaskManager has a free slot when the host of its subtasks is lost. The pool plans for the loss of one
// host at a time, so a free slot serves one copy from each host, whichever job that copy belongs to.

// copies are the standby copies of one job.
type copies struct {
	at     []string // the TaskManager of the copy of each slot; "" if it has none
	noSlot []bool   // by slot: no free slot is left for that copy
	avoid  []string // the TaskManagers that could not keep a copy of the job
}

// oldCopies has the TaskManagers of the copies of a job that an upgrade replaces, and of their subtasks.
type oldCopies struct{ at, sources []string }

// SetNode sets the node of a TaskManager in the pool, or "". For copies, the TaskManagers of a node are on
// one host, although each may have its own address, as pods do.
func (p *Pool) SetNode(name, node string) { p.find(name).node = node }

// machine returns the name that m shares with the TaskManagers that are lost together with it.
func (m *manager) machine() string { return cmp.Or(m.node, m.host) }

// RequestCopies makes the pool place a copy of each of the job's first len(have) slots. It must follow each
// Request of such a job. have is the TaskManager on which each copy should stay, or "". The TaskManagers
// in avoid get a new copy only if no other one is as good.
func (p *Pool) RequestCopies(id job.ID, have, avoid []string) {
	r := p.request(id)
	r.copies = copies{at: slices.Clone(have), noSlot: make([]bool, len(have)), avoid: avoid}
	if k := p.reservationOf(id); k != nil { // the reservation may be gone by the time that the job has its slots
		r.inherited = k.old
	}
}

// fitsAtCopies reports whether r has lost slots, and a free slot was waiting at the copy of each.
func (r *request) fitsAtCopies() bool {
	if len(r.copies.at) == 0 || r.missing() == 0 {
		return false
	}
	for i, tm := range r.slots {
		if tm == "" && (i >= len(r.copies.at) || r.copies.at[i] == "" || r.copies.noSlot[i]) {
			return false
		}
	}
	return true
}

// fillFromCopies gives the missing slots of r to the TaskManagers with that standing that have the state.
// A lost slot goes to its copy, and an additional one to the copy of a slot that the job has to leave.
func (p *Pool) fillFromCopies(r *request, st Standing) {
	var leaving []string
	for i, tm := range r.copies.at[:min(len(r.copies.at), len(r.slots))] {
		if r.slots[i] == "" {
			r.take(i, p.find(tm), st)
		} else if m := p.find(r.slots[i]); m != nil && !m.offers(Open, r) {
			leaving = append(leaving, tm)
		}
	}
	for i := len(r.copies.at); i < len(r.slots); i++ {
		for r.slots[i] == "" && len(leaving) > 0 {
			r.take(i, p.find(leaving[0]), st)
			leaving = leaving[1:]
		}
	}
}

// route is the way from a host with subtasks to a TaskManager with their copies.
type route struct {
	from string
	to   *manager
}

// copyPlan is one pass over the copies of all jobs.
type copyPlan struct {
	byName  map[string]*manager
	all     []*manager
	spares  []*manager        // those with free slots
	claimed map[route]int     // the free slots that copies count on
	between map[[2]string]int // the number of copies, by the hosts of their subtasks and of themselves
	load    map[*manager]int  // the number of copies
}

// placeCopies gives each copy a TaskManager, and returns the requests whose copies have changed. A copy
// stays where it is, because a new one is a download of all its state. It moves only if it must, or if it
// gains a free slot by that.
func (p *Pool) placeCopies() (changed []*request) {
	requests := slices.DeleteFunc(slices.Clone(p.requests), func(r *request) bool { return len(r.copies.at) == 0 })
	if len(requests) == 0 {
		return nil
	}
	plan := p.newCopyPlan()
	next := make([]copies, len(requests))
	for n, r := range requests {
		next[n] = copies{at: slices.Clone(r.copies.at), noSlot: make([]bool, len(r.copies.at)), avoid: r.copies.avoid}
		plan.inherit(r, next[n].at)
		plan.keep(r, next[n])
	}
	for n, r := range requests {
		if r.missing() == 0 { // otherwise the job is about to take free slots, or to change its parallelism
			plan.improve(r, next[n])
		}
		if !slices.Equal(next[n].at, r.copies.at) || !slices.Equal(next[n].noSlot, r.copies.noSlot) {
			r.copies, changed = next[n], append(changed, r)
		}
	}
	return changed
}

func (p *Pool) newCopyPlan() *copyPlan {
	plan := &copyPlan{
		byName: map[string]*manager{}, all: p.managers,
		claimed: map[route]int{}, between: map[[2]string]int{}, load: map[*manager]int{},
	}
	for _, m := range p.managers {
		if plan.byName[m.name] = m; m.free > 0 {
			plan.spares = append(plan.spares, m)
		}
	}
	return plan
}

// source returns the TaskManager of slot i of r, or nil if that slot is missing.
func (plan *copyPlan) source(r *request, i int) *manager {
	if i >= len(r.slots) {
		return nil
	}
	return plan.byName[r.slots[i]]
}

// mayKeep reports whether m may keep a copy of the subtasks that the job of r has on source. m may be nil.
func (m *manager) mayKeep(r *request, source *manager) bool {
	return m != nil && m.offers(Open, r) && m.machine() != source.machine()
}

// inherit proposes places for the first copies of a job that replaces another one in an upgrade: those of
// the old job's copies, or else of its subtasks. Their hosts still have the files.
func (plan *copyPlan) inherit(r *request, at []string) {
	old := r.inherited
	if len(old.at) == 0 || r.missing() > 0 {
		return
	}
	if r.inherited = (oldCopies{}); slices.ContainsFunc(at, isSet) {
		return
	}
	for i := range at {
		// The middle of the subtask's key groups is in this slot of the old job.
		j := (2*i + 1) * len(old.at) / (2 * len(at))
		if at[i] = old.at[j]; !plan.byName[at[i]].mayKeep(r, plan.source(r, i)) {
			at[i] = old.sources[j]
		}
	}
}

func isSet(taskManager string) bool { return taskManager != "" }

// keep clears the places in c at which a copy may not stay, and claims free slots for the others.
func (plan *copyPlan) keep(r *request, c copies) {
	for i, tm := range c.at {
		switch m, source := plan.byName[tm], plan.source(r, i); {
		case m != nil && source == nil: // the subtasks are lost, and may still come here
			c.noSlot[i] = m.free <= 0
		case source == nil || !m.mayKeep(r, source):
			c.at[i] = ""
		default:
			c.noSlot[i] = !plan.add(source, m)
		}
	}
}

// improve places the copies in c that have no TaskManager, and moves those that can gain a free slot.
func (plan *copyPlan) improve(r *request, c copies) {
	for i, tm := range c.at {
		if tm != "" && !c.noSlot[i] {
			continue
		}
		source := plan.source(r, i)
		m := plan.best(r, source, plan.spares, true)
		if m == nil && tm == "" {
			m = plan.best(r, source, plan.all, false)
		}
		if m != nil {
			c.at[i], c.noSlot[i] = m.name, !plan.add(source, m)
		}
	}
}

// best returns the TaskManager among candidates that should get a copy of subtasks on source, or nil. It
// spreads the copies of one host over several, which then share the work after its loss.
func (plan *copyPlan) best(r *request, source *manager, candidates []*manager, needsSlot bool) (best *manager) {
	var bestRank []int
	for _, m := range candidates {
		if !m.mayKeep(r, source) || needsSlot && plan.claimed[route{source.machine(), m}] >= m.free {
			continue
		}
		rank := [...]int{0, plan.between[[2]string{source.machine(), m.machine()}], plan.load[m]}
		if slices.Contains(r.copies.avoid, m.name) {
			rank[0] = 1
		}
		if best == nil || slices.Compare(rank[:], bestRank) < 0 {
			best, bestRank = m, append(bestRank[:0], rank[:]...)
		}
	}
	return best
}

// add counts a copy on m of subtasks on source, and reports whether a free slot was left for it.
func (plan *copyPlan) add(source, m *manager) (hasSlot bool) {
	plan.between[[2]string{source.machine(), m.machine()}]++
	plan.load[m]++
	way := route{source.machine(), m}
	plan.claimed[way]++
	return plan.claimed[way] <= m.free
}
