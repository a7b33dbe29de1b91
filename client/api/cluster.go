package api

import "time"

// Overview counts the TaskManagers, slots and jobs of the cluster, under Flink's field names. It is
// the response to GET /overview.
type Overview struct {
	TaskManagers   int `json:"taskmanagers"`
	SlotsTotal     int `json:"slots-total"`
	SlotsAvailable int `json:"slots-available"`
	// SlotsWanted is the number of slots that the cluster needs: the slots that jobs use plus the
	// slots that they wait for.
	SlotsWanted int `json:"slots-wanted"`
	// TaskManagersBlocked counts the blocked TaskManagers, and SlotsBlocked their free slots.
	TaskManagersBlocked int `json:"taskmanagers-blocked,omitempty"`
	SlotsBlocked        int `json:"slots-free-and-blocked,omitempty"`

	JobsRunning   int    `json:"jobs-running"` // all jobs that have not ended
	JobsFinished  int    `json:"jobs-finished"`
	JobsCancelled int    `json:"jobs-cancelled"`
	JobsFailed    int    `json:"jobs-failed"`
	FlinkVersion  string `json:"flink-version"` // Weir's version, for Flink's tools
	FlinkCommit   string `json:"flink-commit"`
	WeirVersion   string `json:"weir-version"`
	ClusterID     string `json:"cluster-id"`
	GOARCH        string `json:"goarch"` // architecture of the machines that run jobs
	// RefusedRequests counts invalid connections and calls at the REST and RPC ports of the leader.
	RefusedRequests uint64 `json:"refused-requests"`
	// Warning has one line for each address of the leader that is open without authentication.
	Warning string `json:"warning,omitempty"`
}

// TaskManager is a TaskManager that is registered with the leader.
type TaskManager struct {
	ID            string    `json:"id"`
	Host          string    `json:"host"`
	PID           int       `json:"pid"`
	Version       string    `json:"version"`
	Protocol      int       `json:"protocol,omitempty"` // version of its control protocol
	SlotsTotal    int       `json:"slots-total"`
	SlotsFree     int       `json:"slots-free"`
	MemoryBytes   int64     `json:"memory-bytes"`
	CPUs          int       `json:"cpus"`              // number of CPUs of the host
	HostMemory    int64     `json:"host-memory-bytes"` // memory available to processes on the host
	RegisteredAt  time.Time `json:"registered-at"`
	LastHeartbeat time.Time `json:"last-heartbeat"`
	// RefusedCommands counts the commands of deposed leaders that the TaskManager refused.
	RefusedCommands uint64 `json:"refused-commands"`
	// RefusedMessages counts messages from the TaskManager that the leader refused, for example
	// about attempts that do not run there, or repeated acks.
	RefusedMessages uint64 `json:"refused-messages"`
	// RefusedRequests counts invalid connections and calls at the sockets of the TaskManager and
	// its workers.
	RefusedRequests uint64   `json:"refused-requests"`
	Workers         []Worker `json:"workers"`
	Standing        string   `json:"standing"` // one of the TaskManager constants
	// MetricsAddress is host:port of the TaskManager's /metrics for Prometheus; "" if it has none.
	MetricsAddress string `json:"metrics-address"`
}

// Values of TaskManager.Standing.
const (
	TaskManagerOpen     = "open"
	TaskManagerDraining = "draining" // gets no new subtasks; its subtasks are being moved away
	TaskManagerDrained  = "drained"  // no subtasks are left: it can be stopped
	// TaskManagerBlocked means that the host or its disk is failing. The TaskManager only gets
	// subtasks that fit nowhere else.
	TaskManagerBlocked = "blocked"
)

// DrainRequest starts or ends the drain of a TaskManager: POST /taskmanagers/{id}/drain.
type DrainRequest struct {
	Reason string `json:"reason,omitempty"`
	Undo   bool   `json:"undo,omitempty"` // end the drain
	// FetchTimeoutMS lets jobs run on while their next hosts fetch their state; see Fetch.
	FetchTimeoutMS int64 `json:"fetch-timeout,omitempty"`
}

// BlockedHost is a host that is blocked because processes on it were lost repeatedly, or because one
// job has failed there and works elsewhere.
type BlockedHost struct {
	Host   string    `json:"host"`
	Reason string    `json:"reason"`
	Since  time.Time `json:"since"`
	Until  time.Time `json:"until"`
	// Job is the id of the only job that the block holds for, or "" if it holds for all.
	Job string `json:"job,omitempty"`
	// Peer is a host that Host could not reach. The job may then use either of them, but not both.
	Peer string `json:"peer,omitempty"`
}

// Worker is the process of a job on a TaskManager.
type Worker struct {
	JobID string `json:"job-id"`
	PID   int    `json:"pid"`
	// Version is the version of Weir that the job's program was built with.
	Version string `json:"version,omitempty"`
	// Protocol is the worker's version of the control protocol. It is omitted if the TaskManager
	// does not report it, and for a worker with OnlyCopies.
	Protocol int `json:"protocol,omitempty"`
	// OnlyCopies is true if the worker keeps standby copies, and runs no subtask.
	OnlyCopies bool `json:"only-copies,omitempty"`
}

// JobManagersHeader is a response header that lists the REST addresses of the leader and all
// standbys, separated by a comma and a space. A client uses it to find another JobManager when its
// current one goes down.
const JobManagersHeader = "Weir-Jobmanagers"

// Leader identifies the leading JobManager.
type Leader struct {
	RESTAddress string `json:"rest-address"` // host:port
	RPCAddress  string `json:"rpc-address"`
	Epoch       uint64 `json:"epoch"`
	Self        bool   `json:"self"` // the responding JobManager is the leader
	// Takeover is only set in responses of the leader itself, and only if it had jobs to take over.
	Takeover *Takeover `json:"takeover,omitempty"`
	// AwaitsTaskManagers is set in responses of a new leader until its adoption timeout has passed.
	// A TaskManager that it does not list may still be running subtasks, and register with them.
	AwaitsTaskManagers bool `json:"awaits-taskmanagers,omitempty"`
}

// Takeover tells how a leader took over the jobs that it found when it was elected.
type Takeover struct {
	Epoch uint64 `json:"epoch"`
	Jobs  int    `json:"jobs"`
	Open  int    `json:"open"` // jobs that are not taken over yet
	// LeaderlessMS is the longest time that a TaskManager was without a leader.
	LeaderlessMS int64 `json:"leaderless-ms"`
	TookMS       int64 `json:"took-ms"`   // from the election until the last job was taken over
	Adopted      int   `json:"adopted"`   // attempts that continued without a restart
	Restarted    int   `json:"restarted"` // subtasks that were restarted
}

// Check is one line of GET /readyz?verbose.
type Check struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail"` // reason if not OK, and otherwise a warning or remark
}

// JobSettings lists the effective settings of a job, sorted by key. It is the response to GET
// /jobs/{id}/settings.
type JobSettings struct {
	Settings []Setting `json:"settings"`
}

// Setting is the effective value of a setting, together with its origin.
type Setting struct {
	Key   string `json:"key"`
	Value string `json:"value"`
	// Origin tells where the value comes from. For a job's setting it is "program", "program's
	// default", "submission" (the command line or the request), "JobManager's configuration" or
	// "default". It is "job" if the job was persisted by an older version of Weir.
	Origin string `json:"origin"`
	Doc    string `json:"doc,omitempty"` // one-line description of the setting
}
