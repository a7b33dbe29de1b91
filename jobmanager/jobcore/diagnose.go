package jobcore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/jobmanager/diagnosis"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// Careful reports whether the job replays carefully.
func (c *Core) Careful() bool { return c.Diagnosis.State().Careful }

// verdict is what the diagnosis says about a failure.
type verdict struct {
	excused bool
	notes   []string
}

// diagnose passes an event to the diagnosis, and acts on the effects.
func (c *Core) diagnose(e diagnosis.Event) (v verdict) {
	if c.ending != "" {
		return v
	}
	for _, effect := range c.Diagnosis.Step(c.now, e) {
		c.emit(effect)
		switch f := effect.(type) {
		case diagnosis.Persist:
			c.persistDiagnosis()
		case diagnosis.Explain:
			v.notes = append(v.notes, f.Text)
		case diagnosis.Excuse:
			v.excused = true
		case diagnosis.Try:
			v.notes = append(v.notes, "unless the next record panics there too, "+c.skipNote())
		case diagnosis.Skip:
			if !f.Tried {
				v.notes = append(v.notes, c.skipNote())
			}
			// The diagnosis repeats its request until the skip is persisted. With a slow store, the
			// repeated writes would pile up, and delay the next deployment or the job's end.
			if containsSkip(c.skipWrites, poison.ID(f.Poison.GetRecord().GetSource())) {
				continue
			}
			c.persistSkip(&metapb.Skip{Poison: f.Poison, Automatic: true, Unproven: f.Unproven}, func(err error) {
				if err != nil {
					c.emit(diagnosis.Report{Text: err.Error()})
				}
				c.endTrials()
			})
		case diagnosis.Restart:
			c.Send(execgraph.RestartNow{Region: f.Region, Reason: "a record is skipped"})
		case diagnosis.FailOver:
			c.Send(execgraph.FailRegions{
				Reason: "a checkpoint has timed out again after a function did not return", Excused: f.Excused,
			})
		case diagnosis.TryElsewhere:
			c.blame(taskmanagers.JobFailed{TaskManager: f.TaskManager, Proof: "the job has failed there, and nowhere else"})
		case diagnosis.TakeCheckpoint:
			c.Send(coordinator.CheckpointRequested{TriggerID: "careful replay", Kind: stream.CheckpointBarrier})
		}
	}
	if c.Coordinator.SuspendTriggers(c.Diagnosis.SuspendedCheckpoints()) {
		c.Send(coordinator.Tick{})
	}
	return v
}

func (c *Core) skipNote() string {
	return "it is skipped automatically, and kept in " + objstore.Redact(c.cfg.SkippedDir)
}

// endTrials tells the diagnosis which of the records on trial have a persisted skip.
func (c *Core) endTrials() {
	for _, p := range c.Diagnosis.State().OnTrial {
		if id := poison.ID(p.Record.Source); c.isSkipped(id) {
			c.Send(diagnosis.SkipConfirmed{ID: id})
		}
	}
}

// droppedRecords returns the skips of the next deployment. A record on trial is among them only if the
// trial is persisted, or else the next leader would not suspend the checkpoints (I54).
func (c *Core) droppedRecords() []*metapb.Skip {
	skips := slices.Clip(c.cfg.Skips())
	for _, p := range c.Diagnosis.State().OnTrial {
		if slices.ContainsFunc(c.state.Diagnosis.GetOnTrial(), func(o *metapb.Poison) bool { return proto.Equal(o, p) }) {
			source := proto.CloneOf(p.Record.Source)
			source.Content = nil
			skips = append(skips, &metapb.Skip{Poison: &metapb.Poison{Record: &metapb.FailedRecord{Source: source}}})
		}
	}
	return skips
}

// statefulOperators returns diagnosis.Config.Stateful. A plan lists an operator after its inputs.
func statefulOperators(plan *metapb.Plan) map[string]bool {
	stateful := map[string]bool{}
	for _, op := range plan.Operators {
		if op.Kind == metapb.OperatorKind_OPERATOR_KIND_ENUMERATOR {
			continue // no record depends on the keyed state of an enumerator
		}
		keyed := func(s *metapb.State) bool { return s.Kind < metapb.StateKind_STATE_KIND_TIMER }
		behind := func(in *metapb.Input) bool { return stateful[plan.Operators[in.From].Uid] }
		stateful[op.Uid] = slices.ContainsFunc(op.States, keyed) || slices.ContainsFunc(op.Inputs, behind)
	}
	return stateful
}

