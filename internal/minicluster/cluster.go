package minicluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/internal/cluster/stores"
	"github.com/weirstream/weir/jobmanager"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/taskmanager"
	"github.com/weirstream/weir/taskmanager/task"
)

// Options of a cluster in this process.
type Options struct {
	TaskManagers int // default 1
	Slots        int // of each TaskManager; default 1; Run uses as many as the job needs
	// Dir is the folder for checkpoints and state; default: a temporary folder, which Close
	// deletes.
	Dir      string
	Memory   int64             // bytes of each TaskManager; 0: the worker's default
	Settings map[string]string // cluster configuration
	Log      *slog.Logger
	HA       jobmanager.HA // HA store; default: a new one in memory. Tests set it to depose the leader
	// OnRestart, if set, is called for each failure after which the job restarts. The goroutine of
	// the JobMaster calls it, so it must not block.
	OnRestart func(Restart)
	// OnWarning, if set, is called with each warning of the JobManager about a running job, as OnRestart
	// is. Run also calls it with those about the submission of the job, and at its end about dropped records.
	OnWarning func(string)
	// NewProgram creates the only program that this cluster can run.
	NewProgram func() (*task.Program, error)
	// ProgramOf, if set, is used in place of NewProgram. It creates the program for the arguments of
	// a job, so that a test can upgrade a job to another program; see Cluster.Upload.
	ProgramOf func(args []string) (*task.Program, error)
}

// Restart is a failure after which a job, or a region of it, restarts.
type Restart struct {
	Job   job.ID
	Cause string        // the subtask that failed, and its error
	In    time.Duration // delay before the restart
}

// Cluster is a running cluster.
type Cluster struct {
	o       Options
	manager *jobmanager.JobManager
	rpc     jobManagerPipe // TaskManagers connect here
	data    *network.Memory
	cancel  context.CancelFunc
	ended   chan error // result of JobManager.Run
	members []*member
	temp    string
}

// member is one TaskManager.
type member struct {
	tm     *taskmanager.TaskManager
	link   *link // connection to the JobManager
	worker *launcher
	cancel context.CancelFunc
	ended  chan error
}

