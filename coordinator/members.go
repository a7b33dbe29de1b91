package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/base/invariants"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// tookOver initializes the coordinator from the persisted state. It rebuilds the reference counts
// of files from the completed checkpoints. It skips all ids that the old leader had reserved,
// because barriers with those ids may still be in the channels (I7).
//
// If the terminal checkpoint has already completed, all that remains is for the sinks to commit it.
func (c *Coordinator) tookOver(e TookOver, effects []Effect) []Effect {
	c.next = e.Reserved + 1
	c.reserved = e.Reserved
	c.incarnation = e.Incarnation
	for _, done := range e.Completed {
		id := stream.CheckpointID(done.Pointer.CheckpointId)
		c.next = max(c.next, id+1)
		c.registry.open(id)
		if done.Metadata == nil {
			effects = append(effects, Report{CheckpointDamagedInfo{id, done.Problem}})
		} else {
			c.registry.addReferences(id, done.Metadata.Operators, done.Metadata.StillReads, "")
		}
		c.completed = append(c.completed, done)
	}
	c.reserved = max(c.reserved, c.next-1)
	c.source = e.Source
	effects = c.releaseSource(effects)
	if n := len(c.completed); n > 0 && c.completed[n-1].Pointer.Terminal {
		c.enter(PhaseCommitting) // no checkpoint follows, so no ids are reserved
		return effects
	}
	c.enter(PhaseStarting)
	return c.reserve(0, effects)
}

func (c *Coordinator) deployed(now time.Time, e Deployed, effects []Effect) []Effect {
	if c.phase >= PhaseFinished {
		return effects
	}
	if d := c.newestUsable(); d != nil {
		invariants.Check("I5", uint64(e.Restored) == d.Pointer.CheckpointId,
			"restored checkpoint %d, the newest completed is %d", e.Restored, d.Pointer.CheckpointId)
	}
	c.restarted = c.newestUsable() != nil && !e.Diagnosing
	effects = c.assign(now, e.Graph, e.Executions, e.StateIDs, e.NextStateID, deployed, effects)
	for _, x := range e.Executions {
		c.member(x).restores = e.Restored
	}
	return effects
}

// newestUsable returns the checkpoint from which recovery starts, or nil. That is the newest
// completed checkpoint that neither a takeover nor a restore has found damaged. Such damage is
// recorded as a nil Completed.Metadata. Unlike NewestWhole, newestUsable ignores the damage that
// the verification has found.
func (c *Coordinator) newestUsable() *Completed {
	for i := len(c.completed) - 1; i >= 0; i-- {
		if c.completed[i].Metadata != nil {
			return &c.completed[i]
		}
	}
	return nil
}

// adopted is the handler of the event Adopted, which lists attempts that have kept running without
// a leader. It records each attempt as the current one of its subtask. It also repeats two messages
// that the attempts may have missed: Abort and NotifyCompleted.
//
// The Abort covers all checkpoint ids that may have been triggered and can no longer complete. One
// of these checkpoints may belong to a stop, and a subtask stops processing when it acks such a
// checkpoint. Without the Abort, the subtask would stay stopped until the next barrier. In a job
// without periodic checkpoints, that barrier may never come.
//
// NotifyCompleted names the newest completed checkpoint. The old leader may have written that
// checkpoint's pointer, and died before it notified the subtasks. If the notification were not
// repeated, sinks would not commit until the next checkpoint completes.
func (c *Coordinator) adopted(now time.Time, e Adopted, effects []Effect) []Effect {
	if c.phase >= PhaseFinished {
		return effects
	}
	effects = c.assign(now, e.Graph, e.Executions, e.StateIDs, e.NextStateID, running, effects)
	newest := stream.CheckpointID(0)
	if n := len(c.completed); n > 0 {
		newest = stream.CheckpointID(c.completed[n-1].Pointer.CheckpointId)
	}
	kept := newest
	for _, p := range c.open { // don't abort a checkpoint that is being committed; it may complete
		kept = max(kept, p.id)
	}
	if used := c.next - 1; used > kept {
		effects = append(effects, Abort{
			First: kept + 1, Last: used, To: e.Executions, Reason: "the connection to the leader was lost",
		})
	}
	if newest > 0 {
		effects = c.notify(e.Executions, effects)
	}
	for _, x := range e.Executions {
		o := c.deferred[x]
		delete(c.deferred, x)
		if m := c.member(x); m != nil {
			m.committed = max(m.committed, o.committed)
		}
		if o.ended {
			effects = c.inputEnded(x, effects)
		}
	}
	return effects
}

