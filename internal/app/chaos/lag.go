package chaos

import (
	"context"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/connector/instrument"
	"github.com/weirstream/weir/stream"
)

// A paced job has empty channels, and all its subtasks are at the same watermark. This file makes the
// opposite happen at a rescale, in the subtasks that have windows:
//
//  1. Every other subtask becomes slow, and a quota is read. The rest fire its windows.
//  2. All become slow, and another quota is read. Its late records wait in the channels.
//  3. The checkpoint of the rescale overtakes them, and new subtasks take over keys of both kinds.

const (
	// slowCall is the time that a slow subtask takes for a record or a timer. It processes only a few
	// until the rescale, and lets a barrier pass after each.
	slowCall = 100 * time.Millisecond
	// maxLag is the largest quota. Both must fit into a channel, or the sources stop.
	maxLag = 2 * stream.MaxBatch
	// lagReading is how long the sources have for a quota, and the fast subtasks for its windows.
	lagReading = 500 * time.Millisecond
	// maxSlowRescale ends the lag in a job whose barriers can't overtake, and would wait for minutes.
	maxSlowRescale = 5 * time.Second
)

// lag says which attempts are slow. With the zero value none is.
type lag struct {
	attempts []*attempt // that report their keys; those after the rescale are not among them
	slow     [2]bool    // by the parity of the subtask
	until    time.Time  // zero: no limit
}

func (l lag) watches(a *attempt) bool { return slices.Contains(l.attempts, a) }

func (l lag) slows(now time.Time, a *attempt) bool {
	return l.watches(a) && l.slow[a.Subtask%2] && (l.until.IsZero() || now.Before(l.until))
}

// windowsOf returns the sinks of an attempt whose firings are listed.
func (m *monitor) windowsOf(a *instrument.Attempt) []string {
	return slices.DeleteFunc(slices.Clone(a.Sinks), func(uid string) bool { return !slices.Contains(m.windows, uid) })
}

func (m *monitor) slows(a *attempt) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lag.slows(time.Now(), a)
}

// setLag applies to the attempts that exist now. Each begins to report its keys at its next event.
func (m *monitor) setLag(slow [2]bool, until time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lag = lag{slices.Clone(m.ledger.attempts), slow, until}
}

// tryLagging makes the run with lagging subtasks, if the job has windows that are checked.
func (t *test) tryLagging(ctx context.Context) error {
	if !slices.ContainsFunc(t.report.Outputs, func(o *Output) bool { return o.Windows > 0 }) {
		return nil
	}
	// The channels of a paced job would hold only a few records, and each checkpoint would wait for them.
	t.overrides = map[string]string{config.DebloatTarget.Key: "0s", config.CheckpointAlignmentTimeout.Key: "0s"}
	defer func() { t.overrides = nil }()
	return t.try(ctx, "with rescales of slow subtasks", laggingRescales(t.rng, t.parallelism, t.rescaled), t.parallelism)
}

// injectLagging is inject for the action rescaleLagging.
func (r *run) injectLagging(s step) error {
	quota := r.quota(s.inFlight)
	var slow [2]bool
	slow[s.parity] = true
	r.monitor.setLag(slow, time.Time{})
	r.monitor.allow(func(string) int64 { return 0 }, breakpoint{})
	if err := r.await(r.monitor.settled); err != nil { // each subtask has had an event by then
		return err
	}
	for range 2 {
		r.monitor.allow(func(source string) int64 { return min(quota(source), maxLag) }, breakpoint{})
		if err := r.sleep(lagReading); err != nil {
			return err
		}
		r.monitor.setLag([2]bool{true, true}, time.Now().Add(lagReading+maxSlowRescale))
	}
	r.monitor.allow(func(string) int64 { return 0 }, breakpoint{})
	r.faultAt = time.Now()
	err := r.rescale(s.parallelism)
	if err == nil {
		r.monitor.interrupt()
		err = r.awaitRecovery(s, func() error { return nil })
	}
	return r.noteFault(s, hit{}, err)
}