// Start starts a cluster.
func Start(o Options) (*Cluster, error) {
	o.TaskManagers = cmp.Or(o.TaskManagers, 1)
	o.Slots = cmp.Or(o.Slots, 1)
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	c := &Cluster{o: o, data: new(network.Memory), ended: make(chan error, 1)}
	if o.Dir == "" {
		var err error
		if c.temp, err = os.MkdirTemp("", "weir"); err != nil {
			return nil, fmt.Errorf("make folder for local mode: %w", err)
		}
		c.o.Dir = c.temp
	}
	if c.o.HA == nil {
		c.o.HA = ha.NewMemory()
	}
	if err := c.startJobManager(); err != nil {
		return nil, errors.Join(err, c.removeTemp())
	}
	for range o.TaskManagers {
		if err := c.AddTaskManager(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

func (c *Cluster) startJobManager() (err error) {
	o := c.o
	if err := stores.Use(o.Settings); err != nil {
		return err
	}
	rpc := newPipe()
	c.manager, err = jobmanager.New(jobmanager.Config{
		HA: o.HA, Storage: filepath.Join(o.Dir, "ha"), Settings: o.Settings, RPC: rpc,
		Log: o.Log.With("part", "jobmanager"), Warned: o.OnWarning,
		RegionFailed: func(id job.ID, f execgraph.RegionFailed) {
			if o.OnRestart != nil && !f.GivenUp {
				cause := strings.TrimSuffix(f.Failure.Cause+"; "+f.Failure.Note, "; ")
				o.OnRestart(Restart{Job: id, Cause: cause, In: f.Delay})
			}
		},
	})
	if err != nil {
		return err
	}
	c.rpc.open(rpc)
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	go func(m *jobmanager.JobManager) { c.ended <- m.Run(ctx) }(c.manager)
	return nil
}

// AddTaskManager starts another TaskManager.
func (c *Cluster) AddTaskManager() error { return c.addTaskManager(nil) }

// addTaskManager starts a TaskManager with the launcher l, or if that is nil with one that starts
// workers in this process.
func (c *Cluster) addTaskManager(l taskmanager.Launcher) error {
	agent := newPipe()
	n := len(c.members)
	m := &member{
		link: &link{manager: &c.rpc},
		worker: &launcher{
			program: c.o.NewProgram, agent: agent.dial, data: c.data, log: c.o.Log.With("part", "worker"),
			programOf: c.o.ProgramOf,
		},
		ended: make(chan error, 1),
	}
	if l == nil {
		l = m.worker
	}
	tm, err := taskmanager.New(taskmanager.Config{
		ID: fmt.Sprintf("tm-%d", n), Slots: c.o.Slots, JobManagers: []string{"jobmanager"}, Memory: c.o.Memory,
		Data:          filepath.Join(c.o.Dir, fmt.Sprintf("tm-%d", n)),
		Launcher:      l,
		Dial:          func(ctx context.Context, _ string) (net.Conn, error) { return m.link.dial(ctx) },
		AgentListener: agent, Log: c.o.Log.With("part", "taskmanager"),
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	m.tm, m.cancel = tm, cancel
	go func() { m.ended <- tm.Run(ctx) }()
	c.members = append(c.members, m)
	return nil
}

// StopTaskManager stops a TaskManager and its workers. Goroutines can't be killed like processes:
// the JobManager may learn of the stop before the subtasks fail, and move them without a failure.
func (c *Cluster) StopTaskManager(i int) error {
	if i < 0 || i >= len(c.members) || c.members[i] == nil {
		return fmt.Errorf("stop TaskManager %d of %d: there is none", i, len(c.members))
	}
	m := c.members[i]
	c.members[i] = nil
	m.cancel()
	return <-m.ended
}

// TaskManagerID returns the id of TaskManager i, or "" if it was stopped.
func (c *Cluster) TaskManagerID(i int) string {
	if i < 0 || i >= len(c.members) || c.members[i] == nil {
		return ""
	}
	return c.members[i].tm.ID()
}

// Metrics returns the stats of TaskManager i, which must be running.
func (c *Cluster) Metrics(ctx context.Context, i int) (*stats.TaskManager, error) {
	return c.members[i].tm.Metrics(ctx)
}

// JobManager returns the current JobManager.
func (c *Cluster) JobManager() *jobmanager.JobManager { return c.manager }

// leadTimeout limits the wait for the JobManager to become leader. It is the only candidate.
const leadTimeout = 10 * time.Second

// Submit starts the job with this plan.
func (c *Cluster) Submit(ctx context.Context, plan *metapb.Plan, settings map[string]string) (job.ID, error) {
	id, _, err := c.SubmitFrom(ctx, plan, settings, api.Restore{})
	return id, err
}

// SubmitFrom starts the job with this plan from a snapshot.
func (c *Cluster) SubmitFrom(
	ctx context.Context, plan *metapb.Plan, settings map[string]string, from api.Restore,
) (_ job.ID, warnings []string, _ error) {
	timeout := time.NewTimer(leadTimeout) // not in ctx: the checks of a large snapshot may take longer
	defer timeout.Stop()
	for {
		id, warnings, err := c.manager.Submit(ctx, jobmanager.Submission{
			Plan: plan, Args: plan.Args, Settings: settings, Restore: from,
		})
		if !errors.Is(err, jobmanager.ErrNotLeader) {
			return id, warnings, err
		}
		select {
		case <-time.After(time.Millisecond):
		case <-timeout.C:
			return "", nil, err
		case <-ctx.Done():
			return "", nil, err
		}
	}
}

// Close stops everything and deletes the temporary folder.
func (c *Cluster) Close() error {
	var errs []error
	for _, m := range c.members {
		if m != nil {
			m.cancel()
		}
	}
	for _, m := range c.members {
		if m != nil {
			errs = append(errs, <-m.ended)
		}
	}
	if c.cancel != nil {
		c.cancel()
		errs = append(errs, <-c.ended)
	}
	return errors.Join(append(errs, c.removeTemp())...)
}

func (c *Cluster) removeTemp() error {
	if c.temp == "" {
		return nil
	}
	if err := removeAllBut(c.temp, filepath.Join(c.temp, "ha", "checkpoints", jobmanager.SkippedFolder)); err != nil {
		return fmt.Errorf("remove folder of local mode: %w", err)
	}
	return nil
}

// removeAllBut removes dir, except for the folder keep below it if that exists.
func removeAllBut(dir, keep string) error {
	if _, err := os.Stat(keep); err != nil || !strings.HasPrefix(keep+"/", dir+"/") {
		return os.RemoveAll(dir)
	}
	if dir == keep {
		return nil
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, removeAllBut(filepath.Join(dir, e.Name()), keep))
	}
	return err
}
