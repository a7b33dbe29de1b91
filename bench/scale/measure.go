package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager"
	"github.com/weirstream/weir/proto/metapb"
)

// Options of a measurement.
type Options struct {
	TaskManagers int
	Parallelism  int // of each of the four vertices
	Checkpoints  int // to be measured
	Idle         time.Duration
	Dir          string // for the JobManager's files
	Log          *slog.Logger
	Identity     *identity.Identity // certificate of the JobManager; nil: without TLS
	// StartFleet starts a Fleet for the JobManager at the address, in another process if its
	// share is to be left out of the results.
	StartFleet func(address string, slots int) error
	// Phase, if set, is called with the phase that is measured next ("deploy", "idle", "checkpoints"), and "" after it: for profiles.
	Phase func(name string) error
}

// Results holds the measurements of one JobManager.
type Results struct {
	TaskManagers, Subtasks int
	Register               time.Duration   // the first TaskManager to the last
	Deploy                 time.Duration   // submission to every subtask RUNNING
	DeployCPU              time.Duration   // CPU time that it took the JobManager, whatever else ran
	Checkpoints            []time.Duration // trigger to completed, sorted; subtasks ack immediately
	CheckpointCPU          time.Duration   // of each
	Takeover, TakeoverCPU  time.Duration   // another leader is elected, until the job is its own
	HeartbeatCPU           float64         // CPU time per wall time, with the job running and no checkpoint
	MaxRSS                 int64           // bytes
}

// String is the line that the command prints.
func (f Results) String() string {
	return fmt.Sprintf("scale: taskmanagers=%d subtasks=%d register=%v deploy=%v deploy-cpu=%v checkpoint-p50=%v checkpoint-max=%v checkpoint-cpu=%v heartbeat-cpu=%.1f%% takeover=%v takeover-cpu=%v max-rss=%dMiB",
		f.TaskManagers, f.Subtasks, f.Register.Round(time.Millisecond), f.Deploy.Round(time.Millisecond), f.DeployCPU.Round(time.Millisecond),
		f.Checkpoints[len(f.Checkpoints)/2], f.Checkpoints[len(f.Checkpoints)-1], f.CheckpointCPU.Round(time.Millisecond), 100*f.HeartbeatCPU,
		f.Takeover, f.TakeoverCPU.Round(time.Millisecond), f.MaxRSS>>20)
}

// UIDs of the job's operators, one a vertex.
var UIDs = []string{"source", "clean", "count", "sink"}

// plan is source ─hash─▶ clean ─hash─▶ count ─rebalance─▶ sink.
func plan() *metapb.Plan {
	kinds := []metapb.OperatorKind{
		metapb.OperatorKind_OPERATOR_KIND_SOURCE, metapb.OperatorKind_OPERATOR_KIND_TRANSFORM,
		metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, metapb.OperatorKind_OPERATOR_KIND_SINK,
	}
	by := []metapb.Distribution{0, metapb.Distribution_DISTRIBUTION_HASH, metapb.Distribution_DISTRIBUTION_HASH, metapb.Distribution_DISTRIBUTION_REBALANCE}
	p := &metapb.Plan{Name: "scale"}
	for i, uid := range UIDs {
		op := &metapb.Operator{Uid: uid, Name: uid, Kind: kinds[i]}
		if i > 0 {
			op.Inputs = []*metapb.Input{{From: uint32(i - 1), Distribution: by[i]}}
		}
		p.Operators = append(p.Operators, op)
	}
	return p
}

// Measure runs one job on a played fleet and returns the JobManager's results.
func Measure(ctx context.Context, o Options) (f Results, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return f, fmt.Errorf("listen for TaskManagers: %w", err)
	}
	store := ha.NewMemory()
	m, err := jobmanager.New(jobmanager.Config{HA: store, Storage: o.Dir, RPC: l, Log: o.Log, Identity: o.Identity})
	if err != nil {
		return f, err
	}
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- m.Run(ctx) }()
	defer func() {
		cancel()
		err = errors.Join(err, <-ended)
	}()
	slots := (o.Parallelism + o.TaskManagers - 1) / o.TaskManagers
	if err := o.StartFleet(l.Addr().String(), slots); err != nil {
		return f, fmt.Errorf("start the fleet: %w", err)
	}
	f.TaskManagers, f.Subtasks = o.TaskManagers, len(UIDs)*o.Parallelism
	if f.Register, err = registered(ctx, m, o.TaskManagers); err != nil {
		return f, err
	}
	id, err := f.deploy(ctx, m, o)
	if err != nil {
		return f, err
	}
	if err := o.phase("idle"); err != nil {
		return f, err
	}
	if f.HeartbeatCPU, err = idle(ctx, o.Idle); err != nil {
		return f, err
	}
	if err := f.checkpoints(ctx, m, id, o); err != nil {
		return f, err
	}
	if err := f.takeover(ctx, m, store, o); err != nil {
		return f, err
	}
	f.MaxRSS, err = maxRSS()
	return f, errors.Join(err, o.phase(""))
}

func (o *Options) phase(name string) error {
	if o.Phase == nil {
		return nil
	}
	return o.Phase(name)
}

