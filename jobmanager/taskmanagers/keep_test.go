package taskmanagers

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weirstream/weir/internal/cluster/job"
)

// countingPool is the oracle of TestKeepModel. It knows no TaskManagers, only numbers of slots.
type countingPool struct {
	free     int
	order    []job.ID // by first request
	needs    map[job.ID]int
	holds    map[job.ID]int
	had      map[job.ID]int
	upgrades []*countedUpgrade
}

type countedUpgrade struct {
	Succession
	lineage string
	idle    int
}

func (c *countingPool) serve(id job.ID) {
	if n := c.needs[id] - c.holds[id]; n > 0 && n <= c.free {
		c.free, c.holds[id], c.had[id] = c.free-n, c.needs[id], c.needs[id]
	}
}

// missingSlots returns the slots of the lineage that its jobs do not hold.
func (c *countingPool) missingSlots(u *countedUpgrade) int {
	u.Slots = max(u.Slots, c.had[u.Old], c.had[u.New], c.had[u.Restart])
	return max(0, u.Slots-c.holds[u.Old]-c.holds[u.New]-c.holds[u.Restart])
}

// fillUp moves slots between the free ones and the idle ones of u.
func (c *countingPool) fillUp(u *countedUpgrade) {
	c.free += u.idle
	u.idle = min(c.free, c.missingSlots(u))
	c.free -= u.idle
}

func (c *countingPool) end(lineage string) {
	if i := slices.IndexFunc(c.upgrades, func(u *countedUpgrade) bool { return u.lineage == lineage }); i >= 0 {
		c.free += c.upgrades[i].idle
		c.upgrades = slices.Delete(c.upgrades, i, i+1)
	}
}

func (c *countingPool) release(id job.ID) {
	c.free += c.holds[id]
	delete(c.holds, id)
	delete(c.needs, id)
	c.order = slices.DeleteFunc(c.order, func(o job.ID) bool { return o == id })
	for _, u := range slices.Clone(c.upgrades) {
		if id == u.Restart {
			c.end(u.lineage)
		} else if slices.Contains(u.Jobs(), id) {
			c.fillUp(u)
		}
	}
}

func (c *countingPool) grants() {
	var served []job.ID
	for _, u := range slices.Clone(c.upgrades) {
		if c.missingSlots(u) > 0 || u.idle > 0 {
			c.free, u.idle = c.free+u.idle, 0
			for _, id := range u.Jobs() {
				c.serve(id)
			}
			served = append(served, u.Jobs()...)
			c.fillUp(u)
		}
		if n := c.needs[u.Restart]; n > 0 && c.holds[u.Restart] == n {
			c.end(u.lineage)
		}
	}
	for _, id := range c.order {
		if !slices.Contains(served, id) {
			c.serve(id)
		}
	}
}

// keepModel applies the same events to a Pool and to the oracle.
type keepModel struct {
	p     Pool
	c     countingPool
	r     *rand.Rand
	names int
}

func (m *keepModel) name(kind string) string {
	m.names++
	return fmt.Sprint(kind, m.names)
}

func (m *keepModel) start(id job.ID) {
	n := 1 + m.r.IntN(3)
	m.p.Request(id, 1, n, nil, n)
	m.c.needs[id], m.c.order = n, append(m.c.order, id)
	for _, u := range m.c.upgrades {
		if slices.Contains(u.Jobs(), id) {
			m.c.fillUp(u)
		}
	}
}

func (m *keepModel) release(id job.ID) {
	m.p.Release(id)
	m.c.release(id)
}

// lose removes a TaskManager. Which slots it had is taken from the pool.
func (m *keepModel) lose(tm *manager) {
	m.c.free -= tm.free
	for id, n := range m.p.On(tm.name) {
		m.c.holds[id] -= n
	}
	for i, k := range m.p.reservations {
		for _, name := range k.idle.slots {
			if name == tm.name {
				m.c.upgrades[i].idle--
			}
		}
	}
	m.p.Remove(tm.name)
}

// advance lets an upgrade take any step, so that all modes and failures occur.
func (m *keepModel) advance(u *countedUpgrade) {
	id := u.Jobs()[m.r.IntN(3)]
	switch _, started := m.c.had[id]; {
	case m.r.IntN(8) == 0:
		m.p.StopKeeping(u.lineage)
		m.c.end(u.lineage)
	case m.c.needs[id] > 0:
		m.c.missingSlots(u)
		m.release(id)
	case !started && id != u.Old:
		m.c.had[id] = 0
		m.start(id)
	}
}

func (m *keepModel) step() {
	var id job.ID
	if len(m.c.order) > 0 {
		id = m.c.order[m.r.IntN(len(m.c.order))]
	}
	outside := id != "" && m.p.reservationOf(id) == nil
	switch n := m.r.IntN(14); {
	case n == 0:
		slots := 1 + m.r.IntN(3)
		m.p.Add(m.name("tm"), slots)
		m.c.free += slots
	case n == 1 && len(m.p.managers) > 2:
		m.lose(m.p.managers[m.r.IntN(len(m.p.managers))])
	case n == 2 || n == 3:
		m.start(job.ID(m.name("job")))
	case n == 4 && outside:
		m.release(id)
	case (n == 5 || n == 6) && outside:
		u := &countedUpgrade{lineage: m.name("lineage"), Succession: Succession{
			Old: id, New: job.ID(m.name("new")), Restart: job.ID(m.name("again")), Slots: m.r.IntN(2),
		}}
		m.p.Keep(u.lineage, u.Succession)
		m.c.upgrades = append(m.c.upgrades, u)
		m.c.fillUp(u)
	case len(m.c.upgrades) > 0:
		m.advance(m.c.upgrades[m.r.IntN(len(m.c.upgrades))])
	}
}

