package chaos

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/app/localcluster"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/connector/instrument"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/stream"
)

const (
	pollInterval     = 10 * time.Millisecond
	statusInterval   = 200 * time.Millisecond
	progressInterval = 15 * time.Second
	// maxFailures is the number of failures after one fault from which the job counts as not recovering.
	maxFailures = 8
)

// errFinished ends the script of a run whose job has finished.
var errFinished = errors.New("the job has finished")

// run is one execution of the job, from the beginning of its input.
type run struct {
	*test
	ctx     context.Context
	monitor *monitor
	results results
	job     string    // id of the current job
	status  *api.Job  // its last known status, or nil
	asked   time.Time // for the status
	faultAt time.Time // of the last fault; zero in an undisturbed run
	faults  int       // from which the job has recovered
	covered *api.Job  // the status before the last fault that needed copies

	atEnd    sync.Once // for the action at the final checkpoint
	finalErr error     // of that action
	killedAt time.Time // by killAtEnd
}

// execute starts the job, and calls pace when all subtasks run but have read nothing. Then it lets
// the job read the rest of its input, and waits until it has finished.
func (t *test) execute(ctx context.Context, title string, parallelism int, o order, pace script) (*run, error) {
	t.runs++
	t.say("run %d: %s", t.runs, title)
	listener, err := net.Listen("unix", t.socket)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	r := &run{test: t, ctx: ctx, results: results(filepath.Join(t.dir, "run-"+strconv.Itoa(t.runs)))}
	r.monitor = &monitor{
		output: r.results.sinks(), windows: windowSinks(t.plan), terminal: r.terminal, hits: make(chan hit, 1), throttle: newThrottle(o),
	}
	r.monitor.mayOpen = func(a *instrument.Attempt) bool {
		err := t.checkAttempt(ctx, a)
		if err != nil {
			cancel(err)
		}
		return err == nil
	}
	var server sync.WaitGroup
	server.Go(func() { cancel(r.monitor.serve(ctx, listener)) })
	err = r.drive(parallelism, pace)
	cancel(err)
	server.Wait()
	if err := context.Cause(ctx); !errors.Is(err, errFinished) {
		return nil, err
	}
	return r, r.finalErr
}

// drive returns errFinished if all goes well.
func (r *run) drive(parallelism int, pace script) error {
	s := r.submission
	s.Settings = maps.Clone(s.Settings)
	s.Settings[config.Parallelism.Key] = strconv.Itoa(parallelism)
	maps.Copy(s.Settings, r.overrides)
	submitted, err := r.cluster.Client.Submit(r.ctx, s)
	if err != nil {
		return cmp.Or(r.cluster.Err(), err)
	}
	r.job = submitted.JobID
	if err := r.await(r.running); err != nil {
		return err
	}
	if err := pace(r); err != nil {
		return err
	}
	r.release()
	return r.await(never)
}

func never() bool { return false }

func (r *run) running() bool { return r.status != nil && localcluster.AllRunning(r.status) }

// release ends the pacing.
func (r *run) release() {
	r.monitor.allow(func(string) int64 { return unlimited }, breakpoint{})
	select {
	case h := <-r.monitor.hits:
		h.reply <- instrument.Reply{}
	default:
	}
}

// await waits until done returns true. It returns an error if the job ends first.
func (r *run) await(done func() bool) error {
	for !done() {
		select {
		case <-time.After(pollInterval):
		case <-r.ctx.Done():
			return context.Cause(r.ctx)
		}
		if time.Since(r.asked) < statusInterval {
			continue
		}
		if err := cmp.Or(r.cluster.Err(), r.checkJob()); err != nil {
			return err
		}
		if time.Since(r.said) > progressInterval {
			r.sayProgress()
		}
	}
	return nil
}

func (r *run) sleep(d time.Duration) error {
	end := time.Now().Add(d)
	return r.await(func() bool { return time.Now().After(end) })
}

func (r *run) sayProgress() {
	read, _ := r.monitor.progress()
	var total int64
	for _, n := range read {
		total += n
	}
	r.say("run %d: %d records read so far", r.runs, total)
}

// checkJob returns an error if the job has ended, or fails for a reason of its own.
func (r *run) checkJob() error {
	ctx, cancel := context.WithTimeout(r.ctx, time.Second)
	defer cancel()
	j, err := r.cluster.Client.Job(ctx, r.job)
	r.asked = time.Now()
	if err != nil {
		return nil // there is no leader for the moment
	}
	r.status = j
	failures := 0
	for _, f := range j.Failures {
		if f.Time.After(r.faultAt) {
			failures++
		}
	}
	failed := api.Terminal(j.State) && j.State != api.StateFinished
	switch {
	case r.faultAt.IsZero() && (failed || failures >= maxFailures || failures > 0 && r.Real == 0):
		return jobFailure("the job fails without any fault, but must run without a restart or a skipped record", j)
	case failed || failures >= maxFailures:
		return jobFailure("the job does not recover from the faults", j)
	case j.State == api.StateFinished:
		return errFinished
	}
	return nil
}

func jobFailure(message string, j *api.Job) error {
	lines := []string{message}
	if f := j.LastFailure; f != nil {
		lines = append(lines, strings.Split(strings.TrimSpace(f.Cause), "\n")...)
	}
	return &exit.Error{Exit: exit.CodeJob, Code: "JOB_FAILED", Lines: lines}
}

// terminal implements monitor.terminal. The job can't finish before it returns.
func (r *run) terminal(a *instrument.Attempt, e instrument.Event, w work) {
	final, err := snapshot.Open(r.ctx, filepath.Join(r.checkpoints(), a.JobID, e.Checkpoint.String()))
	if err != nil {
		return // the checkpoint is that of an earlier job; a missing final state is noticed later
	}
	defer final.Close()
	switch {
	case stream.BarrierKind(final.Meta.Kind) != stream.TerminalBarrier:
	case r.Real == 0:
		r.atEnd.Do(func() { r.finalErr = r.results.keepState(r.ctx, final) })
	case e.Point == instrument.AfterCommit && r.monitor.endsOutput(e.Checkpoint, w):
		r.atEnd.Do(func() { r.finalErr = r.killAtEnd(a) })
	}
}
