package chaos

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/weirstream/weir/internal/app/localcluster"
	"github.com/weirstream/weir/internal/connector/instrument"
)

// action is what a step does to the job.
type action uint8

const (
	failSubtask action = iota
	hitWorker
	hitTaskManager
	hitLeader
	hitEtcd
	stopAndStart
	rescale
	rescaleLagging // see lag.go
	// The following actions wait until the job is covered by standby copies.
	loseHost
	hitCopyWorker
	loseCopyHost
	loseBothHosts
)

func (a action) needsCopies() bool { return a >= loseHost }

// step is a part of the input, followed by a fault.
type step struct {
	committed   float64 // fraction of the input that is read and committed first
	inFlight    float64 // fraction of the input that is read next, with the breakpoint set
	action      action
	at          instrument.Point
	injury      localcluster.Injury // of an action that hits a process
	parallelism int                 // of a rescale
	parity      int                 // of the subtasks that lag in rescaleLagging
}

// fault describes the step for the report.
func (s step) fault() Fault {
	injury := "killed"
	if s.injury == localcluster.Frozen {
		injury = "frozen"
	}
	names := map[action]string{
		failSubtask:    "subtask failed",
		hitWorker:      "worker " + injury,
		hitTaskManager: "TaskManager " + injury,
		hitLeader:      "leader " + injury,
		hitEtcd:        "etcd " + injury,
		stopAndStart:   "stopped and started from a savepoint",
		rescale:        fmt.Sprintf("rescaled to %d", s.parallelism),
		rescaleLagging: fmt.Sprintf("rescaled to %d", s.parallelism),
		loseHost:       "host lost",
		hitCopyWorker:  "copy's worker " + injury,
		loseCopyHost:   "copy's host lost",
		loseBothHosts:  "host and copy lost",
	}
	moments := map[instrument.Point]string{
		instrument.Poll:         "while reading",
		instrument.Checkpoint:   "during a checkpoint",
		instrument.BeforeCommit: "between a checkpoint and its commit",
		instrument.AfterCommit:  "right after a commit",
		instrument.Key:          "with slow subtasks and records in flight",
	}
	return Fault{Name: names[s.action], When: moments[s.at]}
}

// replays returns steps that make the job process its whole input twice, as far as it can read that
// between two checkpoints. The workers survive, so their global variables see the records again.
func replays() []step {
	// The last step includes the end of the input.
	return slices.Repeat([]step{{action: failSubtask, at: instrument.Checkpoint, inFlight: 0.18}}, 6)
}

// quickFailures is the number of steps that come first in the result of failures.
const quickFailures = 2

// failures returns the steps that hit processes, and a stop. Every seed has every kind. The quick
// ones around a commit come first, in case the time for real sinks is short.
func failures(rng *rand.Rand) []step {
	quick := shuffled(rng, []step{
		{action: hitWorker, injury: localcluster.Killed, at: instrument.AfterCommit},
		{action: hitWorker, injury: localcluster.Killed, at: instrument.BeforeCommit},
	})
	others := shuffled(rng, []step{
		{action: hitWorker, injury: localcluster.Frozen},
		{action: hitTaskManager, injury: localcluster.Killed},
		{action: hitTaskManager, injury: localcluster.Frozen},
		{action: hitLeader, injury: localcluster.Killed},
		{action: hitLeader, injury: localcluster.Frozen},
		{action: hitEtcd, injury: localcluster.Killed},
		{action: hitEtcd, injury: localcluster.Frozen},
	})
	points := []instrument.Point{instrument.Checkpoint, instrument.BeforeCommit, instrument.Poll}
	for i := range others {
		others[i].at = points[i%len(points)]
	}
	others = append(others, step{action: stopAndStart, at: instrument.Poll})
	return spread(rng, slices.Concat(quick, shuffled(rng, others)))
}

// rescales returns the steps that change the parallelism and change it back.
func rescales(rng *rand.Rand, from, to int) []step {
	return spread(rng, []step{
		{action: rescale, at: instrument.Poll, parallelism: to},
		{action: hitWorker, injury: localcluster.Killed, at: instrument.Checkpoint},
		{action: rescale, at: instrument.Poll, parallelism: from},
	})
}

// laggingRescales returns steps that change the parallelism and change it back, first while the even
// subtasks lag and then the odd ones. So the keys of each subtask are once ahead of their neighbours.
func laggingRescales(rng *rand.Rand, from, to int) (steps []step) {
	for parity := range 2 {
		for _, p := range []int{to, from} {
			steps = append(steps, step{action: rescaleLagging, at: instrument.Key, parallelism: p, parity: parity})
		}
	}
	// Most of a step's input is for the lag, because only late records in flight can reopen a window.
	for i, s := range spread(rng, steps) {
		steps[i].committed, steps[i].inFlight = s.committed/5, s.committed/2
	}
	return steps
}

// losses returns the steps for a job with standby copies. The one that uses them comes first, in case
// the time for real sinks is short.
func losses(rng *rand.Rand) []step {
	others := shuffled(rng, []step{
		{action: hitCopyWorker, injury: localcluster.Killed, at: instrument.Checkpoint},
		{action: loseCopyHost, at: instrument.Poll},
		{action: loseBothHosts, at: instrument.BeforeCommit},
		{action: loseHost, at: instrument.BeforeCommit}, // the copies lack the newest checkpoint, or have just got it
	})
	return spread(rng, slices.Insert(others, 0, step{action: loseHost, at: instrument.Checkpoint}))
}

// pacedFraction is the part of the input that the steps of a run read. With the records around the
// faults, that leaves a quarter in which the effects of the last fault can show.
const pacedFraction = 0.6

// spread gives each step a random fraction of the input.
func spread(rng *rand.Rand, steps []step) []step {
	total := 0.0
	for i := range steps {
		steps[i].committed = 0.5 + rng.Float64()
		total += steps[i].committed
	}
	for i := range steps {
		steps[i].committed *= pacedFraction / total
		steps[i].inFlight = steps[i].committed / 10
	}
	return steps
}

func shuffled(rng *rand.Rand, steps []step) []step {
	rng.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	return steps
}
