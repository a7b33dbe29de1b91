package jobcore

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/preload"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// This file tells package preload about the job, and the execution graph about the size of its state.

// preloadTrigger is the trigger id of the checkpoints that a preload asks for. Clients can't use
// it.
const preloadTrigger = ":fetch"

// canPreload reports whether a job may preload its state before it moves.
func canPreload(cfg Config, g *job.Graph) bool {
	return g.KeyedSlots() > 0 && !cfg.Settings.AllInline
}

// stateBytes implements execgraph.Config.StateBytes. A keyed vertex counts even if its size is unknown.
func (c *Core) stateBytes() []uint64 {
	byUID := map[string]uint64{}
	newest, _ := c.newestSnapshot()
	for _, op := range newest.GetOperators() {
		for _, s := range op.Subtasks {
			for _, r := range s.Runs {
				byUID[op.Uid] += r.Bytes
			}
		}
	}
	g := c.Graph.Job()
	sizes := make([]uint64, len(g.Vertices))
	for _, v := range g.Vertices {
		if g.Keyed(v.ID) {
			sizes[v.ID] = max(1, byUID[g.Head(v.ID).Uid])
		}
	}
	return sizes
}

// watchPreloads passes the job's situation to the preloading after an event that may have changed it.
func (c *Core) watchPreloads(event Event) {
	switch event.(type) {
	case preload.Event, coordinator.Acked: // a wide job has thousands of these
		return
	}
	if _, planned := c.Graph.Preloading(); c.watchCopies(event) || planned || !c.Preloads.Idle() {
		c.stepPreloads(preload.Tick{})
	}
}

// watchCopies updates c.copies, and reports whether the standby copies may have work.
func (c *Core) watchCopies(event Event) bool {
	switch event.(type) {
	case execgraph.Status, coordinator.SubtaskRunning, coordinator.Committed, coordinator.InputEnded:
		return false // each subtask sends these, and another event follows if they have changed the job
	}
	if c.copies = (preload.Placement{}); c.cfg.Graph.Copies && c.ending == "" {
		c.copies = c.placement(c.Graph.Copies())
	}
	return c.cfg.Graph.Copies
}

// mayBeContinued reports whether another job is likely to follow this one, which is ending. That job's
// workers then find the standby copies in the caches of this one's.
func (c *Core) mayBeContinued() bool {
	ofUpgrade := func(o *metapb.Operation) bool {
		return strings.HasPrefix(o.TriggerId, strings.TrimSuffix(api.UpgradeTrigger(""), "-"))
	}
	return c.ending == api.StateFailed || c.state.Intent.GetRetain() || slices.ContainsFunc(c.state.Operations, ofUpgrade)
}

func (c *Core) situation() preload.Situation {
	s := preload.Situation{
		Changing: c.Graph.Changing(), StandbyJob: c.IsStandby(), Refusal: c.CheckStandby(), Newest: c.Coordinator.Newest().Pointer,
		Copies: c.copies, KeepCopies: !c.TakenOver() || c.ending != "" && c.mayBeContinued(),
		CopiesIdle: c.Graph.CopiesIdle(c.now),
	}
	current := c.Graph.Plan()
	if c.Graph.StandbyReady() {
		s.Next = c.placement(current)
	}
	next, ok := c.Graph.Preloading()
	if !ok {
		return s
	}
	s.Next, s.Current, s.Deadline = c.placement(next), c.placement(current), next.Deadline
	s.Periodic = c.cfg.Settings.Checkpoint.Interval > 0
	s.MoveTakes = c.moveTakes(s.Newest)
	if c.Careful() { // the job keeps failing, and its checkpoints may have to wait
		s.Deadline = c.now
	}
	return s
}

