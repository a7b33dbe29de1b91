package taskmanagers

import (
	"slices"

	"github.com/weirstream/weir/internal/cluster/job"
)

// Succession names the jobs that replace each other in one upgrade of a lineage.
type Succession struct {
	Old, New job.ID
	Restart  job.ID // the job that a rollback starts
	// Slots is the highest number of slots that one of the jobs had under earlier leaders.
	Slots int
}

// Jobs returns the jobs in the order in which they run.
func (s Succession) Jobs() []job.ID { return []job.ID{s.Old, s.New, s.Restart} }

// reservation keeps the slots of a lineage while none of its jobs has them. Its Slots also include
// what the jobs have had under this leader.
type reservation struct {
	Succession
	lineage string
	idle    request // the slots that the lineage's jobs do not hold; it is not in Pool.requests
	// preferred has the slots in which a job that has none yet finds its state; see Prefer.
	preferred map[job.ID][]string
	old       oldCopies // of the job Old, when it last had a request
}

// Keep makes a lineage keep its slots: as many as the largest of the jobs of s has had. Those that
// the jobs release go to no other job, and those that are lost or drained are replaced before other
// jobs are served. This lasts until StopKeeping, or until s.Restart has its slots or has ended.
// Another call for the same lineage replaces the jobs.
func (p *Pool) Keep(lineage string, s Succession) {
	i := slices.IndexFunc(p.reservations, func(k *reservation) bool { return k.lineage == lineage })
	if i < 0 {
		i, p.reservations = len(p.reservations), append(p.reservations, &reservation{lineage: lineage})
	}
	k := p.reservations[i]
	s.Slots = max(s.Slots, k.Slots)
	k.Succession = s
	p.lend(k, func() {})
}

// Prefer gives the new job of a lineage's upgrade these slots in this order, as far as they are available
// when it asks. Some may be "". The lineage keeps those that the old job has got for this purpose, and the
// job of a rollback gets the slots in which the old job runs.
func (p *Pool) Prefer(lineage string, slots []string) {
	i := slices.IndexFunc(p.reservations, func(k *reservation) bool { return k.lineage == lineage })
	if i < 0 {
		return
	}
	k, planned := p.reservations[i], request{slots: slots}
	k.Slots = max(k.Slots, len(slots)-planned.missing())
	k.preferred = map[job.ID][]string{k.New: slots}
	if old := p.request(k.Old); old != nil {
		k.preferred[k.Restart] = slices.Clone(old.slots)
	}
}

// StopKeeping frees the slots that a lineage keeps and its jobs do not hold. It reports whether
// Keep was in effect.
func (p *Pool) StopKeeping(lineage string) bool {
	i := slices.IndexFunc(p.reservations, func(k *reservation) bool { return k.lineage == lineage })
	if i < 0 {
		return false
	}
	p.releaseSlots(&p.reservations[i].idle)
	p.reservations = slices.Delete(p.reservations, i, i+1)
	p.resetGrants()
	return true
}

// KeptBeyond returns how many slots lineages keep or wait for, beyond those that their jobs want.
func (p *Pool) KeptBeyond(wanted func(job.ID) int) (n int) {
	for _, k := range p.reservations {
		n += max(0, k.Slots-wanted(k.Old)-wanted(k.New)-wanted(k.Restart))
	}
	return n
}

// reservationOf returns the reservation of a job's lineage, or nil.
func (p *Pool) reservationOf(id job.ID) *reservation {
	for _, k := range p.reservations {
		if id == k.Old || id == k.New || id == k.Restart {
			return k
		}
	}
	return nil
}

// requestsOf returns the requests of the jobs of k.
func (p *Pool) requestsOf(k *reservation) (all []*request) {
	for _, id := range k.Jobs() {
		if r := p.request(id); r != nil {
			all = append(all, r)
		}
	}
	return all
}

// missingSlots returns how many of the lineage's slots its jobs do not hold. A slot on a Closed
// TaskManager does not count, because the next job could not use it.
func (p *Pool) missingSlots(k *reservation) int {
	owned := 0
	for _, r := range p.requestsOf(k) {
		k.Slots, k.idle.minor = max(k.Slots, r.size), max(k.idle.minor, r.minor)
		for _, tm := range r.slots {
			if m := p.find(tm); m != nil && m.standing != Closed {
				owned++
			}
		}
	}
	return max(0, k.Slots-owned)
}

// lend frees the idle slots of k while change runs, which may only change the requests of k's jobs.
// Afterwards k takes what its jobs lack, if possible where the lineage had it. k may be nil.
func (p *Pool) lend(k *reservation, change func()) {
	if k == nil {
		change()
		return
	}
	p.missingSlots(k) // record the size of a job that change removes
	had := slices.Clone(k.idle.slots)
	for _, r := range p.requestsOf(k) {
		had = append(had, r.slots...)
		if n := len(r.copies.at); r.job == k.Old && n <= len(r.slots) {
			k.old = oldCopies{r.copies.at, slices.Clone(r.slots[:n])}
		}
	}
	p.releaseSlots(&k.idle)
	change()
	for _, r := range p.requestsOf(k) {
		for _, tm := range r.slots {
			if i := slices.Index(had, tm); i >= 0 {
				had = slices.Delete(had, i, i+1)
			}
		}
	}
	k.idle.previous = slices.DeleteFunc(had, func(tm string) bool { return tm == "" })
	k.idle.slots = make([]string, p.missingSlots(k))
	p.fill(&k.idle, Open, Avoided)
}

// grantKept serves the lineages that lack slots, and appends the grants to out. It returns the
// requests that it has served. The others wait for their turn, like that of a standby job beside a
// complete old job.
func (p *Pool) grantKept(out []Grant) (_ []Grant, served []*request) {
	for _, k := range slices.Clone(p.reservations) {
		if missing := p.missingSlots(k); missing > 0 || len(k.idle.slots) > 0 {
			idle := k.idle.slots
			p.lend(k, func() {
				for _, r := range p.requestsOf(k) {
					if len(r.previous) == 0 {
						r.previous = k.preferred[r.job]
					}
					if len(r.previous) == 0 { // these TaskManagers have fetched the new binary
						r.previous = idle
					}
					out, served = p.grant(out, r), append(served, r)
				}
			})
		}
		if r := p.request(k.Restart); r != nil && r.number > 0 && r.missing() == 0 {
			p.StopKeeping(k.lineage)
		}
	}
	return out, served
}
