package coordinator

import (
	"fmt"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Info is one entry of the checkpoint history. The log, the metrics, the REST API and tests all
// take their values from these entries.
type Info interface {
	// String returns one line for the log.
	String() string
	info()
}

// CheckpointTriggeredInfo reports that a checkpoint has been triggered.
type CheckpointTriggeredInfo struct {
	ID       stream.CheckpointID
	Kind     stream.BarrierKind
	At       time.Time
	Subtasks int
}

// CheckpointCompletedInfo reports that a checkpoint has completed.
type CheckpointCompletedInfo struct {
	ID            stream.CheckpointID
	Kind          stream.BarrierKind
	TriggeredAt   time.Time
	Duration      time.Duration // from the trigger until the commit in the HA store
	Acked         time.Duration // from the trigger until the last ack
	Subtasks      int
	NewBytes      uint64 // bytes written for this checkpoint
	StateBytes    uint64 // total size of keyed state, operator state and in-flight records
	MetadataBytes uint64
	// The field Passed is the id of a record that was suspected of making the job fail. The field is
	// set only if this checkpoint proves that the job has processed that record without failing.
	// Otherwise it is "". See Acked.Passed.
	Passed string
	// Each of these is the maximum over all subtasks.
	StartDelay, Alignment, Sync, Async, LongestStall time.Duration
	Parts                                            []PartInfo
}

// PartInfo holds the stats of one subtask's contribution to a checkpoint.
type PartInfo struct {
	Subtask    job.SubtaskID
	AckedAt    time.Time // zero if the subtask has not acked
	NewBytes   uint64
	StateBytes uint64
	InFlight   uint64 // bytes of the records that the barrier overtook at this subtask
	Timings    Timings
}

func (p *checkpoint) partInfos() []PartInfo {
	all := make([]PartInfo, len(p.parts))
	for i := range p.parts {
		t := &p.parts[i]
		all[i] = PartInfo{Subtask: t.execution.Subtask, AckedAt: t.ackedAt, NewBytes: t.newBytes, Timings: t.timings}
		all[i].StateBytes = stateBytes(&metapb.CheckpointMetadata{Operators: t.operators})
		all[i].InFlight = inFlight(t.operators)
	}
	return all
}

// CheckpointFailedInfo reports that a checkpoint has been aborted.
type CheckpointFailedInfo struct {
	ID          stream.CheckpointID
	Kind        stream.BarrierKind
	TriggeredAt time.Time
	Duration    time.Duration
	Cause       Cause
	Reason      string
	Acks, Of    int
	Consecutive int // consecutive failures that count against TolerableFailures
	Parts       []PartInfo
}

// CheckpointSubsumedInfo reports that newer checkpoints have replaced a checkpoint, and that it has
// been removed from the HA store.
type CheckpointSubsumedInfo struct {
	ID stream.CheckpointID
}

// CheckpointDamagedInfo reports that a checkpoint is damaged and will not be restored.
type CheckpointDamagedInfo struct {
	ID     stream.CheckpointID
	Reason string
}

func (i CheckpointTriggeredInfo) String() string {
	return fmt.Sprintf("%v triggered (%v) for %d subtasks", i.ID, i.Kind, i.Subtasks)
}

func (i CheckpointCompletedInfo) String() string {
	return fmt.Sprintf("%v completed (%v) in %v: %d subtasks, %d bytes new, %d bytes of state",
		i.ID, i.Kind, i.Duration, i.Subtasks, i.NewBytes, i.StateBytes)
}

func (i CheckpointFailedInfo) String() string {
	return fmt.Sprintf("%v failed (%v) after %v with %d of %d acks: %v: %s",
		i.ID, i.Kind, i.Duration, i.Acks, i.Of, i.Cause, i.Reason)
}

func (i CheckpointSubsumedInfo) String() string { return fmt.Sprintf("%v subsumed", i.ID) }

func (i CheckpointDamagedInfo) String() string {
	return fmt.Sprintf("%v is damaged and was passed over: %s", i.ID, i.Reason)
}

// OrphansInfo reports that orphaned objects were found and are being deleted.
type OrphansInfo struct{ Objects int }

func (i OrphansInfo) String() string {
	return fmt.Sprintf("%d objects that nobody lists are deleted", i.Objects)
}

func (OrphansInfo) info()             {}
func (CheckpointTriggeredInfo) info() {}
func (CheckpointCompletedInfo) info() {}
func (CheckpointFailedInfo) info()    {}
func (CheckpointSubsumedInfo) info()  {}
func (CheckpointDamagedInfo) info()   {}
