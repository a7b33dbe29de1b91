package taskmanagers

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// This file applies the blocks of a job to its slots. A block takes effect only if the job fits on the
// remaining TaskManagers. Newer blocks have priority, so a job that has failed everywhere returns to
// the host of its oldest failure.

// SetHost sets the host of a TaskManager in the pool.
func (p *Pool) SetHost(name, host string) { p.find(name).host = host }

// Block replaces the blocks of a job. The newest comes first.
func (p *Pool) Block(id job.ID, blocks []*metapb.JobBlock) {
	if p.blocks == nil {
		p.blocks = map[job.ID][]*metapb.JobBlock{}
	}
	if p.blocks[id] = blocks; len(blocks) == 0 {
		delete(p.blocks, id)
	}
}

// Offer describes a TaskManager that may get tasks.
type Offer struct {
	TaskManager, Host string
	Free              int // slots
}

// Offers returns the TaskManagers that are not Closed, sorted by name.
func (p *Pool) Offers() []Offer {
	all := make([]Offer, 0, len(p.managers))
	for _, m := range p.managers {
		if m.standing != Closed {
			all = append(all, Offer{m.name, m.host, max(0, m.free)})
		}
	}
	return all
}

// exclude chooses the TaskManagers that the job of r must not use.
func (p *Pool) exclude(r *request) {
	blocks := p.blocks[r.job]
	if len(blocks) == 0 && len(r.excluded) == 0 {
		return
	}
	owned := map[string]int{}
	for _, tm := range r.slots {
		owned[tm]++
	}
	excluded := map[string]bool{}
	for _, b := range blocks {
		for _, choice := range p.choices(b, blocks, excluded, owned) {
			if maps.Copy(choice, excluded); p.fitsWithout(r, owned, choice) {
				excluded = choice
				break
			}
		}
	}
	r.granted = r.granted && maps.Equal(excluded, r.excluded)
	r.excluded = excluded
}

// choices returns the sets of TaskManagers whose exclusion satisfies the block b, best first: a whole
// host, then a single TaskManager. Of a pair it prefers the end that is excluded already, then the one
// with newer blocks, which may be cut off from all others, then the one with fewer of the job's slots.
func (p *Pool) choices(
	b *metapb.JobBlock, blocks []*metapb.JobBlock, excluded map[string]bool, owned map[string]int,
) (all []map[string]bool) {
	rank := func(at *location) (n int) {
		if excluded[at.TaskmanagerId] || p.find(at.TaskmanagerId) == nil && len(p.onHost(at.Host)) == 0 {
			return math.MaxInt32
		}
		for _, other := range blocks {
			n *= 3 // a block outweighs all older ones, whose faults may have ended
			if Concerns(other, at.Host) {
				n++
			}
			if slices.ContainsFunc(other.Locations, func(o *location) bool { return o.TaskmanagerId == at.TaskmanagerId }) {
				n++
			}
		}
		return n
	}
	ends := slices.SortedStableFunc(slices.Values(b.Locations), func(x, y *location) int {
		return cmp.Or(rank(y)-rank(x), owned[x.TaskmanagerId]-owned[y.TaskmanagerId])
	})
	for _, at := range ends {
		all = append(all, p.onHost(at.Host))
	}
	for _, at := range ends {
		if at.TaskmanagerId != "" {
			all = append(all, map[string]bool{at.TaskmanagerId: true})
		}
	}
	return all
}

// onHost returns the names of the TaskManagers of a host.
func (p *Pool) onHost(host string) map[string]bool {
	names := map[string]bool{}
	for _, m := range p.managers {
		if m.host == host {
			names[m.name] = true
		}
	}
	return names
}

// fitsWithout reports whether the job can have all slots that it wants without the excluded
// TaskManagers. owned counts its slots by TaskManager.
func (p *Pool) fitsWithout(r *request, owned map[string]int, excluded map[string]bool) bool {
	n := 0
	for _, m := range p.managers {
		if m.standing != Closed && m.minor.Serves(r.minor) && !excluded[m.name] {
			n += owned[m.name] + max(0, m.free)
		}
	}
	return n >= cmp.Or(r.wanted, len(r.slots))
}
