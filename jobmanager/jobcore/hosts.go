package jobcore

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/storecheck"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/stream"
)

// This file tells the blocklist which hosts may have caused the job's failures, and runs the check of
// the checkpoint store.

// hostHealth is what the Core remembers for that.
type hostHealth struct {
	createdAt    time.Time
	waitingSince time.Time // the last storecheck.Waiting
	incident     int       // the last one that was reported to the blocklist
	// A completed checkpoint resets these fields.
	blamed    bool            // a JobRecovered is due
	skipped   bool            // a record was skipped
	repeats   int             // failures that sameFault has excused
	declining map[string]bool // TaskManagers on which subtasks have declined checkpoints
}

const (
	// maxSpares limits the TaskManagers outside the job that probe its store.
	maxSpares = 8
	// maxRepeats limits the excuses of sameFault, so that the restart strategy ends a job that fails everywhere.
	maxRepeats = 2
	// storeProof is the reason for the block of a TaskManager that can't use the store.
	storeProof = "the job can't use its checkpoint store there"
)

func (c *Core) offers() []taskmanagers.Offer {
	if c.cfg.Open == nil {
		return nil
	}
	return c.cfg.Open()
}

// fitsElsewhere returns the host of a TaskManager, and whether other hosts have room for the job.
func (c *Core) fitsElsewhere(taskManager string) (host string, fits bool) {
	offers := c.offers()
	w, _ := c.Graph.WorkerOn(taskManager)
	host = w.Host
	if i := slices.IndexFunc(offers, func(o taskmanagers.Offer) bool { return o.TaskManager == taskManager }); i >= 0 {
		host = offers[i].Host
	}
	owned, room := c.Graph.Slots(), 0
	for _, o := range offers {
		if o.Host != host {
			room += o.Free + owned[o.TaskManager]
		}
	}
	return host, room >= c.Graph.Wanted().Slots()
}

// stateAtRisk reports whether a restart might lose state (I53).
func (c *Core) stateAtRisk() bool {
	return c.Coordinator.StateAtRisk() || c.Coordinator.FolderMissing()
}

func (c *Core) storeFailsForAll() bool {
	return c.Stores.Fails(storecheck.Leader) && !c.Stores.Works(c.now)
}

// blame reports a failure to the blocklist, unless it may come from a store that fails for all.
func (c *Core) blame(e taskmanagers.JobFailed) {
	if c.Stores.AtFault(e.TaskManager) && e.Peer == "" {
		e.Local, e.Proof = true, storeProof
	}
	if e.Proof == "" && c.storeFailsForAll() {
		return
	}
	e.Job = c.state.ID
	c.hosts.blamed = true
	c.emit(e)
}

// sameFault implements execgraph.Config.SameFault. It takes a repetition to find a sick host, or the
// sick end of a link, so the repetition is not counted if the job can then move.
func (c *Core) sameFault(previous, next execgraph.Failure) bool {
	if !c.hosts.blamed || c.hosts.repeats >= maxRepeats || c.storeFailsForAll() {
		return false
	}
	for _, tm := range []string{next.TaskManager, next.Peer} {
		if tm == "" || tm != previous.TaskManager && tm != previous.Peer {
			continue
		}
		if host, fits := c.fitsElsewhere(tm); host != "" && fits {
			c.hosts.repeats++
			return true
		}
	}
	return false
}

// blameFailure blames the host of the first failure of each incident.
func (c *Core) blameFailure(r execgraph.RegionFailed) {
	f := r.Failure
	if f.Peer != "" && !f.Stalled { // a link also breaks if the subtask at its other end fails
		if i := slices.IndexFunc(f.Others, func(o execgraph.Failure) bool { return o.Peer == "" }); i >= 0 {
			f = f.Others[i]
		}
	}
	if r.Incident <= c.hosts.incident || f.TaskManager == "" || f.Excused {
		return
	}
	c.hosts.incident = r.Incident
	e := taskmanagers.JobFailed{TaskManager: f.TaskManager, Peer: f.Peer, Local: f.Local}
	switch {
	case f.Stalled && f.Peer != "":
		e.Proof = "the job's workers there can't reach each other"
	case f.Stalled:
		e.Proof = "the job's worker does not start there"
	case f.Repeated:
		e.Proof = "the job has failed there twice in a row"
	}
	c.blame(e)
}