// persistDiagnosis writes the state of the diagnosis, unless it is unchanged.
func (c *Core) persistDiagnosis() {
	if proto.Equal(c.Diagnosis.State(), cmp.Or(c.diagnosed, &metapb.Diagnosis{})) {
		return
	}
	d := proto.CloneOf(c.Diagnosis.State())
	c.diagnosed = d
	c.write(d, func(err error) {
		if err == nil {
			c.state.Diagnosis = d
		}
	})
}

// diagnoseFailures shows the failures in an event to the diagnosis, and returns the event with its
// verdicts. The execution graph sees a failure afterwards, because the diagnosis may excuse it.
func (c *Core) diagnoseFailures(event execgraph.Event) execgraph.Event {
	switch e := event.(type) {
	case execgraph.Status:
		c.diagnoseStatus(&e)
		return e
	case execgraph.WorkerExited:
		c.diagnoseExit(&e)
		return e
	case execgraph.Registered:
		for i := range e.Exited {
			c.diagnoseExit(&e.Exited[i])
		}
		for i := range e.Executions {
			c.diagnoseStatus(&e.Executions[i])
		}
	}
	return event
}

// attemptOfRegion describes the attempt of x's region for the diagnosis.
func (c *Core) attemptOfRegion(x execgraph.Execution) diagnosis.Attempt {
	host, fits := c.fitsElsewhere(x.TaskManager)
	return diagnosis.Attempt{
		Region: c.Graph.RegionOf(x.Subtask.Vertex), Running: x.States[execgraph.TaskRunning], Restarts: c.Graph.Restarts(),
		TaskManager: x.TaskManager, Host: host, Movable: fits && !c.storeFailsForAll(),
	}
}

// diagnoseStatus passes the failure of an operator to the diagnosis, and adds the verdict to s.
// Failures of attempts that are being cancelled are consequences of something else, but for a
// function that has hung until then.
func (c *Core) diagnoseStatus(s *execgraph.Status) {
	x, ok := c.Graph.Execution(s.Subtask)
	r := s.Record
	if !ok || r == nil {
		return
	}
	x.TaskManager = cmp.Or(x.TaskManager, s.TaskManager) // the graph has no attempts during a takeover
	at, current := c.attemptOfRegion(x), x.Execution == s.Execution && x.State.Live()
	if r.Kind == metapb.FailedRecord_KIND_HANG {
		if current {
			c.diagnose(diagnosis.WorkerEnded{
				Attempts: []diagnosis.Attempt{at}, Kind: r.Kind, Records: []*metapb.FailedRecord{r},
			})
		}
		return
	}
	current = current && x.State != execgraph.Canceling
	state, _ := c.Graph.State()
	if state == execgraph.Reconciling {
		regions := c.state.Incarnation.GetRegions()
		current = at.Region < len(regions) && regions[at.Region].Number == uint64(s.Incarnation)
	}
	if current && s.State == execgraph.TaskFailed && s.Peer == 0 {
		v := c.diagnose(diagnosis.Failed{
			Attempt: at, Record: r, Fatal: s.Fatal, Stale: state == execgraph.Reconciling, Skips: c.cfg.Skips(),
		})
		s.Excused, s.Fatal, s.Note = v.excused, s.Fatal && !v.excused, strings.Join(v.notes, "; ")
	}
}

// diagnoseExit passes the end of the job's current worker on a TaskManager to the diagnosis, and adds
// the verdict to w.
func (c *Core) diagnoseExit(w *execgraph.WorkerExited) {
	if mine, ok := c.Graph.WorkerOn(w.TaskManager); !ok || mine.ID != w.ID || w.UserError {
		return
	}
	e, g := diagnosis.WorkerEnded{Kind: w.Kind, Records: w.Records}, c.Graph.Job()
	for _, id := range g.Subtasks() {
		x, _ := c.Graph.Execution(id)
		if x.TaskManager != w.TaskManager || !x.State.Live() {
			continue
		}
		at := c.attemptOfRegion(x)
		i := slices.IndexFunc(e.Attempts, func(a diagnosis.Attempt) bool { return a.Region == at.Region })
		if i < 0 {
			i, e.Attempts = len(e.Attempts), append(e.Attempts, at)
		}
		// The region that has the record in work comes first.
		if len(w.Records) > 0 && slices.ContainsFunc(g.Vertices[id.Vertex].Operators, func(o int) bool {
			return g.Plan.Operators[o].Uid == w.Records[0].Uid
		}) {
			e.Attempts[0], e.Attempts[i] = e.Attempts[i], e.Attempts[0]
		}
	}
	w.Excused = c.diagnose(e).excused
}

