package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// State is the state of one checkpoint. A checkpoint is complete when its pointer, an entry in the
// HA store that names its _metadata, is persisted.
//
//	┌─────────┐ all acks ┌─────────┐ durable ┌────────────┐ committed ┌───────────┐  ┌──────────┐
//	│ pending │ ───────▶ │ storing │ ──────▶ │ committing │ ────────▶ │ completed │─▶│ subsumed │
//	└────┬────┘          └────┬────┘         └──┬──────┬──┘           └──▲─────▲──┘  └──────────┘
//	     │ declined, expired, │ not durable,    │      │ unknown         │     │ committed
//	     │ attempt lost       │ attempt lost    │      ▼           found │     │
//	     ▼                    ▼                 │   ┌──────────────┐     │  ┌──┴───────────┐
//	┌────────────────────────────┐   rejected   │   │ reading-back ├─────┘  │ recommitting │
//	│           failed           │ ◀────────────┘   └───▲──────┬───┘        └───▲──────┬───┘
//	└────────────────────────────┘                      │      └── not found ───┘      │
//	                                                    └───── unknown or rejected ────┘
//
// Once the first transaction that writes the pointer has had an unknown result, the checkpoint can
// no longer fail. A read that finds no pointer proves nothing, because that transaction may still
// be applied later. The checkpoint therefore alternates between recommitting and reading-back until
// the pointer exists (I4).
//
// If a subtask's attempt is lost while the pointer is being committed, the checkpoint is not
// aborted, because all acked state is durable. A restore waits for the result of the commit (I5).
type State uint8

// The states of a checkpoint.
const (
	Pending      State = iota + 1 // acks are missing
	Storing                       // _metadata is being written
	Committing                    // the first transaction that writes the pointer is in progress
	ReadingBack                   // the transaction's result is unknown; the pointer is being read
	Recommitting                  // the pointer was not found; the transaction is being repeated
	Complete                      // the pointer is persisted, so recovery may use the checkpoint
	Subsumed                      // newer checkpoints have replaced it
	Aborted                       // the checkpoint will never complete
	states
)

var stateNames = [states]string{
	"", "pending", "storing", "committing", "reading-back", "recommitting", "completed", "subsumed", "failed",
}

// String returns the name of the state.
func (s State) String() string {
	if s > 0 && s < states {
		return stateNames[s]
	}
	return fmt.Sprintf("state-%d", uint8(s))
}

// stateMoves lists every transition that is possible; all others are bugs.
var stateMoves = [states][]State{
	Pending:      {Storing, Aborted},
	Storing:      {Committing, Aborted},
	Committing:   {Complete, ReadingBack, Aborted},
	ReadingBack:  {Complete, Recommitting},
	Recommitting: {Complete, ReadingBack},
	Complete:     {Subsumed},
	Subsumed:     {},
	Aborted:      {},
}

// stateTable formats stateMoves with one line for each state.
func stateTable() string {
	var b strings.Builder
	for s := Pending; s < states; s++ {
		fmt.Fprintf(&b, "%v:", s)
		for _, to := range stateMoves[s] {
			fmt.Fprintf(&b, " %v", to)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// final reports whether p will be the job's last checkpoint if p completes.
func (p *checkpoint) final() bool {
	return p.kind == stream.TerminalBarrier || p.kind == stream.StopBarrier
}

// abortable reports whether a checkpoint in this state can still be aborted, which is possible
// until the transaction that completes it is sent to the HA store.
func (s State) abortable() bool { return s == Pending || s == Storing }

// part is one subtask's contribution to a checkpoint.
type part struct {
	execution  job.Execution
	operators  []*metapb.OperatorSnapshot // nil until acked
	stillReads []string
	acked      bool
	ackedAt    time.Time
	newBytes   uint64
	timings    Timings
}

// checkpoint is a checkpoint in progress.
type checkpoint struct {
	id          stream.CheckpointID
	kind        stream.BarrierKind
	state       State
	triggeredAt time.Time
	ackedAt     time.Time
	deadline    time.Time // when the checkpoint expires, if it is still pending or storing
	// timeSlice is how long this checkpoint may delay a periodic checkpoint. The field grace is how
	// long this checkpoint may delay another request. A savepoint that exceeds either limit may be
	// aborted (see attempts.go). A full checkpoint has both fields set too, but is not aborted for
	// exceeding them. For all other checkpoints both fields are zero.
	timeSlice time.Duration
	grace     time.Duration
	parts     []part // sorted by subtask
	missing   int    // number of subtasks that have not acked
	newBytes  uint64
	// unverified says that at least one ack lists state files that have not been read since they were
	// restored. Such files may be damaged.
	unverified bool
	unrepaired string // why a subtask could not repair a damaged sorted run, or ""
	// The field passed is the id of a record that is suspected of making the job fail. It is "" unless
	// a source has read that record before this checkpoint's barrier (Acked.Passed). If the checkpoint
	// completes, the job has processed the record without failing.
	passed       string
	closes       bool // its barrier closes a phase of a source; see closing.go
	defersTimers bool // DeferTimers has been sent
	// The field released has the plan indexes of the operators that subtasks may stop waiting for
	// (PhaseReported.HeldFor). For example, a source may wait for a join until the join has all rows
	// of its table. The wait ends when this checkpoint has closed the source's phase. The coordinator
	// then sends the indexes in NotifyCompleted.Released.
	released []int
	// backlogs has the plan indexes of the joins that still had results to emit when the barrier
	// passed them (Acked.Backlog).
	backlogs   []int
	maxTimings Timings
	// deletes lists subsumed checkpoints. Their pointers are deleted in the same transaction that
	// writes the pointer of this checkpoint.
	deletes  []stream.CheckpointID
	requests []request                  // the requests that this checkpoint satisfies
	metadata *metapb.CheckpointMetadata // set when the checkpoint enters the state Storing
	pointer  *metapb.CheckpointPointer  // set when it enters Committing
}

func (p *checkpoint) enter(to State) {
	if !slices.Contains(stateMoves[p.state], to) {
		panic(fmt.Sprintf("weir: BUG: checkpoint %d moves from %v to %v", p.id, p.state, to))
	}
	p.state = to
}

// part returns the contribution of subtask s to checkpoint p, or nil if s does not take part in p.
func (p *checkpoint) part(s job.SubtaskID) *part {
	i, ok := slices.BinarySearchFunc(p.parts, s, func(a part, b job.SubtaskID) int {
		return a.execution.Subtask.Compare(b)
	})
	if !ok {
		return nil
	}
	return &p.parts[i]
}

// executions returns the executions that take part in p.
func (p *checkpoint) executions() []job.Execution {
	all := make([]job.Execution, len(p.parts))
	for i := range p.parts {
		all[i] = p.parts[i].execution
	}
	return all
}

// updateMaxTimings raises each of p's maximum timings to the value in t, if that is larger.
func (p *checkpoint) updateMaxTimings(t Timings) {
	p.maxTimings.StartDelay = max(p.maxTimings.StartDelay, t.StartDelay)
	p.maxTimings.Alignment = max(p.maxTimings.Alignment, t.Alignment)
	p.maxTimings.Sync = max(p.maxTimings.Sync, t.Sync)
	p.maxTimings.Async = max(p.maxTimings.Async, t.Async)
	p.maxTimings.LongestStall = max(p.maxTimings.LongestStall, t.LongestStall)
}

// metadataObject returns the name of a checkpoint's _metadata, relative to the job's checkpoint
// folder.
func metadataObject(id stream.CheckpointID) string { return id.String() + "/_metadata" }
