package execgraph

import (
	"testing"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// life is what a job does between its restart and its next failure.
type life struct {
	runs     time.Duration
	interval time.Duration // of its checkpoints, of which the first completes after a second
	until    time.Duration // no checkpoint completes later than this
	late     bool          // one completes after the failure
}

// lastDelay fails a job twelve times, and returns the delay after the last failure, or -1 if the
// job has failed permanently.
func lastDelay(t *testing.T, policy job.RestartPolicy, l life) (delay time.Duration) {
	graph, err := job.NewGraph(&metapb.Plan{Operators: []*metapb.Operator{{Uid: "a", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE}}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	g, now := New(Config{Epoch: 1, Restart: policy}, Start{Graph: graph}), time.Unix(1000, 0)
	var x job.Execution
	var step func(Event)
	step = func(e Event) {
		for _, effect := range g.Step(now, e, nil) {
			switch f := effect.(type) {
			case RequestSlots:
				step(SlotsGranted{Number: f.Number, TaskManagers: []string{"t1"}, Free: 1})
			case StartWorker:
				step(WorkerStarted{Worker{TaskManager: f.TaskManager, ID: f.ID}})
			case RestoreSnapshot:
				step(SnapshotReady{Number: f.Number})
			case PersistIncarnation:
				step(IncarnationPersisted{Number: f.Number})
			case Deploy:
				x = f.Executions[0].Execution
				step(Status{Execution: x, State: TaskRunning})
			case RegionFailed:
				if delay = f.Delay; f.GivenUp {
					delay = -1
				}
			}
		}
	}
	step(Schedule{})
	for i := 0; i < 12 && delay >= 0; i++ {
		began := now
		for at := time.Second; at <= min(l.until, l.runs); at += l.interval {
			now = began.Add(at)
			step(CheckpointCompleted{NextDue: now.Add(l.interval)})
		}
		now = began.Add(l.runs)
		if step(Status{Execution: x, State: TaskFailed, Failure: "bad"}); l.late {
			step(CheckpointCompleted{NextDue: now.Add(l.interval)})
		}
		now = now.Add(delay)
		step(Tick{})
	}
	return delay
}

// TestBackoffBeginsAnew checks which jobs count as recovered, and which as a crash loop.
func TestBackoffBeginsAnew(t *testing.T) {
	const s, m, always = time.Second, time.Minute, 24 * time.Hour
	def, given := job.DefaultRestart, job.DefaultRestart
	given.RecoveredAfter = 0
	fixed := def
	fixed.Kind, fixed.Attempts = job.FixedDelay, 3
	rate := def
	rate.Kind, rate.Failures, rate.Interval = job.FailureRate, 3, time.Hour
	for _, c := range []struct {
		name   string
		policy job.RestartPolicy
		life   life
		want   time.Duration
	}{
		{"a minute with checkpoints", def, life{runs: m, interval: 10 * s, until: always}, s},
		{"a long interval", def, life{runs: 2 * m, interval: 30 * m, until: always}, s},
		{"checkpoints end after it has recovered", def, life{runs: 10 * m, interval: 10 * s, until: 5 * m}, s},
		{"an hour without checkpoints", def, life{runs: 61 * m}, s},
		{"less than a minute", def, life{runs: 59 * s, interval: s, until: always}, m},
		{"a checkpoint, and then the same record", def, life{runs: 5 * s, interval: 30 * m, until: always}, m},
		{"no checkpoint", def, life{runs: 30 * m}, m},
		{"only the first checkpoint", def, life{runs: 30 * m, interval: 10 * s, until: s}, m},
		{"a checkpoint of the failed attempt", def, life{runs: 2 * m, interval: 30 * m, late: true}, m},
		{"a threshold that the user has given", given, life{runs: 30 * m, interval: 10 * s, until: always}, m},
		{"fixed-delay keeps its count", fixed, life{runs: 2 * m, interval: 10 * s, until: always}, -1},
		{"failure-rate keeps its count", rate, life{runs: 2 * m, interval: 10 * s, until: always}, -1},
	} {
		if got := lastDelay(t, c.policy, c.life); got != c.want {
			t.Errorf("%s: the last delay is %v, want %v", c.name, got, c.want)
		}
	}
}
