package local

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/minicluster"
	"github.com/weirstream/weir/jobmanager"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// tap is a source that emits only a trickle of records until it is opened, so that a job lasts as
// long as the test needs it, even on a slow machine.
type tap struct {
	weir.Source[rec]
	open  *atomic.Bool
	pause time.Duration // between batches of the trickle; 0 means 5 ms
}

func (s tap) NewReader(c *operator.SourceContext) (operator.Reader[rec], error) {
	r, err := s.Source.NewReader(c)
	return &tapReader{Reader: r, open: s.open, pause: cmp.Or(s.pause, 5*time.Millisecond)}, err
}

type tapReader struct {
	operator.Reader[rec]
	open  *atomic.Bool
	pause time.Duration
	waits bool
}

// Poll implements operator.Reader. Until the tap is open, it alternates between a pause and a batch
// of seven records.
func (r *tapReader) Poll(b *stream.Batch[rec]) (operator.Polled, error) {
	if r.open.Load() {
		return r.Reader.Poll(b)
	}
	if r.waits = !r.waits; r.waits {
		return operator.Polled{Status: operator.PollWait, Wake: r.pause}, nil
	}
	few := stream.Batch[rec]{Values: b.Values[:0:7]}
	p, err := r.Reader.Poll(&few)
	b.Values = b.Values[:len(few.Values)]
	return p, err
}

// testCluster is a minicluster of three TaskManagers for one test, with a program whose sources are
// taps.
type testCluster struct {
	t     *testing.T
	ctx   context.Context
	dir   string
	c     *minicluster.Cluster
	api   jobmanager.API
	plan  *metapb.Plan
	open  atomic.Bool
	pause time.Duration // see tap.pause
}

func newTestCluster(t *testing.T) *testCluster {
	return newTestClusterOf(t, 1, 4*time.Minute, countingJob(recordCount))
}

// countingJob returns the program that counts this many records by key. With -1 its input never
// ends.
func countingJob(records int64) func(env *weir.Env, s *testCluster) {
	return func(env *weir.Env, s *testCluster) {
		env.From("events", s.events(records)).
			KeyBy(func(r rec) uint64 { return r.Key }).
			Process("count", newCount).
			To("sums", sums(""))
	}
}

// events returns a tap with this many records.
func (s *testCluster) events(records int64) weir.Source[rec] {
	return tap{generator.Range(records, func(i uint64) rec { return rec{mix(i) % keys, i} }), &s.open, s.pause}
}

