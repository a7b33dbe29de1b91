package api

import "time"

// Snapshots lists the savepoints and checkpoints that a job can be started from. It is the response
// to GET /snapshots.
type Snapshots struct {
	Snapshots []Snapshot `json:"snapshots"` // newest first
	Folders   []string   `json:"folders"`   // the folders that were searched
	// More is true if the list is incomplete, because there are too many snapshots or some could
	// not be read in time.
	More bool `json:"more"`
}

// Snapshot is a savepoint or a checkpoint.
type Snapshot struct {
	Path string `json:"path"` // the snapshot's folder
	// Type is checkpoint, savepoint-canonical or savepoint-native. It is "" if the snapshot can't
	// be read.
	Type       string `json:"type"`
	JobID      string `json:"job-id"`     // id of the job that took the snapshot
	Job        string `json:"job"`        // name of that job
	Owner      string `json:"owner"`      // one of the SnapshotOf constants
	Checkpoint uint64 `json:"checkpoint"` // id of the checkpoint
	// TakenAt is when the snapshot was taken. For an unreadable snapshot it is the time when it was
	// written, if that is known.
	TakenAt   time.Time `json:"taken-at"`
	Bytes     int64     `json:"bytes"`     // size of the state
	Operators int       `json:"operators"` // number of operators
	// NeededBy lists the ids of the jobs that need the snapshot's files. The snapshot can't be
	// deleted while there are any.
	NeededBy []string `json:"needed-by"`
	Problem  string   `json:"problem,omitempty"` // why the snapshot can't be read
}

// Values of Snapshot.Owner. The owner is responsible for deleting the snapshot.
const (
	SnapshotOfUser = "user"
	SnapshotOfJob  = "job" // the job deletes the snapshot when it no longer needs it
	// SnapshotOfSchedule is a scheduled savepoint. The cluster deletes it when there are enough newer
	// ones.
	SnapshotOfSchedule = "scheduled"
	// SnapshotOfUnknown is the owner of another cluster's snapshot. Jobs there may need it, so this
	// cluster does not delete it.
	SnapshotOfUnknown = "unknown"
)

// VerificationRequest starts a verification, which reads every byte of a snapshot. It is the body
// of POST /snapshots/verify.
type VerificationRequest struct {
	TriggerID string `json:"triggerId,omitempty"`
	Path      string `json:"path"`
}

// Verification is the result of reading every byte of a snapshot. The snapshot's folder is in
// OperationResult.Location.
type Verification struct {
	Intact   bool          `json:"intact"`
	Files    int           `json:"files"` // number of files that were read
	Bytes    int64         `json:"bytes"`
	Problems []FileProblem `json:"problems"`
	More     int           `json:"more,omitempty"` // number of further problems that are not listed
}

// FileProblem describes a damaged file of a snapshot.
type FileProblem struct {
	Operator string `json:"operator"`
	Subtask  int    `json:"subtask"`
	Run      string `json:"run"`
	File     string `json:"file"`
	Error    string `json:"error"`
}

// StartCheck tells whether a job can be started again from a snapshot, and how its program uses the
// state: POST /jobs/{id}/start/check.
type StartCheck struct {
	Possible  bool            `json:"possible"`
	From      string          `json:"from"`      // path of the snapshot; "" for a start without state
	Operators []OperatorCheck `json:"operators"` // operators of snapshot and program, by uid
	Bytes     uint64          `json:"bytes"`     // size of the state that is restored
	Dropped   uint64          `json:"dropped"`   // size of the state that is not restored
	Warnings  []string        `json:"warnings"`
	Problems  []string        `json:"problems"` // problems that prevent the start
	Hints     []string        `json:"hints"`    // flags of weir start that solve the problems
	// Params are the names of the environment variables that the program reads with Env.Param.
	Params  []string `json:"params,omitempty"`
	Notices []string `json:"notices,omitempty"` // as in Submitted
}

// Verdict classifies how a program uses the state in a snapshot.
type Verdict string

// OperatorCheck says how the program uses the state of one operator.
type OperatorCheck struct {
	UID     string  `json:"uid"`
	Verdict Verdict `json:"verdict"` // the most severe verdict among its states
	// Detail describes a problem that concerns the whole operator: its key type has changed, or the
	// snapshot has in-flight records for an input that no longer exists.
	Detail      string `json:"detail,omitempty"`
	Absent      bool   `json:"absent,omitempty"`  // the program has no such operator
	Closest     string `json:"closest,omitempty"` // uid of the likely match in the program
	Parallelism int    `json:"parallelism"`       // parallelism in the snapshot; 0 for a new operator
	// Bytes is the size of the operator's runs, each counted once, plus its operator state.
	Bytes  uint64       `json:"bytes"`
	States []StateCheck `json:"states"` // sorted by name
}

// StateCheck says how the program uses one state.
type StateCheck struct {
	Name    string  `json:"name"`
	Kind    string  `json:"kind"`
	Verdict Verdict `json:"verdict"`
	Detail  string  `json:"detail,omitempty"`
	Stored  string  `json:"stored,omitempty"`  // type in the snapshot
	Program string  `json:"program,omitempty"` // type in the program
	// DroppedFields are paths of fields in stored values that the program's type does not
	// have.
	DroppedFields []string `json:"dropped-fields,omitempty"`
}
