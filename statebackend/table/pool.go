package table

import (
	"slices"
	"sync"
)

// Pool divides a worker's memory for tables among its stores, so that the memory goes where the state
// is. Any goroutine may use it, and the zero value sets no limit.
//
// A store may always have its fair share. Beyond that it may use what the others leave, and if all
// together want too much, the largest shrink to the same size (max-min fairness). A store reports its
// memory each time that has changed by a step, and is counted with a step more than it has reported.
// That includes what it leaves to the garbage collector (Store.Limit), or the others would take it.
type Pool struct {
	mu          sync.Mutex
	total, fair int64
	stores      []*Store
	demands     []int64 // scratch of divide
}

// stepsOfShare is the number of steps in a fair share. One step of each store may stay unused.
const stepsOfShare = 16

// Resize sets the memory of all stores together and the fair share of one, in bytes.
func (p *Pool) Resize(total, fair int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total, p.fair = total, fair
	p.divide()
}

// report notes the memory of s, and adds s to the pool if it is new. The store's goroutine calls it.
func (p *Pool) report(s *Store) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Contains(p.stores, s) {
		p.stores = append(p.stores, s)
	}
	s.reported, s.step = s.claim(), p.step()
	p.divide()
}

// leave gives the memory of s to the others.
func (p *Pool) leave(s *Store) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stores = slices.DeleteFunc(p.stores, func(o *Store) bool { return o == s })
	p.divide()
}

func (p *Pool) step() int64 { return max(p.fair/stepsOfShare, 4<<10) }

// divide sets the budgets. The caller holds mu.
func (p *Pool) divide() {
	if p.total == 0 {
		return
	}
	free := p.total
	p.demands = p.demands[:0]
	for _, s := range p.stores {
		if s.evicts || s.share < p.fair { // a store that can't evict keeps what it was promised
			s.share = p.fair
		}
		s.others.Store(int64(len(p.stores) - 1))
		p.demands = append(p.demands, s.reported+s.step)
		free -= s.reported + s.step
	}
	if free >= 0 {
		for i, s := range p.stores {
			s.SetBudget(max(s.share, p.demands[i]+free))
		}
		return
	}
	slices.Sort(p.demands)
	rest, level := p.total, int64(0)
	for i, demand := range p.demands {
		if level = rest / int64(len(p.demands)-i); demand > level {
			break
		}
		rest -= demand
	}
	for _, s := range p.stores {
		s.SetBudget(max(s.share, level))
	}
}

// Share returns the budget that the store has whatever the other stores of its pool take.
func (s *Store) Share() int64 {
	p := s.opt.Pool
	if p == nil {
		return s.Budget()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return s.share
}

// addMemory changes the store's memory by n bytes.
func (s *Store) addMemory(n int64) {
	s.memory += n
	if d := s.claim() - s.reported; s.opt.Pool != nil && (d > s.step || -d > s.step) {
		s.opt.Pool.report(s)
	}
}