// newTestClusterOf starts a cluster with this many slots per TaskManager. Its context expires after
// limit.
func newTestClusterOf(t *testing.T, slots int, limit time.Duration, build func(env *weir.Env, s *testCluster)) *testCluster {
	t.Helper()
	s := &testCluster{t: t, dir: t.TempDir()}
	plan, program, err := weir.Program(func(env *weir.Env) error {
		build(env, s)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	var log *slog.Logger
	if os.Getenv("WEIR_LOG") != "" {
		log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	s.plan = plan
	if s.c, err = minicluster.Start(minicluster.Options{TaskManagers: 3, Slots: slots, Dir: s.dir, NewProgram: program,
		Log: log}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.c.Close(); err != nil {
			t.Error(err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	s.ctx, s.api = ctx, s.c.JobManager().API()
	return s
}

// submit starts the cluster's program with a checkpoint every 50 ms.
func (s *testCluster) submit(parallelism int, backend string, from api.Restore) job.ID {
	s.t.Helper()
	return s.submitWith(parallelism, backend, from, nil)
}

// submitWith is like submit, with settings that override those of submit.
func (s *testCluster) submitWith(parallelism int, backend string, from api.Restore, more map[string]string) job.ID {
	s.t.Helper()
	for !s.c.JobManager().Leads() {
		if s.ctx.Err() != nil {
			s.t.Fatal("there is no leader")
		}
	}
	settings := map[string]string{
		"parallelism.default":                   fmt.Sprint(parallelism),
		"state.backend.type":                    backend,
		"execution.checkpointing.interval":      "50 ms",
		"execution.checkpointing.savepoint-dir": filepath.Join(s.dir, "savepoints"),
		// The tests cause failures, so the restart delay does not grow.
		"restart-strategy.exponential-delay.initial-backoff": "100 ms",
		"restart-strategy.exponential-delay.max-backoff":     "100 ms",
		// Runs are stored as files, so that they can be shared, claimed and copied.
		"execution.checkpointing.data-inline-threshold": "0",
	}
	maps.Copy(settings, more)
	id, _, err := s.c.JobManager().Submit(s.ctx, jobmanager.Submission{Plan: s.plan, Restore: from, Settings: settings})
	if err != nil {
		s.t.Fatal(err)
	}
	return id
}

// pollPause waits between two polls of the cluster, to leave it some CPU time.
func pollPause() { <-time.After(2 * time.Millisecond) }

func (s *testCluster) job(id job.ID) *api.Job {
	s.t.Helper()
	j, err := s.api.Job(s.ctx, id)
	if err != nil {
		s.t.Fatal(err)
	}
	return j
}

// awaitCheckpoints waits until a running job has completed this many more checkpoints.
func (s *testCluster) awaitCheckpoints(id job.ID, more int) {
	s.t.Helper()
	for n := s.job(id).Checkpoints.Completed; s.job(id).Checkpoints.Completed < n+more; {
		if j := s.job(id); api.Terminal(j.State) {
			s.t.Fatalf("job %s is %s: %+v", id, j.State, j.Failures)
		}
		pollPause()
	}
}

// awaitOperation returns a function that takes the results of an API call that starts an operation
// of the job, waits until the operation has succeeded, and returns its result.
func (s *testCluster) awaitOperation(id job.ID) func(trigger string, err error) *api.OperationResult {
	s.t.Helper()
	return func(trigger string, err error) *api.OperationResult {
		s.t.Helper()
		for err == nil {
			var o *api.Operation
			if o, err = s.api.Operation(s.ctx, id, trigger); err != nil {
				break
			}
			r, ended, failure := o.Ended()
			if ended && failure == nil {
				return r
			}
			err = failure
			pollPause()
		}
		s.t.Fatal(err)
		return nil
	}
}

// finishAndCheck opens the taps, waits until the job has finished, and checks its results.
func (s *testCluster) finishAndCheck(id job.ID) {
	s.t.Helper()
	s.open.Store(true)
	r, err := s.c.Wait(s.ctx, id)
	if err != nil {
		s.t.Fatal(err)
	}
	if got := s.job(id).Result.Sums; r.State != api.StateFinished || got["results"] != recordCount ||
		got["checksum"] != expectedChecksum() {
		s.t.Errorf("job is %s (%s), results %v, want %d records with checksum %d", r.State, r.Failure, got, recordCount,
			expectedChecksum())
	}
}

// cancel cancels a job and waits until it has ended.
func (s *testCluster) cancel(id job.ID) {
	s.t.Helper()
	if err := s.api.Cancel(s.ctx, id); err != nil {
		s.t.Fatal(err)
	}
	if r, err := s.c.Wait(s.ctx, id); err != nil || r.State != api.StateCanceled {
		s.t.Fatalf("cancelled job: %v, %v", r, err)
	}
}

// stopTaskManagerOf stops the TaskManager that runs the first subtask of a job.
func (s *testCluster) stopTaskManagerOf(id job.ID) {
	s.t.Helper()
	victim := s.job(id).Vertices[0].Subtasks[0].TaskManagerID
	for i := range 3 {
		if s.c.TaskManagerID(i) == victim {
			if err := s.c.StopTaskManager(i); err != nil {
				s.t.Fatal(err)
			}
		}
	}
}

// killWorkerOf kills the worker that runs the first subtask of a job.
func (s *testCluster) killWorkerOf(id job.ID) {
	s.t.Helper()
	victim := s.job(id).Vertices[0].Subtasks[0].TaskManagerID
	for i := range 3 {
		if s.c.TaskManagerID(i) == victim && s.c.KillWorker(i) {
			return
		}
	}
	s.t.Fatalf("there is no worker to kill on TaskManager %q", victim)
}
