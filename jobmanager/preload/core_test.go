package preload

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// transcript drives a Core. Its job has a source and a keyed vertex.
type transcript struct {
	c      *Core
	now    time.Time
	job    Situation
	graphs map[int]*job.Graph // by parallelism
}

// TestTranscripts runs the files in testdata. Each command changes the situation as its arguments say,
// and is one step:
//
//	new · tick · load request=1 ckpt=3 · no-checkpoint · reconnected tm=a
//	progress tm=a [round=1] remaining=10 · loaded tm=a [round=1] [failure=x]
//
// The arguments are after=1s, now=a/b and next=a/c for placements (a' is a new worker on a), none, over,
// within=1m, takes=5s, newest=3 with new-bytes=10, periodic, standby and promoted. For standby copies
// they are copies=c/- (c? is a worker that is not ready), keep=true, idle=true, no-disk=(0,1) and has-copies,
// and the command show prints them.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var r *transcript
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "new" {
				r = &transcript{c: New(0, time.Minute), now: time.Unix(1000, 0), graphs: map[int]*job.Graph{}}
			}
			if d.Cmd == "show" {
				return r.show()
			}
			r.change(t, d)
			var b strings.Builder
			for _, f := range r.c.Step(r.now, r.job, r.event(t, d)) {
				fmt.Fprintln(&b, r.format(f))
			}
			if n := r.c.Remaining(); n > 0 {
				fmt.Fprintln(&b, n, "bytes remain")
			}
			if r.c.Idle() && r.job.Copies.Graph == nil {
				fmt.Fprintln(&b, "idle")
			}
			return b.String()
		})
	})
}

func (r *transcript) change(t *testing.T, d *datadriven.TestData) {
	for _, a := range d.CmdArgs {
		value := strings.Join(a.Vals, "")
		duration, _ := time.ParseDuration(value)
		switch s := &r.job; a.Key {
		case "after":
			r.now = r.now.Add(duration)
		case "now":
			s.Current = r.placement(t, value)
		case "next":
			s.Next, s.Changing = r.placement(t, value), true
		case "none", "over":
			s.Next, s.Changing = Placement{}, a.Key == "none"
		case "within":
			s.Deadline = r.now.Add(duration)
		case "takes":
			s.MoveTakes = duration
		case "newest":
			s.Newest = &metapb.CheckpointPointer{CompletedAtMs: r.now.UnixMilli()}
			d.ScanArgs(t, "newest", &s.Newest.CheckpointId)
			d.MaybeScanArgs(t, "new-bytes", &s.Newest.NewBytes)
		case "copies":
			if s.Copies = (Placement{}); value != "none" {
				s.Copies = r.placement(t, value)
			}
		case "keep":
			s.KeepCopies = value == "true"
		case "idle":
			s.CopiesIdle = value == "true"
		case "periodic":
			s.Periodic = true
		case "standby":
			s.StandbyJob = true
		case "promoted":
			s.StandbyJob, s.Next, s.Refusal = false, Placement{}, errors.New("the job is not a standby")
		}
	}
}

func (r *transcript) placement(t *testing.T, workers string) (p Placement) {
	for w := range strings.SplitSeq(workers, "/") {
		worker := Worker{strings.TrimRight(w, "'?-"), uint64(len(w))}
		if strings.ContainsAny(w, "?-") {
			worker.ID = 0
		}
		p.Workers = append(p.Workers, worker)
	}
	n := len(p.Workers)
	if r.graphs[n] == nil {
		g, err := job.NewGraph(&metapb.Plan{Operators: []*metapb.Operator{
			{Uid: "in", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
			{
				Uid: "count", Kind: metapb.OperatorKind_OPERATOR_KIND_SINK, KeySchema: []byte("key"),
				Inputs: []*metapb.Input{{Distribution: metapb.Distribution_DISTRIBUTION_HASH}},
			},
		}}, n)
		if err != nil {
			t.Fatal(err)
		}
		r.graphs[n] = g
	}
	p.Graph = r.graphs[n]
	return p
}

func (r *transcript) event(t *testing.T, d *datadriven.TestData) Event {
	var tm, failure string
	var load Load
	var noDisk []int
	var remaining uint64
	round := r.c.rounds
	for key, value := range map[string]any{
		"tm": &tm, "failure": &failure, "request": &load.Request, "ckpt": &load.Checkpoint, "remaining": &remaining, "round": &round,
		"no-disk": &noDisk,
	} {
		d.MaybeScanArgs(t, key, value)
	}
	e, ok := map[string]Event{
		"new": Tick{}, "tick": Tick{}, "load": load, "no-checkpoint": NoCheckpoint{"it has expired"}, "reconnected": Reconnected{tm, d.HasArg("has-copies")},
		"progress": Progress{tm, round, remaining}, "loaded": Loaded{tm, round, failure, noDisk},
	}[d.Cmd]
	if !ok {
		d.Fatalf(t, "unknown command")
	}
	return e
}

func (r *transcript) format(f Effect) string {
	switch f := f.(type) {
	case Round:
		if f.Copies {
			return fmt.Sprintf("round %d of checkpoint %d, copies: %v", f.ID, f.Checkpoint, f.Subtasks)
		}
		return fmt.Sprintf("round %d of checkpoint %d, files only %v: %v", f.ID, f.Checkpoint, f.FilesOnly, f.Subtasks)
	case Drop:
		if !f.Copies {
			return fmt.Sprintf("Drop{TaskManager:%s}", f.TaskManager)
		}
	case SetTimer:
		if f.At.IsZero() {
			return "timer off"
		}
		return fmt.Sprint("timer in ", f.At.Sub(r.now))
	}
	return strings.TrimPrefix(fmt.Sprintf("%T%+v", f, f), "preload.")
}

func (r *transcript) show() string {
	var b strings.Builder
	for i, c := range r.c.Copies() {
		fmt.Fprintf(&b, "%d on %q has checkpoint %d", i, c.TaskManager, c.Checkpoint)
		if !c.LacksSince.IsZero() {
			fmt.Fprintf(&b, ", lacks files for %v", r.now.Sub(c.LacksSince))
		}
		if c.NoDisk {
			b.WriteString(", does not fit")
		}
		fmt.Fprintln(&b, strings.TrimSuffix(": "+c.Failure, ": "))
	}
	if bytes := r.c.CopiesRemaining(); len(bytes) > 0 {
		fmt.Fprintln(&b, bytes, "bytes remain")
	}
	return b.String()
}
