package job

import (
	"fmt"
	"slices"
	"time"
)

// RestartKind is a restart strategy (restart-strategy.type).
type RestartKind uint8

// Restart strategies.
const (
	// ExponentialDelay increases the delay with each failure, and resets it after some time
	// without one, or when the job has recovered.
	ExponentialDelay RestartKind = iota + 1
	// FixedDelay restarts a limited number of times, always after the same delay.
	FixedDelay
	// NoRestart fails the job at the first failure.
	NoRestart
	// FailureRate restarts after a fixed delay, unless there are too many failures within
	// an interval.
	FailureRate
)

// String returns the name of the strategy in the configuration.
func (k RestartKind) String() string {
	switch k {
	case ExponentialDelay:
		return "exponential-delay"
	case FixedDelay:
		return "fixed-delay"
	case NoRestart:
		return "none"
	case FailureRate:
		return "failure-rate"
	}
	return fmt.Sprintf("restart-kind-%d", uint8(k))
}

// RestartPolicy decides whether and when a failed job restarts.
type RestartPolicy struct {
	Kind RestartKind

	// For ExponentialDelay:
	Initial    time.Duration // delay after the first failure
	Max        time.Duration // longest delay
	Multiplier float64
	ResetAfter time.Duration // time without a failure after which the delay is Initial again
	// RecoveredAfter is the time of running with checkpoints that has the same effect; see Ran. With 0
	// only ResetAfter applies.
	RecoveredAfter time.Duration

	// For FixedDelay and FailureRate:
	Delay time.Duration

	Attempts int // for FixedDelay

	// For FailureRate: the job fails permanently after more than Failures failures within Interval.
	Failures int
	Interval time.Duration
}

// DefaultRestart has the defaults of Flink: exponential delay from 1 s to 1 min with a
// factor of 1.5, reset after an hour, without a limit on the number of restarts. Unlike in Flink, a
// minute with checkpoints resets the delay too. That is the longest delay, so a job that fails right
// after each reset still runs for longer than it would otherwise wait.
var DefaultRestart = RestartPolicy{
	Kind: ExponentialDelay, Initial: time.Second, Max: time.Minute, Multiplier: 1.5, ResetAfter: time.Hour,
	RecoveredAfter: time.Minute, Delay: time.Second, Attempts: 1,
}

// RestartHistory is the state of a RestartPolicy for one job.
type RestartHistory struct {
	Failures int           // since the last reset; for FixedDelay: all
	Delay    time.Duration // last delay of ExponentialDelay after a failure of the job itself
	Lost     time.Duration // last delay of ExponentialDelay after a lost process
	Last     time.Time     // time of the last failure
	Recent   []time.Time   // for FailureRate: times of the failures within the interval, oldest first
}

// settled is the time after a failure from which on the loss of a process counts as unrelated to
// that failure. It is longer than a recovery takes.
const settled = 3 * time.Second

// Next returns the delay before the job restarts after a failure at the time now. ok is false if
// the job has failed permanently.
//
// With ExponentialDelay, the job restarts immediately after a lost process, because the cause has
// gone with the process. If processes are lost again soon afterwards, the job itself may be the
// cause, and the delay grows. After a longer time without a loss, the next loss again causes no
// delay, however many there were before: machines fail regularly during the life of a job.
func (p RestartPolicy) Next(h *RestartHistory, now time.Time, lostProcess bool) (delay time.Duration, ok bool) {
	switch p.Kind {
	case NoRestart:
		return 0, false
	case FixedDelay:
		h.Failures++
		h.Last = now
		return p.Delay, h.Failures <= p.Attempts
	case FailureRate:
		h.Failures++
		h.Last = now
		h.Recent = slices.DeleteFunc(append(h.Recent, now), func(t time.Time) bool { return now.Sub(t) >= p.Interval })
		return p.Delay, len(h.Recent) <= p.Failures
	}
	if !h.Last.IsZero() && now.Sub(h.Last) >= p.ResetAfter+h.Delay {
		*h = RestartHistory{}
	}
	since, first := now.Sub(h.Last), h.Last.IsZero()
	h.Failures++
	h.Last = now
	switch {
	case !lostProcess:
		h.Delay = p.increase(h.Delay)
		return h.Delay, true
	case first || since >= max(settled, 2*h.Lost):
		h.Lost = 0
	default:
		h.Lost = p.increase(h.Lost)
	}
	return h.Lost, true
}

// Ran notes that all subtasks of the job have run for the time d without interruption, and have completed
// checkpoints on schedule. If that is long enough, the next failure is not a repetition of the last one.
// The strategies that limit the number of failures keep their count.
func (p RestartPolicy) Ran(h *RestartHistory, d time.Duration) {
	if p.Kind == ExponentialDelay && p.RecoveredAfter > 0 && d >= p.RecoveredAfter {
		*h = RestartHistory{}
	}
}

// increase returns the delay that follows the delay d.
func (p RestartPolicy) increase(d time.Duration) time.Duration {
	if d == 0 {
		return p.Initial
	}
	return min(time.Duration(float64(d)*p.Multiplier), p.Max)
}
