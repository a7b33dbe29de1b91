package local

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
)

// panickingCount is a count that panics once after fails has been set.
type panickingCount struct {
	*count
	fails *atomic.Bool
}

func (p panickingCount) Process(c *weir.Ctx[uint64], r rec, out *weir.Collector[uint64]) error {
	if p.fails.CompareAndSwap(true, false) {
		var none []int
		_ = none[r.Key%7]
	}
	return p.count.Process(c, r, out)
}

// awaitRecovery waits until the job has recovered for the nth time, and returns that recovery.
func (s *testCluster) awaitRecovery(id job.ID, n int) api.Recovery {
	s.t.Helper()
	for {
		all, err := s.api.Recoveries(s.ctx, id)
		if err != nil {
			s.t.Fatal(err)
		}
		if r := all.Recoveries; len(r) == n && r[0].State == api.Recovered {
			return r[0]
		}
		pollPause()
	}
}

// checkpointAndReadOn takes a checkpoint, and waits until each source subtask has reported records
// that it has read after the barrier. A recovery from that checkpoint then has records to replay. The
// JobManager knows what a lost worker had read only from these reports.
func (s *testCluster) checkpointAndReadOn(id job.ID) {
	s.t.Helper()
	for s.job(id).State != api.StateRunning {
		pollPause()
	}
	s.awaitOperation(id)(s.api.Checkpoint(s.ctx, id, api.CheckpointRequest{}))
	reported := func(subtask int) uint64 {
		if m := s.job(id).Vertices[0].Subtasks[subtask].Metrics; m != nil {
			return m.ReadRecords + m.WriteRecords
		}
		return 0
	}
	for range 2 { // the first new report may have been made before the barrier
		before := []uint64{reported(0), reported(1)}
		for reported(0) == before[0] || reported(1) == before[1] {
			pollPause()
		}
	}
}

// TestRecoveries checks what the API reports about a job's recovery from a panic and from the loss
// of a worker.
func TestRecoveries(t *testing.T) {
	t.Parallel()
	var fails atomic.Bool
	s := newTestClusterOf(t, 1, 2*time.Minute, func(env *weir.Env, s *testCluster) {
		env.From("events", s.events(-1)).
			KeyBy(func(r rec) uint64 { return r.Key }).
			Process("count", func(s *weir.Setup) panickingCount { return panickingCount{newCount(s), &fails} }).
			To("sums", sums(""))
	})
	id := s.submitWith(2, "heap", api.Restore{}, map[string]string{
		"execution.checkpointing.interval": "1 h", // the test takes the checkpoints
		// With the default strategy, the restart after a lost worker is delayed only if the previous
		// failure was less than three seconds ago.
		"restart-strategy.type":                 "fixed-delay",
		"restart-strategy.fixed-delay.delay":    "100 ms",
		"restart-strategy.fixed-delay.attempts": "2",
	})
	check := func(r api.Recovery) {
		t.Helper()
		var names []string
		for i, p := range r.Phases {
			names = append(names, p.Name)
			if i > 0 && p.MS < r.Phases[i-1].MS {
				t.Errorf("phases %v are not in order", r.Phases)
			}
		}
		// Other phases are listed only if they ended before the job had caught up.
		for _, name := range []string{api.UntilNoticed, api.UntilStopped, api.UntilDelayed, api.UntilDeployed,
			api.UntilStateOpened, api.UntilCaughtUp} {
			if !slices.Contains(names, name) {
				t.Errorf("phases %v lack %q", r.Phases, name)
			}
		}
		if r.Replayed == nil || *r.Replayed == 0 || r.Checkpoint == 0 || r.Subtasks != 4 || r.Of != 4 {
			t.Errorf("%+v", r)
		}
	}
	s.checkpointAndReadOn(id)
	fails.Store(true)
	r := s.awaitRecovery(id, 1)
	check(r)
	if !strings.HasPrefix(r.Summary, "panic: index out of range [") ||
		!strings.HasPrefix(r.Frame, "local.panickingCount.Process (local/recoveries_test.go:") || r.Failure.Task == "" {
		t.Errorf("%q at %q of %q", r.Summary, r.Frame, r.Failure.Task)
	}
	s.checkpointAndReadOn(id)
	s.killWorkerOf(id)
	check(s.awaitRecovery(id, 2))
}
