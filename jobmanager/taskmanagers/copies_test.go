package taskmanagers

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/cluster/job"
)

// copyCluster drives a Pool as jobs with standby copies do. A TaskManager's host is its name up to the dot.
type copyCluster struct {
	Pool
	grants map[job.ID]Grant // the last one of each job
}

func hostOf(taskManager string) string {
	host, _, _ := strings.Cut(taskManager, ".")
	return host
}

func (c *copyCluster) add(slots int, names ...string) {
	for _, name := range names {
		c.Add(name, slots)
		c.SetHost(name, hostOf(name))
	}
	c.settle()
}

func (c *copyCluster) settle() {
	if c.grants == nil {
		c.grants = map[job.ID]Grant{}
	}
	for _, g := range c.Grants() {
		c.grants[g.Job] = g
	}
}

// ask requests slots and copies. Both lists are as in a/-/b, where - is a missing one.
func (c *copyCluster) ask(id job.ID, slots, copies string, avoid ...string) {
	split := func(list string) []string { return strings.Split(strings.ReplaceAll(list, "-", ""), "/") }
	have := split(slots)
	c.Request(id, c.grants[id].Number+1, len(have), have, len(have))
	if copies != "" {
		c.RequestCopies(id, split(copies), avoid)
	}
	c.settle()
}

// loseHost removes the TaskManagers of a host.
func (c *copyCluster) loseHost(host string) {
	for _, name := range slices.Sorted(maps.Keys(c.onHost(host))) {
		c.Remove(name)
	}
	c.settle()
}

// check compares the slots and copies of a job. A copy without a free slot has an exclamation mark.
func (c *copyCluster) check(t *testing.T, id job.ID, slots, copies string) {
	t.Helper()
	g := c.grants[id]
	placed := slices.Clone(g.Copies)
	for i := range placed {
		if g.NoSlot[i] {
			placed[i] += "!"
		}
	}
	if gotSlots, gotCopies := strings.Join(g.TaskManagers, "/"), strings.Join(placed, "/"); gotSlots != slots || gotCopies != copies {
		t.Errorf("job %s has the slots %s and the copies %s, want %s and %s", id, gotSlots, gotCopies, slots, copies)
	}
}

func TestCopiesPreferFreeSlots(t *testing.T) {
	var c copyCluster
	c.add(1, "a.1", "a.2")
	c.ask("j", "a.1/a.2", "-/-")
	c.check(t, "j", "a.1/a.2", "/") // one host can't cover itself
	c.add(1, "b")
	c.check(t, "j", "a.1/a.2", "b/b!")
	c.add(2, "c")
	c.check(t, "j", "a.1/a.2", "b/c")
	c.Place(Place{TaskManager: "b", Standing: Closed})
	c.settle()
	c.check(t, "j", "a.1/a.2", "c/c")
}

// TestCopiesSpread: the copies of one host go to several, and one free slot serves all hosts.
func TestCopiesSpread(t *testing.T) {
	var c copyCluster
	c.add(2, "a", "b", "x", "y")
	c.ask("j", "a/a/b/b", "-/-/-/-")
	c.check(t, "j", "a/a/b/b", "x/y/x/y")
	c.ask("j", "a/a/b/b", "-/y/x/y", "x") // the first copy has not fit on x
	c.check(t, "j", "a/a/b/b", "y/y/x/y")
}

// TestDrainGoesToCopy: the additional slot of a drain is that of the copy, not the emptiest one.
func TestDrainGoesToCopy(t *testing.T) {
	var c copyCluster
	c.add(1, "a", "b", "x", "y")
	c.ask("j", "a/b", "x/y")
	c.Place(Place{TaskManager: "b", Standing: Closed})
	c.ask("j", "a/b/-", "x/y")
	if got := c.grants["j"].TaskManagers[2]; got != "y" {
		t.Errorf("the additional slot is on %s", got)
	}
}

