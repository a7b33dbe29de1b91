package rest

import (
	"context"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
)

// Cluster is the interface through which the REST API calls the JobManager. All methods are safe
// for concurrent use. An error that wraps none of the error kinds of package api, such as
// api.ErrNotFound, is treated as an internal error.
//
// The methods Leader, JobManagers, Ready and Metrics work on every JobManager. The others only work
// on the leader, and return api.ErrUnavailable if it has lost its leadership in the meantime.
type Cluster interface {
	// Leader returns the leader as this JobManager knows it, or api.ErrUnavailable if there is
	// none.
	Leader(ctx context.Context) (api.Leader, error)
	// JobManagers returns the known REST addresses of the leader and the standbys.
	JobManagers() []string
	// Ready returns the readiness checks of this JobManager, such as whether the HA store is
	// reachable and the data folder writable. A healthy standby counts as ready.
	Ready(ctx context.Context) []api.Check

	// ReadFailed passes on the error of reading a snapshot, so that running jobs repair the damaged
	// files that it names.
	ReadFailed(err error)

	Overview(ctx context.Context) (api.Overview, error)
	// Jobs returns all jobs, including those that have ended, newest submission first.
	Jobs(ctx context.Context) ([]*api.Job, error)
	// Job returns one job, or api.ErrNotFound.
	Job(ctx context.Context, id job.ID) (*api.Job, error)
	TaskManagers(ctx context.Context) ([]api.TaskManager, error)
	// Drain stops assigning subtasks to a TaskManager or, if r asks for that, resumes assigning
	// them. The running subtasks of a draining TaskManager move when other TaskManagers have room.
	// Drain returns once the request is persisted.
	Drain(ctx context.Context, taskManager string, r api.DrainRequest) error
	// Blocklist returns the hosts that are blocked because they failed repeatedly.
	Blocklist(ctx context.Context) ([]api.BlockedHost, error)
	// Unblock removes a host from the blocklist.
	Unblock(ctx context.Context, host string) error

	// Submit stores the binary and accepts the job. When it returns, the job is persisted and
	// survives the loss of any process. Submitting the same ID again is not an error.
	Submit(ctx context.Context, s *api.Submission) (api.Submitted, error)
	Programs
	// Cancel persists the request to cancel a job, and returns without waiting for the job to end.
	// It succeeds for a job that is already CANCELLING or CANCELED, and returns api.ErrConflict for
	// one that is FINISHED or FAILED.
	Cancel(ctx context.Context, id job.ID) error

	// Savepoint, Stop, Checkpoint and Rescale persist an operation and return its trigger id
	// without waiting for it to end. A request that repeats a trigger id has no effect.
	Savepoint(ctx context.Context, id job.ID, r api.SavepointRequest) (trigger string, err error)
	Stop(ctx context.Context, id job.ID, r api.StopRequest) (trigger string, err error)
	Checkpoint(ctx context.Context, id job.ID, r api.CheckpointRequest) (trigger string, err error)
	Rescale(ctx context.Context, id job.ID, r api.RescaleRequest) (trigger string, err error)
	// Withdraw gives up an operation, and returns when its failure is persisted. WithdrawAll does so
	// for the stops or else the savepoints that are in progress.
	Withdraw(ctx context.Context, id job.ID, trigger string) error
	WithdrawAll(ctx context.Context, id job.ID, stops bool) (triggers []string, err error)
	// Operation returns the status of a job's operation, or api.ErrNotFound.
	Operation(ctx context.Context, id job.ID, trigger string) (*api.Operation, error)
	// Dispose starts to delete a savepoint.
	Dispose(ctx context.Context, r api.DisposalRequest) (trigger string, err error)
	// Disposal returns the status of a deletion that Dispose started.
	Disposal(ctx context.Context, trigger string) (*api.Operation, error)

	Snapshots
	Entries
	PoisonRecords

	// JobSettings returns the effective settings of a job, with their origins.
	JobSettings(ctx context.Context, id job.ID) ([]api.Setting, error)
	// CheckpointConfig returns the checkpoint settings of a job.
	CheckpointConfig(ctx context.Context, id job.ID) (api.CheckpointConfig, error)
	// Events returns up to limit events of a job whose sequence number is greater than after.
	Events(ctx context.Context, id job.ID, after uint64, limit int) (*api.Events, error)
	// Recoveries returns the job's recoveries from failures, newest first.
	Recoveries(ctx context.Context, id job.ID) (*api.Recoveries, error)
	// Figures returns the operator metrics of a job since the given time, for at most one day.
	Figures(ctx context.Context, id job.ID, since time.Time) (*api.FiguresOfJob, error)
	// QueryState reads the value that one key has in a keyed state of a running job. ref is the
	// job's id or its whole name.
	QueryState(ctx context.Context, ref string, q api.StateQuery) (*api.StateValue, error)
	// Metrics returns the metrics of this JobManager, whether it leads or not.
	Metrics(ctx context.Context) (*stats.JobManager, error)
	// JobMetrics returns the metrics of a job, including per-subtask metrics if subtasks is true.
	// It returns nil if the job has ended.
	JobMetrics(ctx context.Context, id job.ID, subtasks bool) (*stats.Running, error)
	// TaskManagerMetrics returns the metrics of all TaskManagers that have reported some.
	TaskManagerMetrics(ctx context.Context) ([]stats.Host, error)

	// CheckpointDetails returns one checkpoint of the job's history with the stats of each subtask.
	CheckpointDetails(ctx context.Context, id job.ID, checkpoint uint64) (*api.CheckpointDetails, error)

	Logs
	// Profile profiles the processes that q selects and waits for the results. It fails only if
	// none of the processes returns a profile.
	Profile(ctx context.Context, q api.ProfileQuery) ([]inspect.ProcessProfile, error)
}