// assign makes the given executions the current attempts of their subtasks, and recomputes the set
// of live attempts.
func (c *Coordinator) assign(
	now time.Time, g *job.Graph, executions []job.Execution, ids []*metapb.StateID, next uint32, status memberStatus,
	effects []Effect,
) []Effect {
	effects = c.loseAll(now, executions, "deployed again", effects)
	c.graph, c.stateIDs, c.nextStateID = g, ids, next
	old := c.members
	c.members = nil
	for _, s := range g.Subtasks() {
		m := member{execution: job.Execution{Subtask: s}, role: roleOf(g, s.Vertex)}
		if i, ok := find(old, s); ok {
			m = old[i]
		}
		c.members = append(c.members, m)
	}
	if !slices.EqualFunc(old, c.members, func(a, b member) bool { return a.execution.Subtask == b.execution.Subtask }) {
		// The job was rescaled, so the sinks' uncommitted transactions have been redistributed among the
		// subtasks. What a subtask had committed before says nothing about the transactions that it holds
		// now. The coordinator therefore forgets those commits.
		for i := range c.members {
			c.members[i].committed, c.members[i].restored = 0, 0
		}
	}
	for _, e := range executions {
		i, ok := find(c.members, e.Subtask)
		if !ok {
			panic(fmt.Sprintf("weir: BUG: %v is deployed but not in the graph", e.Subtask))
		}
		c.members[i].execution, c.members[i].status, c.members[i].phase = e, status, PhaseReported{}
		c.incarnation = max(c.incarnation, e.Incarnation)
	}
	maps.DeleteFunc(c.deferred, func(x job.Execution, _ earlyReports) bool { // drop the reports of replaced executions
		i, ok := find(c.members, x.Subtask)
		return !ok || x.Attempt.Less(c.members[i].execution.Attempt)
	})
	clear(c.attempts)
	c.assigned, c.inherited = true, false
	for i := range c.members {
		a := c.members[i].execution.Attempt
		c.assigned = c.assigned && a != job.Attempt{}
		c.inherited = c.inherited || a != job.Attempt{} && a.Epoch < c.identity.Epoch
		c.attempts[a.String()] = true
	}
	return effects
}

func roleOf(g *job.Graph, v job.VertexID) role {
	isSource := g.Head(v).Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE
	switch {
	case g.IsRoot(v) && isSource:
		return rootSource
	case g.IsRoot(v):
		return root
	case isSource:
		return source
	}
	return inner
}

func (c *Coordinator) inputEnded(e job.Execution, effects []Effect) []Effect {
	m := c.member(e)
	if m == nil || m.status == lost {
		return effects
	}
	effects = c.subtaskRunning(e, effects)
	m.status = ended
	return effects
}

func (c *Coordinator) subtaskRunning(e job.Execution, effects []Effect) []Effect {
	m := c.member(e)
	if m == nil || m.status != deployed {
		return effects
	}
	m.status, m.restored = running, m.restores
	if c.phase == PhaseCommitting {
		effects = c.notify([]job.Execution{e}, effects)
	}
	return effects
}

// CommittedBy returns an entry for each operator that commits results with checkpoints, such as a
// transactional sink. The key is the operator's uid. The value is the id of the newest checkpoint
// that all subtasks of the operator are known to have committed. The result is empty until the job
// has been deployed or adopted.
func (c *Coordinator) CommittedBy() map[string]uint64 {
	all := map[string]uint64{}
	for _, m := range c.members {
		id := uint64(max(m.committed, m.restored))
		for _, i := range c.graph.Vertices[m.execution.Subtask.Vertex].Operators {
			op := c.graph.Plan.Operators[i]
			if least, ok := all[op.Uid]; op.Commits && (!ok || id < least) {
				all[op.Uid] = id
			}
		}
	}
	return all
}

func (c *Coordinator) attemptsLost(now time.Time, e AttemptsLost, effects []Effect) []Effect {
	return c.loseAll(now, e.Executions, e.Reason, effects)
}

// loseAll marks the subtasks of the given executions as lost. It aborts each checkpoint in which a
// lost subtask takes part, so that the other subtasks stop waiting for that checkpoint's barrier
// (I11). A checkpoint whose pointer is being committed is not aborted, because it may be complete
// already.
func (c *Coordinator) loseAll(now time.Time, executions []job.Execution, reason string, effects []Effect) []Effect {
	someLost := false
	for _, e := range executions {
		i, ok := find(c.members, e.Subtask)
		// Mark the subtask as lost unless e is older than the subtask's current attempt. The execution
		// e is newer than the current attempt if e is being deployed to replace that attempt (see
		// assign).
		if ok && c.members[i].status != lost && !e.Attempt.Less(c.members[i].execution.Attempt) {
			c.members[i].status = lost
			someLost = true
		}
	}
	if !someLost {
		return effects
	}
	for _, p := range slices.Clone(c.open) {
		if !p.state.abortable() {
			continue
		}
		for i := range p.parts {
			if m := c.member(p.parts[i].execution); m == nil || m.status == lost {
				effects = c.abort(now, p, AttemptLost, c.name(p.parts[i].execution)+": "+reason, effects)
				break
			}
		}
	}
	switch c.phase {
	case PhaseRunning, PhaseDraining, PhaseEnding:
		c.enter(PhaseStarting)
	}
	return effects
}

// name returns the name of e's subtask for messages.
func (c *Coordinator) name(e job.Execution) string { return c.graph.SubtaskName(e.Subtask) }