// diagnoseCheckpoint passes the end of a checkpoint to the diagnosis.
func (c *Core) diagnoseCheckpoint(info coordinator.Info) {
	switch i := info.(type) {
	case coordinator.CheckpointCompletedInfo:
		c.diagnose(diagnosis.CheckpointCompleted{TriggeredAt: i.TriggeredAt, Passed: i.Passed})
	case coordinator.CheckpointFailedInfo:
		if i.Cause == coordinator.Expired && !c.Coordinator.Repairing() { // the diagnosis may restart the job
			c.diagnose(diagnosis.CheckpointExpired{})
		}
	}
}

// persistSkip completes and writes a skip. A deployment has only persisted skips (I54), so it waits
// for this write. Otherwise its attempts would fail at the record again.
func (c *Core) persistSkip(k *metapb.Skip, then func(error)) {
	k.JobId, k.SkippedAtMs, k.Folder = string(c.state.ID), c.now.UnixMilli(), c.cfg.SkippedDir
	c.skipWrites = append(c.skipWrites, k)
	c.hosts.blamed, c.hosts.skipped = true, true
	c.write(k, func(err error) {
		c.skipWrites = slices.DeleteFunc(c.skipWrites, func(other *metapb.Skip) bool { return other == k })
		if len(c.skipWrites) == 0 {
			for _, f := range c.afterSkips {
				f()
			}
			c.afterSkips = nil
		}
		then(err)
	})
}

// whenSkipsWritten calls f once no skip is being written.
func (c *Core) whenSkipsWritten(f func()) {
	if len(c.skipWrites) > 0 {
		c.afterSkips = append(c.afterSkips, f)
		return
	}
	f()
}

// isSkipped reports whether the skip of the record with this id is persisted.
func (c *Core) isSkipped(id string) bool { return containsSkip(c.cfg.Skips(), id) }

// containsSkip reports whether one of the skips is for the record with this id.
func containsSkip(skips []*metapb.Skip, id string) bool {
	return slices.ContainsFunc(skips, func(k *metapb.Skip) bool {
		return poison.ID(k.GetPoison().GetRecord().GetSource()) == id
	})
}

func (c *Core) skip(e Skip) {
	id := c.state.ID
	p, err := diagnosis.MaySkip(string(id), c.Diagnosis.State(), e.ID)
	switch state, _ := c.Graph.State(); {
	case c.isSkipped(e.ID):
		err = nil
	case c.ending != "" || state == execgraph.Failing:
		err = operations.ErrEnded
	case err != nil:
	case c.takeover != takeoverDone:
		err = api.NewError(api.ErrUnavailable, "JOB_BUSY", fmt.Sprintf("a new leader is taking over job %s", id),
			"try again in a moment")
	case c.Coordinator.Repairing():
		err = api.NewError(api.ErrUnavailable, "JOB_BUSY",
			fmt.Sprintf("job %s is repairing its checkpoint, from which a skip restarts it", id),
			"try again after its next checkpoint")
	default:
		c.persistSkip(&metapb.Skip{Poison: p, By: e.By, Reason: e.Reason}, func(err error) {
			c.resumeSkip()
			c.respond(e.Request, err)
		})
		return
	}
	c.respond(e.Request, err)
}

// resumeSkip makes the skips of the named record and of those on trial take effect, if they are persisted.
func (c *Core) resumeSkip() {
	c.endTrials()
	p := c.Diagnosis.State().Named
	if r := p.GetRecord().GetSource(); r != nil && c.isSkipped(poison.ID(r)) {
		c.diagnose(diagnosis.Skipped{Poison: p})
	}
}