// observe notes what an event says about the hosts, before a state machine gets it.
func (c *Core) observe(event Event) {
	switch e := event.(type) {
	case execgraph.Status:
		x, _ := c.Graph.Execution(e.Subtask)
		if e.State == execgraph.TaskFailed && e.Peer == 0 && !e.Fatal && x.Execution == e.Execution && x.State != execgraph.Canceling {
			c.stepStores(storecheck.Failed{})
		}
	case execgraph.WorkerExited:
		switch w, ok := c.Graph.WorkerOn(e.TaskManager); {
		case !ok || w.ID != e.ID || c.ending != "":
		case !c.Graph.HasSlot(e.TaskManager):
			if slices.Contains(c.Graph.Copies().Slots, execgraph.Slot{TaskManager: e.TaskManager}) {
				text := fmt.Sprintf("the worker with standby copies on TaskManager %s has ended: %s", e.TaskManager, e.Reason)
				c.emit(Note{api.Event{Type: api.EventWarning, Text: text}})
			}
		case !w.Ready && c.Graph.Slots()[e.TaskManager] == 0:
			// No region fails if a worker does not start in a slot that a move or a rescale prepares.
			c.blame(taskmanagers.JobFailed{TaskManager: e.TaskManager, Local: true, Proof: "the job's worker does not start there"})
		}
	case coordinator.Declined:
		if _, pending := c.Coordinator.Acks(e.ID); pending {
			x, _ := c.Graph.Execution(e.Execution.Subtask)
			c.hosts.declining[x.TaskManager] = true
		}
	}
}

// observeCheckpoint notes the end of a checkpoint.
func (c *Core) observeCheckpoint(info coordinator.Info) {
	switch i := info.(type) {
	case coordinator.CheckpointCompletedInfo:
		c.stepStores(storecheck.Reset{})
		set := c.cfg.Settings.Checkpoint
		c.Send(execgraph.CheckpointCompleted{NextDue: c.now.Add(max(set.Interval, set.MinPause))})
		clear(c.hosts.declining)
		// A checkpoint may complete after its subtasks have failed.
		if state, _ := c.Graph.State(); c.hosts.blamed && state == execgraph.Running {
			c.emit(taskmanagers.JobRecovered{
				Job: c.state.ID, TaskManagers: slices.Sorted(maps.Keys(c.Graph.Slots())), Skipped: c.hosts.skipped,
			})
			c.hosts.blamed, c.hosts.skipped, c.hosts.repeats = false, false, 0
		}
	case coordinator.CheckpointFailedInfo:
		if i.Cause == coordinator.SubtaskRefused || i.Cause == coordinator.MetadataLost {
			c.stepStores(storecheck.Failed{})
		}
	}
}

// checkpointsFail restarts the job after too many failed checkpoints, unless another leader will help.
func (c *Core) checkpointsFail(f coordinator.FailJob) {
	works, slots := c.Stores.Works(c.now), c.Graph.Slots()
	maps.DeleteFunc(c.hosts.declining, func(tm string, _ bool) bool { return slots[tm] == 0 }) // the job has left it
	if works && len(c.hosts.declining) == 0 && c.Stores.Fails(storecheck.Leader) && c.mayStepDown() {
		return
	}
	c.Send(execgraph.FailRegions{Reason: f.Reason})
	for _, tm := range slices.Sorted(maps.Keys(c.hosts.declining)) {
		switch {
		case !works:
		case c.Stores.Fails(tm):
			c.blame(taskmanagers.JobFailed{TaskManager: tm, Local: true, Proof: storeProof})
		case c.hosts.blamed || len(c.hosts.declining) > 1:
			c.blame(taskmanagers.JobFailed{TaskManager: tm})
		default:
			c.blame(taskmanagers.JobFailed{TaskManager: tm, Proof: "the job's checkpoints have failed there repeatedly"})
		}
	}
	clear(c.hosts.declining)
}

