package api

import "time"

// Event is an entry in the history of a job.
type Event struct {
	Seq   uint64    `json:"seq,omitempty"` // sequence number, starting at 1; there may be gaps
	Time  time.Time `json:"time"`
	Epoch uint64    `json:"epoch"` // epoch of the leader that wrote the event
	Type  string    `json:"type"`
	Text  string    `json:"text,omitempty"` // human-readable description
	State string    `json:"state,omitempty"`
	// The following fields are set in checkpoint events.
	Checkpoint uint64 `json:"checkpoint,omitempty"`
	Bytes      uint64 `json:"bytes,omitempty"`
	DurationMS int64  `json:"duration-ms,omitempty"`
	// The following fields are set in failure and deployment events. A Recovery is computed from
	// them.
	Incident *Incident `json:"incident,omitempty"`
	Subtasks int       `json:"subtasks,omitempty"` // number of subtasks that were deployed
	Of       int       `json:"of,omitempty"`       // total number of subtasks of the job
	Replayed *uint64   `json:"replayed,omitempty"` // Recovery.Replayed for the deployed subtasks
}

// Incident holds the details of a failure event. The cause of the failure is in Event.Text.
type Incident struct {
	// Number identifies the incident. All parts of the job that fail for the same reason share it.
	// It is 0 if nothing is restarted after this failure.
	Number  int        `json:"number,omitempty"`
	Failure Failure    `json:"failure"`           // its Cause is left empty
	SeenAt  *time.Time `json:"seen-at,omitempty"` // last heartbeat of the lost process, if known
	DelayMS int64      `json:"delay,omitempty"`   // delay before the restart
}

// Types of events. Later versions may add others.
const (
	EventAccepted            = "ACCEPTED"
	EventState               = "STATE"
	EventDeployed            = "DEPLOYED"
	EventTakenOver           = "TAKEN_OVER"
	EventCheckpointCompleted = "CHECKPOINT_COMPLETED"
	EventCheckpointFailed    = "CHECKPOINT_FAILED"
	EventCheckpointVerified  = "CHECKPOINT_VERIFIED"
	EventFileDamaged         = "FILE_DAMAGED" // a file of the newest checkpoint is damaged or missing
	EventFileRepaired        = "FILE_REPAIRED"
	EventRepairFailed        = "REPAIR_FAILED" // the text is Integrity.Alert
	EventFailure             = "FAILURE"
	EventFirstResult         = "FIRST_RESULT" // the first output after a failure
	EventCaughtUp            = "CAUGHT_UP"
	EventOperation           = "OPERATION"
	EventOperationEnded      = "OPERATION_ENDED"
	EventAutoscale           = "AUTOSCALE" // the autoscaler requested a rescale, and why
	EventUpgrade             = "UPGRADE"   // an upgrade of the job has entered a phase
	EventPoison              = "POISON"    // a careful replay has begun or ended, or a record was named
	EventSkip                = "SKIP"      // a record is skipped
	EventWarning             = "WARNING"   // of the JobManager, or of an operator that has called Runtime.Warn
	EventNotice              = "NOTICE"    // see Job.Notices
	EventEnded               = "ENDED"
)

// Events is the response to GET /jobs/{id}/events.
type Events struct {
	Events []Event `json:"events"`
}
