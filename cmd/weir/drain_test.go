package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
)

// TestDrain compares the requests and the output of the commands for TaskManagers and blocked hosts
// with a golden file.
func TestDrain(t *testing.T) {
	var all strings.Builder
	for _, args := range []string{
		"cluster taskmanagers", "cluster tm -o name",
		"cluster drain tm-5d41 --reason disk", "cluster drain 10.0.0.4 -o json", "cluster drain tm-5 --detached",
		"cluster drain tm-5d41 --undo", "cluster drain tm-5d41 --no-fetch",
		"cluster drain tm-5d41 --timeout 1s", "cluster drain tm-", "cluster drain nobody", "cluster drain",
		"cluster blocklist", "cluster blocklist -o jsonl", "cluster unblock 10.0.0.9", "cluster unblock other",
	} {
		m := newFakeCluster()
		m.busy = 2
		m.stuck = strings.Contains(args, "--timeout")
		r := weirCommand(t, m, nil, strings.Fields(args)...)
		fmt.Fprintf(&all, "$ weir %s\n%s", args, r)
		for _, a := range m.requests {
			all.WriteString("-- asked --\n" + a + "\n")
		}
	}
	golden(t, "drain.txt", all.String())
}

// TestDrainDuringFailover checks that a TaskManager is not taken for unknown or drained while it is
// registering with a new leader.
func TestDrainDuringFailover(t *testing.T) {
	for _, ref := range []string{"localhost", "127.0.0.1", "tm-5d41"} {
		m := newFakeCluster()
		m.busy, m.local = 2, 1
		if r := weirCommand(t, m, nil, "cluster", "drain", ref); m.busy > 0 ||
			!strings.Contains(r.stderr, "tm-5d41 is drained") {
			t.Errorf("drain %s: %d slots are in use: %s", ref, m.busy, r)
		}
	}
}

// TestLookupDuringFailover checks that the other commands that name a TaskManager wait for it, too.
func TestLookupDuringFailover(t *testing.T) {
	m := newFakeCluster()
	m.local = 1
	if r := weirCommand(t, m, nil, "logs", "tm-5d41"); r.exit != 0 {
		t.Error(r)
	}
}

// TestDrainIsUndone checks that `drain && stop` does not stop a TaskManager that runs subtasks.
func TestDrainIsUndone(t *testing.T) {
	m := newFakeCluster()
	m.busy, m.undone = 2, true
	if r := weirCommand(t, m, nil, "cluster", "drain", "tm-5d41"); r.exit != exitConflict ||
		!strings.Contains(r.stderr, "was undone") {
		t.Error(r)
	}
}

// TestDrainAwaitsState checks that a drain shows the fetch instead of a lack of slots, and returns when the
// state has arrived. If only that is missing at its timeout, it warns and succeeds.
func TestDrainAwaitsState(t *testing.T) {
	for _, arrives := range []bool{true, false} {
		m := newFakeCluster()
		m.busy, m.runs = 2, m.jobs[0].ID
		for _, f := range []*api.Fetch{
			{RemainingBytes: 9, Text: "9 B before the move"}, {RemainingBytes: 8, Text: "8 B before the move"},
			{Deployed: true}, {Deployed: true, RemainingBytes: 5, Text: "5 B after the move"},
		} {
			m.script[m.runs] = append(m.script[m.runs], func(j *api.Job) { j.Fetch = f })
		}
		if arrives {
			m.script[m.runs] = append(m.script[m.runs], func(j *api.Job) { j.Fetch = nil })
		}
		r := weirCommand(t, m, nil, "cluster", "drain", "tm-5d41", "--timeout", "1m")
		if r.exit != 0 || len(m.script[m.runs]) > 0 || !strings.Contains(r.stderr, "waiting: 9 B before the move") ||
			strings.Contains(r.stderr, "Lower the parallelism") || strings.Contains(r.stderr, "warning: ") == arrives {
			t.Errorf("the state arrives: %v: %s", arrives, r)
		}
	}
}

// TestDrainIgnoresCopies checks that a drain does not wait for the download of a job that has only kept
// standby copies on the TaskManager.
func TestDrainIgnoresCopies(t *testing.T) {
	m := newFakeCluster()
	m.busy, m.copies = 2, m.jobs[0].ID
	m.jobs[0].Fetch = &api.Fetch{Deployed: true, RemainingBytes: 5, Text: "5 B remain"}
	if r := weirCommand(t, m, nil, "cluster", "drain", "tm-5d41", "--timeout", "1m"); r.exit != 0 ||
		strings.Contains(r.stderr, "5 B remain") || !strings.Contains(r.stderr, "tm-5d41 is drained") {
		t.Error(r)
	}
}