func (c *Core) mayStepDown() bool { return c.cfg.MayStepDown != nil && c.cfg.MayStepDown() }

// stepStores passes an event to the check of the store, and acts on the effects.
func (c *Core) stepStores(e storecheck.Event) {
	if c.ending != "" {
		e = storecheck.Reset{}
	}
	for _, effect := range c.Stores.Step(c.now, e) {
		if f, ok := effect.(storecheck.Lost); ok {
			c.leave(f)
		} else {
			c.emit(effect)
		}
	}
}

// leave takes the job off a TaskManager that can't use the store. If subtasks run there, the exit of
// their worker is the failure that blocks it.
func (c *Core) leave(f storecheck.Lost) {
	kill := execgraph.KillWorker{TaskManager: f.TaskManager, Reason: f.Reason}
	block := taskmanagers.JobFailed{TaskManager: f.TaskManager, Local: true, Proof: storeProof}
	persisted := c.state.Statistics.GetIntegrity()
	switch {
	case c.Coordinator.FolderMissing() && c.Stores.AtFault(storecheck.Leader):
		c.blame(block) // the next leader moves the job if it finds the folder
	case c.stateAtRisk():
	case c.Loading() && len(persisted.GetDamaged()) == 0 && !persisted.GetSuspected():
		// No region fails before the takeover has ended, which it may do only under the next leader.
		c.blame(block)
		c.Send(kill)
	case c.Graph.RunsOn(f.TaskManager):
		c.Send(kill)
	default:
		c.blame(block)
	}
}

// watchWaits tells the check of the store since when the job has waited for work that needs the store.
func (c *Core) watchWaits() {
	_, since := c.Coordinator.Oldest()
	switch {
	case c.Loading():
		since = c.hosts.createdAt
	case since.IsZero():
		since = c.Graph.DeployingSince()
	}
	if !since.Equal(c.hosts.waitingSince) {
		c.hosts.waitingSince = since
		c.stepStores(storecheck.Waiting{Since: since})
	}
}

// storeRoles implements storecheck.Config.Roles.
func (c *Core) storeRoles() map[string]storecheck.Role {
	roles := map[string]storecheck.Role{}
	for tm := range c.Graph.Slots() {
		roles[tm] = storecheck.Member
	}
	for _, id := range c.Graph.Job().Subtasks() {
		if x, _ := c.Graph.Execution(id); x.State == execgraph.Deploying || x.State == execgraph.Initializing {
			roles[x.TaskManager] = storecheck.Awaited
		}
	}
	oldest, _ := c.Coordinator.Oldest()
	for _, p := range c.Coordinator.Parts(oldest) {
		if x, _ := c.Graph.Execution(p.Subtask); p.AckedAt.IsZero() && x.State.Live() {
			roles[x.TaskManager] = storecheck.Awaited
		}
	}
	if c.Loading() { // the graph has no slots yet
		for _, tm := range c.state.Incarnation.GetTaskmanagers() {
			roles[tm] = storecheck.Member
		}
	}
	spares := slices.DeleteFunc(slices.Clone(c.offers()), func(o taskmanagers.Offer) bool { return roles[o.TaskManager] != 0 })
	slices.SortStableFunc(spares, func(a, b taskmanagers.Offer) int { return cmp.Compare(b.Free, a.Free) })
	for _, o := range spares[:min(len(spares), maxSpares)] {
		roles[o.TaskManager] = storecheck.Spare
	}
	return roles
}

// catchUpCheckpoints is called when subtasks are adopted. If the job has stood still, its results must
// not wait for another interval.
func (c *Core) catchUpCheckpoints() {
	n, interval := len(c.state.Pointers), c.cfg.Settings.Checkpoint.Interval
	if interval == 0 || c.Careful() || n > 0 && c.state.Pointers[n-1].Terminal {
		return
	}
	since := c.record.SubmittedAtMs
	if n > 0 {
		since = c.state.Pointers[n-1].CompletedAtMs
	}
	if c.now.Sub(time.UnixMilli(since)) >= interval+c.cfg.StallTimeout {
		c.Send(coordinator.CheckpointRequested{TriggerID: "overdue", Kind: stream.CheckpointBarrier, Once: true})
	}
}
