package taskmanagers

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// blockWorld connects a Placement and a Pool, and has one job that obeys its grants.
type blockWorld struct {
	t         *testing.T
	now       time.Time
	placement *Placement
	pool      Pool
	slots     []string
	moves     int
}

var blockConfig = PlacementConfig{Failures: 4, Window: 10 * time.Minute, Block: 30 * time.Minute}

// newBlockWorld has a TaskManager "t0", "t1", … on each of the hosts, with the given slots.
func newBlockWorld(t *testing.T, parallelism int, hosts []string, slots []int) *blockWorld {
	w := &blockWorld{t: t, now: time.Unix(1000, 0), slots: make([]string, parallelism)}
	w.placement = NewPlacement(blockConfig, w.now, nil)
	for i, host := range hosts {
		name := fmt.Sprint("t", i)
		w.pool.Add(name, slots[i])
		w.pool.SetHost(name, host)
		w.step(Registered{name, host})
	}
	w.request()
	return w
}

func (w *blockWorld) request() {
	w.pool.Request("j", 1, len(w.slots), w.slots, len(w.slots))
	w.obey()
}

func (w *blockWorld) obey() {
	for _, g := range w.pool.Grants() {
		if w.slots = g.TaskManagers; slices.Contains(w.slots, "") {
			w.t.Fatalf("a block has taken slots from the job: %q", w.slots)
		}
		if len(g.Leave) == 0 {
			continue
		}
		for i, tm := range w.slots {
			if slices.Contains(g.Leave, tm) {
				w.slots[i] = ""
			}
		}
		if w.moves++; w.moves > 100 {
			w.t.Fatal("the job moves in circles")
		}
		w.request()
	}
}

func (w *blockWorld) step(e PlacementEvent) {
	for _, effect := range w.placement.Step(w.now, e, nil) {
		switch f := effect.(type) {
		case BlockJob:
			w.pool.Block(f.Job, f.Blocks)
		case Place:
			w.t.Fatalf("the failures of one job have changed the standing of %s", f.TaskManager)
		}
	}
	w.obey()
}

// TestJobLeavesLastingFaults lets a job fail for as long as it uses a sick TaskManager or link. It must
// get away if the healthy ones have room.
func TestJobLeavesLastingFaults(t *testing.T) {
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		hosts, slots, room := []string{"sick"}, []int{1 + r.IntN(4)}, 0
		for i := range 1 + r.IntN(4) {
			hosts, slots = append(hosts, fmt.Sprint("h", r.IntN(i+1))), append(slots, 1+r.IntN(3))
			room += slots[i+1]
		}
		kind := []string{"function", "store", "pair", "cut off"}[r.IntN(4)]
		if kind != "function" && r.IntN(2) == 0 {
			hosts[0] = hosts[1]
		}
		w := newBlockWorld(t, 1+r.IntN(room), hosts, slots)
		if len(hosts) > 2 && r.IntN(2) == 0 {
			w.step(JobFailed{Job: "j", TaskManager: "t1", Peer: "t2", Local: true, Proof: "a fault that has ended"})
		}
		limit := map[string]int{"function": 2, "store": 1, "pair": 1, "cut off": 3}[kind]
		for failures := 1; slices.Contains(w.slots, "t0"); failures++ {
			e := JobFailed{Job: "j", TaskManager: "t0"}
			if kind != "function" {
				e.Local, e.Proof = true, kind
			}
			if kind == "pair" || kind == "cut off" {
				i := slices.IndexFunc(w.slots, func(tm string) bool { return tm == "t1" || kind == "cut off" && tm != "t0" })
				if i < 0 {
					break
				}
				e.Peer = w.slots[i]
			}
			if failures > limit {
				t.Fatalf("seed %d: %s: the job is on %q after %d failures; hosts %q, slots %v", seed, kind, w.slots, limit, hosts, slots)
			}
			w.step(e)
		}
	}
}

func TestJobThatFailsEverywhereSettles(t *testing.T) {
	w := newBlockWorld(t, 1, []string{"a", "b", "c"}, []int{1, 1, 1})
	tried := map[string]bool{}
	for range 600 {
		tried[w.slots[0]] = true
		w.now = w.now.Add(time.Minute)
		w.step(JobFailed{Job: "j", TaskManager: w.slots[0]})
		if blocks := w.placement.ConfirmedJobBlocks(); len(blocks) > 0 {
			t.Fatalf("hosts are listed as blocked: %v", blocks)
		}
	}
	if len(tried) != 3 || w.moves > 4 {
		t.Errorf("the job has tried %v in %d moves", tried, w.moves)
	}
}

func TestOutageOfAllHostsLeavesNoBlock(t *testing.T) {
	for failures := 5; failures < 20; failures++ {
		w := newBlockWorld(t, 1, []string{"a", "b", "c"}, []int{1, 1, 1})
		for range failures {
			w.now = w.now.Add(time.Second)
			w.step(JobFailed{Job: "j", TaskManager: w.slots[0]})
		}
		if w.step(JobRecovered{"j", w.slots, false}); len(w.pool.blocks) > 0 {
			t.Errorf("%d failures leave the blocks %v", failures, w.pool.blocks)
		}
	}
}

func TestUpgradeKeepsBlocks(t *testing.T) {
	w := newBlockWorld(t, 1, []string{"a", "b"}, []int{1, 1})
	w.step(JobFailed{Job: "old", TaskManager: "t0", Proof: "its mount hangs"})
	w.step(JobRecovered{"old", []string{"t1"}, false})
	w.step(JobUpgraded{"old", "j"})
	w.step(JobUpgraded{"old", "j"})
	w.step(JobEnded{"old"})
	if blocks := w.placement.ConfirmedJobBlocks(); w.slots[0] != "t1" || len(blocks) != 1 {
		t.Errorf("the new job is on %q, with the blocks %v", w.slots, blocks)
	}
}

func TestJobBlocksEnd(t *testing.T) {
	for name, end := range map[string]func(w *blockWorld){
		"unblock":        func(w *blockWorld) { w.step(Unblock{"a"}) },
		"job ends":       func(w *blockWorld) { w.step(JobEnded{"j"}) },
		"it works there": func(w *blockWorld) { w.step(JobRecovered{"j", []string{"t0"}, false}) },
		"skip":           func(w *blockWorld) { w.step(JobRecovered{"j", w.slots, true}) },
		"expiry": func(w *blockWorld) {
			w.now = w.now.Add(blockConfig.Block)
			w.step(PlacementTick{})
		},
	} {
		w := newBlockWorld(t, 1, []string{"a", "b"}, []int{1, 1})
		for i := range blockConfig.Failures { // checkpoints complete between the failures
			if w.moves > 0 {
				t.Fatalf("the job has moved after %d failures", i)
			}
			w.step(JobFailed{Job: "j", TaskManager: "t0"})
			w.step(JobRecovered{"j", w.slots, false})
		}
		w.placement = NewPlacement(blockConfig, w.now, w.placement.Exclusions())
		w.pool.Block("j", nil)
		w.step(Registered{"t0", "a"})
		if w.slots[0] != "t1" || len(w.pool.blocks) != 1 || len(w.placement.ConfirmedJobBlocks()) != 1 {
			t.Fatalf("under the next leader the job is on %q, with the blocks %v", w.slots, w.pool.blocks)
		}
		if end(w); len(w.pool.blocks) > 0 || len(w.placement.jobs) > 0 {
			t.Errorf("%s: the blocks %v are left", name, w.pool.blocks)
		}
	}
}
