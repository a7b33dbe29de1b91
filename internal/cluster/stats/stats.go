package stats

import (
	"slices"
	"sync"
	"time"

	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// TaskManager holds the stats of a TaskManager and its workers.
type TaskManager struct {
	ID, Host  string
	Version   string
	Slots     int
	Connected bool            // to the leading JobManager
	Problem   string          // with its data folder; "" = none
	Process   *weirpb.Process // without workers
	Memory    uint64          // memory limit for all workers together, in bytes
	Refused   uint64          // connections and messages that it and its workers have refused
	Workers   []Worker
}

// All returns the sum of the process stats of the TaskManager and its workers.
func (t *TaskManager) All() *weirpb.Process {
	all := []*weirpb.Process{t.Process}
	for _, w := range t.Workers {
		all = append(all, w.Process)
	}
	sum := Sum(all...)
	sum.LimitBytes = t.Memory
	return sum
}

// Worker is a worker with the subtasks that it runs.
type Worker struct {
	Process *weirpb.Process // nil before the first report
	Job
}

// Job identifies a job and holds the stats of its subtasks.
type Job struct {
	ID, Name  string
	Installed string // name from weir upgrade --install; "" if there is none
	Graph     *job.Graph
	Subtasks  []Subtask // sorted by vertex and index
}

// NewJob returns a Job without subtasks. g may be nil.
func NewJob(id, name string, settings []*metapb.Setting, g *job.Graph) Job {
	j := Job{ID: id, Name: name, Graph: g}
	for _, s := range settings {
		if s.Key == config.InstallName.Key {
			j.Installed = s.Value
		}
	}
	return j
}

// Host holds the summed stats of a TaskManager and its workers, as last reported to the JobManager.
type Host struct {
	TaskManager string
	Process     *weirpb.Process
}

// JobManager holds the stats of a JobManager.
type JobManager struct {
	Host    string
	Version string
	Process *weirpb.Process
	Leads   bool
	Epoch   uint64 // of its leadership
	Refused uint64 // connections and calls that it has refused
	// Store is the histogram of etcd request durations in seconds, and StoreFailures the number of
	// failed requests.
	Store         *weirpb.Histogram
	StoreFailures uint64
	StoreProblem  bool     // the HA store needs an administrator
	Cluster       *Cluster // nil unless it leads
}

// Cluster holds the cluster-wide stats, which only the leader has.
type Cluster struct {
	TaskManagers, Slots, FreeSlots int
	WantedSlots                    int
	Finished, Canceled, Failed     int // jobs that are kept after their end
	Jobs                           []Running
	Unreplaced                     []Job // FAILED jobs that nothing has replaced
}

// Running is a job that has not ended.
type Running struct {
	Job
	State        string // api.StateRunning, …
	Since        time.Time
	Restarts     int
	Rescales     int
	Skipped      int // records that the jobs of its lineage have skipped
	MissingSlots int
	Completed    int // checkpoints
	Aborted      int
	InProgress   int
	Last         *Checkpoint // last completed checkpoint; nil if there is none
	RestoredAt   time.Time   // when the job was last restored from a snapshot; zero: it was not
	Recoveries   Recoveries
	Advice       []Advice   // none until the autoscaler has measured the load
	Integrity    *Integrity // nil if checkpoints are not verified
	Copies       *Copies    // nil for a job without standby copies
	// Waits has the operators that wait for another system, Calls those in a long call, Stores the
	// processes that can't use a store, and Stalls whatever else the job waits for.
	Waits, Calls, Stores, Stalls []Wait
	// SavepointInterval is the interval of scheduled savepoints, or 0. SavepointAt is when the newest
	// was taken, or when the schedule began if there is none.
	SavepointInterval time.Duration
	SavepointAt       time.Time
}

// Wait is something that a job waits for; see api.Wait.
type Wait struct {
	UID, Kind, Server, Error string
	Call, Host, TaskManager  string
	Duration                 time.Duration
}

// Integrity has the results of verifying a job's newest checkpoint.
type Integrity struct {
	ProvedAt time.Time // zero: never
	// Overdue is by how much the time since ProvedAt, or else since the submission, exceeds the
	// interval.
	Overdue  time.Duration
	Damaged  int // files
	Repaired uint64
}

// Copies describes the standby copies of a job; see api.Copies.
type Copies struct {
	Behind         time.Duration
	RemainingBytes uint64
	Uncovered      map[string]string // the reason for each host whose loss would need a download
}

// Advice is the autoscaler's recommendation for a vertex.
type Advice struct {
	UID                  string
	Parallelism, Advised int
	Utilization          float64
}

// Checkpoint is a completed checkpoint.
type Checkpoint struct {
	ID       uint64
	At       time.Time // when it was completed
	Duration time.Duration
	// Phases holds the maximum of each phase over all subtasks. It is nil if the checkpoint was
	// taken under another leader.
	Phases               *Phases
	NewBytes, Bytes      uint64 // size of the newly written state, and of all state
	MetadataBytes        uint64
	Processed, Overtaken uint64 // bytes of records, between the first barrier and the last
	Path                 string
}

// Phases holds the durations of the consecutive phases of a checkpoint in a subtask.
type Phases struct{ StartDelay, Alignment, Sync, Async time.Duration }

// SortSubtasks sorts the subtasks of a job by vertex and index.
func (j *Job) SortSubtasks() {
	slices.SortFunc(j.Subtasks, func(a, b Subtask) int { return a.ID.Compare(b.ID) })
}

// Durations is a histogram of durations. The zero value is ready to use, and it is safe for
// concurrent use.
type Durations struct {
	mu sync.Mutex
	h  weirpb.Histogram
}

// seconds are the bucket bounds of Durations. They range from a fast request to one that times out.
var seconds = []float64{0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5}

// Add adds a duration to the histogram.
func (d *Durations) Add(took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.h.Counts == nil {
		d.h.Bounds, d.h.Counts = seconds, make([]uint64, len(seconds)+1)
	}
	i, _ := slices.BinarySearch(seconds, took.Seconds())
	d.h.Counts[i]++
	d.h.Sum += took.Seconds()
}

// Read returns a copy of the histogram, in seconds.
func (d *Durations) Read() *weirpb.Histogram {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &weirpb.Histogram{Bounds: d.h.Bounds, Counts: slices.Clone(d.h.Counts), Sum: d.h.Sum}
}
