package api

import "time"

// Overview has the numbers of the cluster, with the field names of Flink: GET /overview.
type Overview struct {
	TaskManagers   int `json:"taskmanagers"`
	SlotsTotal     int `json:"slots-total"`
	SlotsAvailable int `json:"slots-available"`
	// SlotsWanted is how many slots the cluster should have in all: those that jobs use or wait for.
	SlotsWanted int `json:"slots-wanted"`
	// TaskManagers that are blocked, and their free slots.
	TaskManagersBlocked int `json:"taskmanagers-blocked,omitempty"`
	SlotsBlocked        int `json:"slots-free-and-blocked,omitempty"`

	JobsRunning   int    `json:"jobs-running"` // all jobs that have not ended
	JobsFinished  int    `json:"jobs-finished"`
	JobsCancelled int    `json:"jobs-cancelled"`
	JobsFailed    int    `json:"jobs-failed"`
	FlinkVersion  string `json:"flink-version"` // Weir's version, for tools of Flink
	FlinkCommit   string `json:"flink-commit"`
	WeirVersion   string `json:"weir-version"`
	ClusterID     string `json:"cluster-id"`
	GOARCH        string `json:"goarch"` // of the machines that run jobs
	// RefusedRequests counts invalid connections and calls at the REST and RPC ports of the leader.
	RefusedRequests uint64 `json:"refused-requests"`
	// Warning says which addresses of the leader anybody may use, a line for each.
	Warning string `json:"warning,omitempty"`
}

// TaskManager is a TaskManager that is registered with the leader.
type TaskManager struct {
	ID            string    `json:"id"`
	Host          string    `json:"host"`
	PID           int       `json:"pid"`
	Version       string    `json:"version"`
	Protocol      int       `json:"protocol,omitempty"` // version of the control protocol that it speaks
	SlotsTotal    int       `json:"slots-total"`
	SlotsFree     int       `json:"slots-free"`
	MemoryBytes   int64     `json:"memory-bytes"`
	CPUs          int       `json:"cpus"`              // of the host
	HostMemory    int64     `json:"host-memory-bytes"` // that processes there may have
	RegisteredAt  time.Time `json:"registered-at"`
	LastHeartbeat time.Time `json:"last-heartbeat"`
	// RefusedCommands counts the commands of deposed leaders that the TaskManager refused.
	RefusedCommands uint64 `json:"refused-commands"`
	// RefusedMessages counts messages from the TaskManager that the leader refused, for example about attempts
	// that do not run there, or repeated acks.
	RefusedMessages uint64 `json:"refused-messages"`
	// RefusedRequests counts invalid connections and calls at the sockets of the TaskManager and its workers.
	RefusedRequests uint64   `json:"refused-requests"`
	Workers         []Worker `json:"workers"`
	Standing        string   `json:"standing"` // TaskManagerOpen, …
	// MetricsAddress is host:port of the TaskManager's /metrics for Prometheus; "" if it has none.
	MetricsAddress string `json:"metrics-address"`
}

// Values of TaskManager.Standing.
const (
	TaskManagerOpen     = "open"
	TaskManagerDraining = "draining" // it gets no new subtasks, and its own are moving away
	TaskManagerDrained  = "drained"  // no subtasks are left: it can be stopped
	TaskManagerBlocked  = "blocked"  // its host or disk fails: it gets subtasks only if there is no other place
)

// DrainRequest starts or ends the drain of a TaskManager: POST /taskmanagers/{id}/drain.
type DrainRequest struct {
	Reason string `json:"reason,omitempty"`
	Undo   bool   `json:"undo,omitempty"` // end the drain
}

// BlockedHost is a host that is blocked because processes on it were lost repeatedly.
type BlockedHost struct {
	Host   string    `json:"host"`
	Reason string    `json:"reason"`
	Since  time.Time `json:"since"`
	Until  time.Time `json:"until"`
}

// Worker is the process of a job on a TaskManager.
type Worker struct {
	JobID   string `json:"job-id"`
	PID     int    `json:"pid"`
	Version string `json:"version,omitempty"` // of Weir that the job's program was built with
	// Protocol is the version of the control protocol that it speaks; absent if its TaskManager does not tell.
	Protocol int `json:"protocol,omitempty"`
}

// JobManagersHeader is in each answer. It lists the REST addresses of the leader and all standbys, separated by
// a comma and a space, so that a client finds the others when its JobManager ends.
const JobManagersHeader = "Weir-Jobmanagers"

// Leader is the leading JobManager.
type Leader struct {
	RESTAddress string `json:"rest-address"` // host:port
	RPCAddress  string `json:"rpc-address"`
	Epoch       uint64 `json:"epoch"`
	Self        bool   `json:"self"` // this JobManager is the leader
	// Takeover is in answers of the leader itself, if there were jobs to take over.
	Takeover *Takeover `json:"takeover,omitempty"`
}

// Takeover tells how a leader took over the jobs that it found when it was elected.
type Takeover struct {
	Epoch uint64 `json:"epoch"`
	Jobs  int    `json:"jobs"`
	Open  int    `json:"open"` // jobs that are not taken over yet
	// LeaderlessMS is the longest time that a TaskManager was without a leader.
	LeaderlessMS int64 `json:"leaderless-ms"`
	TookMS       int64 `json:"took-ms"`   // from the election to the last job
	Adopted      int   `json:"adopted"`   // attempts that continued without a restart
	Restarted    int   `json:"restarted"` // subtasks that were restarted
}

// Check is one line of GET /readyz?verbose.
type Check struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail"` // reason if not OK
}

// JobSettings are the settings in effect of a job, sorted by key: GET /jobs/{id}/settings.
type JobSettings struct {
	Settings []Setting `json:"settings"`
}

// Setting is a setting in effect, with the source of its value.
type Setting struct {
	Key   string `json:"key"`
	Value string `json:"value"`
	// Origin of a job's setting is "program", "program's default", "submission" (the command line or the request), "JobManager's
	// configuration" or "default"; "job" if an older version has recorded the job.
	Origin string `json:"origin"`
	Doc    string `json:"doc,omitempty"` // one line
}
