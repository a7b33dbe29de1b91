package lineages

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// The faulty programs. Any other name stands for a correct program.
const (
	failing      = "failing"      // fails before each checkpoint
	flaky        = "flaky"        // fails at about the time of its first checkpoint
	silent       = "silent"       // runs, but never acks a checkpoint
	incompatible = "incompatible" // can't restore the state of other programs
)

// plan is the plan of every job. The first subtask of its single operator acts as source, keyed
// operator and transactional sink. A rescale adds or removes a second one, which has no state.
var plan = &metapb.Plan{FormatVersion: 1, Name: "sim", Operators: []*metapb.Operator{
	{Uid: "source", Name: "source", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
}}

// cut is the state of a subtask at a barrier. It has read one record since the previous cut, and
// the sink has prepared the result.
type cut struct {
	previous      *cut
	position      int // the source's position
	by            *facts
	files         []file // the job's own files have no Folder
	last          bool   // the input has ended
	published     bool
	completedAtMs int64 // of its checkpoint
	waits         bool  // results wait in the second sink
	neverFull     bool  // it is taken for a savepoint or at the job's end
}

// subtask models one attempt of a job's first subtask. It also reports for the second one.
type subtask struct {
	process
	*master
	executions []job.Execution
	running    bool
	barriers   stream.CheckpointID // id of the newest barrier
	newest     *cut
	runs       []file
}

// deploy starts an attempt from the snapshot at the path at, which is empty for a job without
// state. The attempt never starts if the worker has been killed.
func (m *master) deploy(executions []job.Execution, at string) {
	t := &subtask{process: process{dead: m.worker == 0}, master: m, executions: executions}
	s := m.snapshots[m.real(at)]
	if s == nil && at != "" && !m.excused(file{Folder: at}) {
		m.fail("I34", "%s is deployed with %s, which is gone", m.id, at)
	}
	m.task = t
	t.later(m.latency(), func() { t.start(s, at) })
}

// start restores the snapshot s, which is read at the path at. s is nil for a job without state.
func (t *subtask) start(s *snapshot, at string) {
	if at != "" {
		// checkSnapshots decides whether a file may be missing.
		if damaged := s == nil || !t.whole(s, at); damaged || !t.reachable(at) {
			t.facts.disturbed = t.facts.disturbed || damaged
			t.end(execgraph.TaskFailed, "the state can't be read")
			return
		}
		if t.newest, t.runs = s.cut, s.files; s.job != t.id {
			t.runs = t.listed(s, at)
		}
	}
	t.running, t.changed = true, true
	t.checkRestored(t.facts, t.newest)
	t.reportStatus(execgraph.TaskRunning, "")
	if t.facts.output.ends {
		t.endInput()
	}
	if p := t.facts.program; p == failing || p == flaky && t.faulty {
		t.later(t.upTo(2*min(t.checkpoints.Interval+time.Second/10, 3*time.Second)), func() {
			t.end(execgraph.TaskFailed, "the program has a bug")
		})
	}
}

// later runs f after d, unless the subtask or its leader has ended by then.
func (t *subtask) later(d time.Duration, f func()) {
	t.after(&t.leader.process, d, func() {
		if !t.dead {
			f()
		}
	})
}

// report sends the event that newEvent makes for each execution.
func (t *subtask) report(newEvent func(job.Execution) jobcore.Event) {
	t.later(t.latency(), func() {
		for _, x := range t.executions {
			t.feed(newEvent(x))
		}
	})
}

func (t *subtask) reportStatus(state execgraph.ExecutionState, failure string) {
	for _, x := range t.executions {
		t.feed(execgraph.Status{Execution: x, TaskManager: taskManager, State: state, Failure: failure, Fatal: t.lostDeletes != nil})
	}
}

// end stops the attempt, and reports that unless it has ended before.
func (t *subtask) end(state execgraph.ExecutionState, failure string) {
	if !t.dead {
		t.dead = true
		t.soon(func() { t.reportStatus(state, failure) })
	}
}

func (t *subtask) endInput() {
	t.report(func(x job.Execution) jobcore.Event { return coordinator.InputEnded{Execution: x} })
}

// barrier takes a snapshot and acks it. Each snapshot writes one file, which either adds to the
// earlier files or replaces some of them, as a merge does.
func (t *subtask) barrier(b stream.Barrier) {
	if p := t.facts.program; p == failing || p == silent || b.ID < t.barriers {
		return
	}
	t.barriers = b.ID
	if !t.reachable(t.folder) {
		t.report(func(x job.Execution) jobcore.Event {
			return coordinator.Declined{ID: b.ID, Execution: x, Reason: "upload failed"}
		})
		return
	}
	kept := len(t.runs)
	if b.Kind == stream.FullBarrier {
		kept = 0
	} else if kept > 5 || t.chance(t.merge) {
		kept = t.rng.IntN(kept + 1)
	}
	name := fmt.Sprintf("shared/%v-%d", t.executions[0].Attempt, b.ID)
	t.checkChange(t.folder, name)
	t.files[file{Folder: t.folder, Name: name}] = true
	t.runs = append(slices.Clone(t.runs[:kept]), file{Name: name})
	t.newest = &cut{
		previous: t.newest, position: t.newest.at() + 1, by: t.facts, files: t.runs,
		neverFull: b.Kind != stream.CheckpointBarrier && b.Kind != stream.FullBarrier,
		last:      b.Kind == stream.TerminalBarrier && t.facts.output.ends,
	}
	t.newest.waits = t.losses && t.facts.program != bare && b.Kind != stream.TerminalBarrier && b.Kind != stream.StopBarrier
	t.cuts[b.ID] = t.newest
	runs := runsOf(t.runs)
	t.report(func(x job.Execution) jobcore.Event {
		state := &metapb.SubtaskSnapshot{Index: uint32(x.Subtask.Index)}
		if x.Subtask.Index == 0 {
			state.Runs = runs
		}
		return coordinator.Acked{
			ID: b.ID, Execution: x,
			Operators: []*metapb.OperatorSnapshot{{Uid: "source", Subtasks: []*metapb.SubtaskSnapshot{state}}},
		}
	})
}

// runsOf returns the entries with which _metadata lists files.
func runsOf(files []file) (runs []*metapb.Run) {
	for _, f := range files {
		attempt, _, _ := strings.Cut(path.Base(f.Name), "-")
		runs = append(runs,
			&metapb.Run{Id: f.Name, Attempt: attempt, BasePath: f.Folder, Files: []*metapb.RunFile{{Name: f.Name}}})
	}
	return runs
}

func (t *subtask) completed(n coordinator.NotifyCompleted) {
	t.publish(t.facts.output, t.cuts[n.ID])
	if n.Terminal {
		t.report(func(x job.Execution) jobcore.Event { return coordinator.Committed{ID: n.ID, Execution: x} })
	}
}

// at returns the position of the source, which is 0 without state.
func (c *cut) at() int {
	if c == nil {
		return 0
	}
	return c.position
}