// TestUpgradeInheritsCopies: the new job's copies are where the old job's were, or where its subtasks were if
// the new ones run beside the old copies.
func TestUpgradeInheritsCopies(t *testing.T) {
	var c copyCluster
	c.add(1, "a", "b", "x", "y")
	c.ask("old", "a/b", "y/x")
	c.Keep("lineage", Succession{Old: "old", New: "new", Restart: "again"})
	c.Release("old")
	c.ask("new", "-/-", "-/-")
	c.check(t, "new", "a/b", "y/x")

	c.Release("new")
	c.ask("again", "-/-", "-/-") // a rollback
	c.check(t, "again", "a/b", "y/x")

	c.Keep("lineage", Succession{Old: "again", New: "green", Restart: "blue"})
	c.ask("green", "y/x", "-/-")
	c.Release("again")
	c.StopKeeping("lineage")
	c.settle()
	c.check(t, "green", "y/x", "a/b")
}

// TestCopiesKeepTheirWord changes clusters with several jobs at random. No copy is on the host of its subtasks,
// none moves without a reason, and if a job's copies of a host have slots, its loss brings each subtask to its
// copy, whatever other jobs need.
func TestCopiesKeepTheirWord(t *testing.T) {
	covered := 0
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var c copyCluster
		for step := range 30 {
			before := maps.Clone(c.grants)
			host, id := fmt.Sprint("h", rng.IntN(6)), job.ID(fmt.Sprint("j", rng.IntN(3)))
			switch _, runs := c.grants[id]; rng.IntN(5) {
			case 0, 1:
				c.add(1+rng.IntN(3), fmt.Sprint(host, ".", step))
			case 2:
				if none := strings.Repeat("-/", rng.IntN(3)) + "-"; !runs && id == "j0" {
					c.ask(id, none, "")
				} else if !runs {
					c.ask(id, none, none)
				}
			case 3:
				c.Release(id)
				delete(c.grants, id)
				c.settle()
			default:
				c.loseHost(host)
				covered += c.checkLoss(t, seed, host, before)
			}
			c.checkCopies(t, seed, before)
		}
	}
	if covered < 300 {
		t.Errorf("only %d subtasks have gone to their copies", covered)
	}
}

// checkLoss returns the number of slots that have gone to their copies, of the jobs that were covered.
func (c *copyCluster) checkLoss(t *testing.T, seed uint64, host string, before map[job.ID]Grant) (n int) {
	for id, g := range before {
		covered := len(g.Copies) > 0
		for i, tm := range g.Copies {
			covered = covered && g.TaskManagers[i] != "" && (hostOf(g.TaskManagers[i]) != host || tm != "" && !g.NoSlot[i])
		}
		if !covered {
			continue
		}
		for i, tm := range g.TaskManagers {
			if hostOf(tm) != host {
				continue
			}
			if n++; c.grants[id].TaskManagers[i] != g.Copies[i] {
				t.Fatalf("seed %d: after the loss of %s, job %s has %+v instead of %+v", seed, host, id, c.grants[id], g)
			}
		}
	}
	return n
}

func (c *copyCluster) checkCopies(t *testing.T, seed uint64, before map[job.ID]Grant) {
	for id, g := range c.grants {
		old, ran := before[id]
		for i, tm := range g.Copies {
			if tm != "" && hostOf(tm) == hostOf(g.TaskManagers[i]) {
				t.Fatalf("seed %d: job %s has a copy on the host of its subtask: %+v", seed, id, g)
			}
			moved := ran && old.Copies[i] != tm && c.find(old.Copies[i]) != nil && old.TaskManagers[i] == g.TaskManagers[i]
			if moved && (g.NoSlot[i] || c.unclaimed(old.Copies[i], hostOf(g.TaskManagers[i])) > 0) {
				t.Fatalf("seed %d: copy %d of job %s has moved without a reason, from %+v to %+v", seed, i, id, old, g)
			}
		}
	}
}

// unclaimed returns the free slots of a TaskManager that no copy of a host's subtasks counts on.
func (c *copyCluster) unclaimed(taskManager, host string) int {
	n := c.FreeOn(taskManager)
	for _, g := range c.grants {
		for i, tm := range g.Copies {
			if tm == taskManager && hostOf(g.TaskManagers[i]) == host {
				n--
			}
		}
	}
	return n
}

// TestCopyAvoidsNode: the pods of one node count as one host.
func TestCopyAvoidsNode(t *testing.T) {
	var c copyCluster
	c.add(1, "a", "b")
	c.SetNode("a", "one")
	c.SetNode("b", "one")
	c.ask("j", "a", "-")
	c.check(t, "j", "a", "")
	c.add(1, "c")
	c.check(t, "j", "a", "c")
}