// deploy submits the job and waits until all of it runs.
func (f *Results) deploy(ctx context.Context, m *jobmanager.JobManager, o Options) (job.ID, error) {
	if err := o.phase("deploy"); err != nil {
		return "", err
	}
	spent, err := processorTime()
	if err != nil {
		return "", err
	}
	begin := time.Now()
	id, _, err := m.Submit(ctx, jobmanager.Submission{Plan: plan(), Settings: map[string]string{
		"parallelism.default": fmt.Sprint(o.Parallelism), "execution.checkpointing.interval": "1 h",
	}})
	if err != nil {
		return "", err
	}
	run := 0
	var last time.Time
	if err := until(ctx, func() (_ bool, err error) {
		run, last, err = running(ctx, m, id)
		return run == f.Subtasks, err
	}); err != nil {
		return "", fmt.Errorf("%d of %d subtasks run: %w", run, f.Subtasks, err)
	}
	f.Deploy = last.Sub(begin)
	now, err := processorTime()
	f.DeployCPU = now - spent
	return id, err
}

// checkpoints takes some, one after the other.
func (f *Results) checkpoints(ctx context.Context, m *jobmanager.JobManager, id job.ID, o Options) error {
	if err := o.phase("checkpoints"); err != nil {
		return err
	}
	spent, err := processorTime()
	if err != nil {
		return err
	}
	for range o.Checkpoints {
		if err := checkpoint(ctx, m, id); err != nil {
			return err
		}
	}
	now, err := processorTime()
	if err != nil {
		return err
	}
	f.CheckpointCPU = (now - spent) / time.Duration(o.Checkpoints)
	j, err := m.API().Job(ctx, id) // once: a view of all subtasks is work, too
	if err != nil {
		return err
	}
	if j.Checkpoints.Failed > 0 || j.Checkpoints.Completed != o.Checkpoints {
		return fmt.Errorf("of %d checkpoints %d have completed, and %d failed", o.Checkpoints, j.Checkpoints.Completed, j.Checkpoints.Failed)
	}
	for _, c := range j.Checkpoints.History { // the last ten
		f.Checkpoints = append(f.Checkpoints, time.Duration(c.DurationMS)*time.Millisecond)
	}
	slices.Sort(f.Checkpoints)
	return nil
}

// takeover has the JobManager lose the leadership and win it again: it knows nothing then but what
// is persisted, and what TaskManagers report.
func (f *Results) takeover(ctx context.Context, m *jobmanager.JobManager, store *ha.Memory, o Options) error {
	if err := o.phase("takeover"); err != nil {
		return err
	}
	spent, err := processorTime()
	if err != nil {
		return err
	}
	store.Depose()
	var r *api.Takeover
	if err := until(ctx, func() (bool, error) {
		l, err := m.API().Leader(ctx)
		r = l.Takeover // that of the first leader was nothing
		return err == nil && r != nil && r.Open == 0, nil
	}); err != nil {
		return fmt.Errorf("wait for the next leader: %w", err)
	}
	if r.Adopted != f.Subtasks {
		return fmt.Errorf("the next leader has adopted %d of %d subtasks", r.Adopted, f.Subtasks)
	}
	f.Takeover = time.Duration(r.TookMS) * time.Millisecond
	now, err := processorTime()
	f.TakeoverCPU = now - spent
	return err
}

// look is the pause between two questions: a view of many subtasks is work, too. What is
// measured does not depend on it.
const look = 200 * time.Millisecond

// until asks until it is so.
func until(ctx context.Context, ok func() (bool, error)) error {
	for {
		if done, err := ok(); done || err != nil {
			return err
		}
		select {
		case <-time.After(look):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func registered(ctx context.Context, m *jobmanager.JobManager, n int) (time.Duration, error) {
	var first time.Time
	err := until(ctx, func() (bool, error) {
		if !m.Leads() {
			return false, nil
		}
		all, err := m.API().TaskManagers(ctx)
		if len(all) > 0 && first.IsZero() {
			first = time.Now()
		}
		return len(all) == n, err
	})
	if err != nil {
		return 0, fmt.Errorf("wait for %d TaskManagers: %w", n, err)
	}
	return time.Since(first), nil
}

// running counts the subtasks that run, and says when the last of them began to.
func running(ctx context.Context, m *jobmanager.JobManager, id job.ID) (n int, last time.Time, err error) {
	j, err := m.API().Job(ctx, id)
	if err != nil {
		return 0, last, err
	}
	if j.Restarts > 0 {
		return 0, last, fmt.Errorf("the job was restarted: %+v", j.Failures)
	}
	for _, v := range j.Vertices {
		for _, s := range v.Subtasks {
			if s.State != "RUNNING" {
				continue
			}
			if n++; s.Since.After(last) {
				last = s.Since
			}
		}
	}
	return n, last, nil
}

// checkpoint takes one.
func checkpoint(ctx context.Context, m *jobmanager.JobManager, id job.ID) error {
	trigger, err := m.API().Checkpoint(ctx, id, api.CheckpointRequest{})
	if err != nil {
		return fmt.Errorf("ask for a checkpoint: %w", err)
	}
	if err := until(ctx, func() (bool, error) {
		o, err := m.API().Operation(ctx, id, trigger)
		return err == nil && o.Status.ID == api.OperationCompleted, err
	}); err != nil {
		return fmt.Errorf("wait for a checkpoint: %w", err)
	}
	return nil
}

// idle is the share of one CPU that this process takes for a while.
func idle(ctx context.Context, d time.Duration) (float64, error) {
	before, err := processorTime()
	if err != nil {
		return 0, err
	}
	begin := time.Now()
	select {
	case <-time.After(d):
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	after, err := processorTime()
	return float64(after-before) / float64(time.Since(begin)), err
}

func processorTime() (time.Duration, error) {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0, fmt.Errorf("read the CPU time: %w", err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), nil
}

// maxRSS is the most memory that the process has had.
func maxRSS() (int64, error) {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0, fmt.Errorf("read the memory used: %w", err)
	}
	return u.Maxrss << 10, nil // KiB on Linux
}
