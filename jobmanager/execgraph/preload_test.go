package execgraph

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
)

// runPreload runs the commands of the transcripts about preloads:
//
//	run on=t1/t2   starts the job in these slots, without output
//	deploy         answers the next deployment until its subtasks initialize, and prints its slots
//	plan · preloaded · shorten within=1s · abandon [hand-over]
func (r *transcript) runPreload(t *testing.T, d *datadriven.TestData, str func(string) string) string {
	switch d.Cmd {
	case "run":
		r.step(Schedule{})
		slots := strings.Split(str("on"), "/")
		r.step(SlotsGranted{Number: r.g.requests, TaskManagers: slots, Free: len(slots)})
		for _, tm := range slots {
			w, _ := r.g.WorkerOn(tm)
			r.step(WorkerStarted{w})
		}
		r.deploy()
		r.report(TaskRunning)
		return ""
	case "deploy":
		r.report(TaskCanceled)
		r.deploy()
		return fmt.Sprintln(r.g.Plan().Slots)
	case "plan":
		p, ok := r.g.Preloading()
		if left := p.Deadline.Sub(r.now); ok && left > 24*time.Hour {
			return fmt.Sprintln(p.Slots, "without a deadline")
		} else if ok {
			return fmt.Sprintln(p.Slots, "within", left)
		}
		return fmt.Sprintln("none; the change is", r.g.change.phase)
	case "copies":
		return fmt.Sprintln(r.g.Copies().Slots, "idle:", r.g.CopiesIdle(r.now))
	case "relocate":
		e := RelocateCopies{TaskManager: str("tm")}
		d.ScanArgs(t, "slots", &e.Slots)
		return r.step(e)
	case "preloaded":
		return r.step(Preloaded{})
	case "shorten":
		return r.step(ShortenHandOver{r.deadline(t, str("within"))})
	case "abandon":
		return r.step(AbandonChange{HandOver: d.HasArg("hand-over")})
	}
	d.Fatalf(t, "unknown command")
	return ""
}

func (r *transcript) deploy() {
	r.step(SnapshotReady{Number: r.g.restores})
	r.step(IncarnationPersisted{Number: r.g.incarnation})
}

// report makes all subtasks report a state.
func (r *transcript) report(state ExecutionState) {
	g := r.g.Job()
	for _, id := range g.Subtasks() {
		if x, _ := r.g.Execution(id); r.g.Job() == g {
			r.step(Status{Execution: x.Execution, State: state})
		}
	}
}

// deadline returns the time after the duration within, or zero if that is "".
func (r *transcript) deadline(t *testing.T, within string) time.Time {
	if within == "" {
		return time.Time{}
	}
	d, err := time.ParseDuration(within)
	if err != nil {
		t.Fatal(err)
	}
	return r.now.Add(d)
}