// TestKeepModel compares the pool with an oracle, while jobs wait, several lineages are upgraded and
// rolled back, and TaskManagers come and go.
func TestKeepModel(t *testing.T) {
	withheld := 0
	for seed := range uint64(300) {
		m := keepModel{r: rand.New(rand.NewPCG(seed, 0)), c: countingPool{
			needs: map[job.ID]int{}, holds: map[job.ID]int{}, had: map[job.ID]int{},
		}}
		for step := range 120 {
			m.step()
			m.p.Grants()
			m.c.grants()
			idle, beyond := 0, 0
			for _, u := range m.c.upgrades {
				m.c.missingSlots(u)
				idle += u.idle
				beyond += max(0, u.Slots-m.c.needs[u.Old]-m.c.needs[u.New]-m.c.needs[u.Restart])
			}
			for id, needs := range m.c.needs {
				if got := m.p.SlotCount(id); got != m.c.holds[id] {
					t.Fatalf("seed %d, step %d: %s holds %d slots, want %d", seed, step, id, got, m.c.holds[id])
				} else if got < needs && needs-got <= m.c.free+idle {
					withheld++
				}
			}
			if got := m.p.KeptBeyond(func(id job.ID) int { return m.c.needs[id] }); got != beyond || m.p.Free() != m.c.free {
				t.Fatalf("seed %d, step %d: %d free and %d kept, want %d and %d", seed, step, m.p.Free(), got, m.c.free, beyond)
			}
		}
		for _, u := range m.c.upgrades {
			m.p.StopKeeping(u.lineage)
		}
		for id := range maps.Keys(m.c.needs) {
			m.p.Release(id)
		}
		if m.p.Free() != m.p.Total() {
			t.Fatalf("seed %d: in the end %d of %d slots are free", seed, m.p.Free(), m.p.Total())
		}
	}
	if withheld < 1000 {
		t.Errorf("slots were kept from a waiting job only %d times", withheld)
	}
}

// TestKeepWhileDrained drains the TaskManager of a lineage before and after its old job has ended.
// The next TaskManager must go to the lineage, although another job has waited longer.
func TestKeepWhileDrained(t *testing.T) {
	for _, ended := range []bool{false, true} {
		var p Pool
		p.Add("a", 1)
		p.Request("old", 1, 1, nil, 1)
		p.Request("waiting", 1, 1, nil, 1)
		p.Grants()
		p.Keep("lineage", Succession{Old: "old", New: "new", Restart: "again"})
		if ended {
			p.Release("old")
		}
		p.Place(Place{TaskManager: "a", Standing: Closed})
		p.Grants()
		p.Add("b", 1)
		p.Grants()
		p.Release("old")
		p.Request("new", 1, 1, nil, 1)
		if p.Grants(); p.On("b")["new"] != 1 || p.FreeOn("a") != 1 {
			t.Errorf("ended %v: b has %v, and a has %d free slots", ended, p.On("b"), p.FreeOn("a"))
		}
	}
}

// TestKeptSlotsAreOffered checks that a new job which needs more slots than there are may shrink to
// those of its lineage, and that a waiting job may not.
func TestKeptSlotsAreOffered(t *testing.T) {
	var p Pool
	p.Keep("lineage", Succession{Old: "old", New: "new", Restart: "again", Slots: 2})
	p.Add("a", 2)
	p.Request("waiting", 1, 3, nil, 3)
	p.Request("new", 1, 3, nil, 3)
	free := map[job.ID]int{}
	for _, g := range p.Grants() {
		free[g.Job] = g.Free
	}
	if !maps.Equal(free, map[job.ID]int{"new": 2, "waiting": 0}) {
		t.Errorf("the jobs could have %v", free)
	}
}

// TestPreferredSlots checks that the new job of an upgrade gets the slots that the old one has prepared, in
// their order, although another job waits. The job of a rollback gets those of the old job.
func TestPreferredSlots(t *testing.T) {
	var p Pool
	for _, name := range []string{"a", "b", "c"} {
		p.Add(name, 1)
	}
	wantSlots := func(id job.ID, want ...string) {
		t.Helper()
		p.Request(id, 1, len(want), nil, len(want))
		if p.Grants(); !slices.Equal(p.request(id).slots, want) {
			t.Errorf("job %s has the slots %q, want %q", id, p.request(id).slots, want)
		}
	}
	wantSlots("old", "a", "b")
	p.Keep("lineage", Succession{Old: "old", New: "new", Restart: "again"})
	p.Request("old", 2, 3, []string{"a", "b", ""}, 2)
	p.Grants()
	wantSlots("other", "")
	p.Prefer("lineage", []string{"a", "c", "b"})
	p.Release("old")
	p.Grants()
	wantSlots("new", "a", "c", "b")
	p.Release("new")
	wantSlots("again", "a", "b")
	if p.Grants(); !slices.Equal(p.request("other").slots, []string{"c"}) {
		t.Errorf("the other job has the slots %q after the rollback", p.request("other").slots)
	}
}