func (c *Core) placement(p execgraph.Plan) preload.Placement {
	workers := make([]preload.Worker, len(p.Slots))
	for i, slot := range p.Slots {
		workers[i].TaskManager = slot.TaskManager
		if w, _ := c.Graph.WorkerOn(slot.TaskManager); w.Ready {
			workers[i].ID = w.ID
		}
	}
	return preload.Placement{Graph: p.Graph, Workers: workers}
}

// moveTakes returns a generous estimate of the time that a move needs after its preload. It waits
// for the checkpoint in progress, takes its own, stops the subtasks, and starts new ones.
func (c *Core) moveTakes(newest *metapb.CheckpointPointer) time.Duration {
	const stop = 5 * time.Second
	checkpoint := time.Duration(newest.GetDurationMs()) * time.Millisecond
	if id, since := c.Coordinator.Oldest(); id != 0 {
		checkpoint = max(checkpoint, c.now.Sub(since).Truncate(time.Second))
	}
	return 3*checkpoint + stop + 2*c.Graph.StartDuration()
}

// stepPreloads passes an event to the preloading, and acts on the effects.
func (c *Core) stepPreloads(e preload.Event) {
	for _, effect := range c.Preloads.Step(c.now, c.situation(), e) {
		c.emit(effect)
		switch f := effect.(type) {
		case preload.Round:
			c.beginRound(f)
		case preload.Keep: // not through the queue, where a newer checkpoint might subsume this one first
			c.stepCoordinator(coordinator.Kept{ID: stream.CheckpointID(f.Checkpoint)})
		case preload.Relocate:
			c.Send(execgraph.RelocateCopies{TaskManager: f.TaskManager, Slots: f.Slots})
		case preload.TakeCheckpoint:
			c.Send(coordinator.CheckpointRequested{TriggerID: preloadTrigger, Kind: stream.CheckpointBarrier, Once: true})
		case preload.Finished:
			if f.Shortfall != "" {
				c.emit(Note{api.Event{Type: api.EventWarning, Text: "the job moves before all of its state is fetched: " + f.Shortfall}})
			}
			c.Send(execgraph.Preloaded{})
		case preload.Done:
			c.respond(f.Request, f.Err)
		}
	}
}

// preloadStandby makes the workers of a standby load a checkpoint of the old job.
func (c *Core) preloadStandby(e PreloadStandby) {
	c.preloaded = e.Source
	c.stepPreloads(preload.Load{Request: e.Request, Checkpoint: e.Source.Metadata.CheckpointId})
}

// beginRound distributes the checkpoint of a round over its workers.
func (c *Core) beginRound(r preload.Round) {
	meta, options := c.newestSnapshot()
	if !r.FilesOnly {
		meta, options = c.preloaded.Metadata, c.preloaded.Options(c.record)
	}
	parts, err := c.distribution.of(meta, r.Graph, options)
	if err == nil {
		c.emit(Preload{r, meta, parts})
		return
	}
	for _, tm := range slices.Sorted(maps.Keys(r.Subtasks)) {
		c.Send(preload.Loaded{TaskManager: tm, Round: r.ID, Failure: fmt.Sprintf("checkpoint %d: %v", r.Checkpoint, err)})
	}
}

// distribution is the last distribution of a checkpoint over the subtasks of a round. The workers with
// standby copies begin their rounds of one checkpoint at different times.
type distribution struct {
	meta  *metapb.CheckpointMetadata
	graph *job.Graph
	parts map[job.SubtaskID]restore.Subtask
}

func (d *distribution) of(meta *metapb.CheckpointMetadata, g *job.Graph, o restore.Options) (map[job.SubtaskID]restore.Subtask, error) {
	if d.meta == meta && d.graph == g {
		return d.parts, nil
	}
	subtasks, err := restore.Plan(meta, g, o)
	if err != nil {
		return nil, err
	}
	*d = distribution{meta, g, map[job.SubtaskID]restore.Subtask{}}
	for _, s := range subtasks {
		d.parts[s.ID] = s
	}
	return d.parts, nil
}
