package jobmanager

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/statebackend/objstore"
)

// A leader may keep its lease although it can't do its work. It then steps down, so that a standby
// adopts the running subtasks. A standby that can't use the storage folder leaves the election before
// that, so a folder that fails for all changes no leader.

// work identifies what a leader has failed at: the checkpoints of the job with this id, or one of the
// constants.
type work string

const (
	workTakeover work = "takeover"
	workHA       work = "HA store"
	workStorage  work = "storage folder"
)

// stepDown is the cause of a term's end if the leader has ended it for a standby.
type stepDown struct {
	work   work
	reason string
}

// Error implements error.
func (s *stepDown) Error() string { return s.reason }

const (
	// stepDownPause is the time between the first two step-downs for the same standbys, in stall
	// timeouts: 10 min by default.
	stepDownPause = 20
	// maxDoublings limits that pause to a week by default.
	maxDoublings = 10
	// yieldTimeout is how long a former leader leaves the election to the standbys. In an object store,
	// they look for a vacancy every 3 s.
	yieldTimeout = 10 * time.Second
)

// stepDowns keeps the lead from going in circles if all JobManagers have the same fault. It is safe for
// concurrent use.
type stepDowns struct {
	mu       sync.Mutex
	standbys []string  // process ids of the other candidates, as last seen
	since    time.Time // since when there have been standbys
	count    int       // step-downs since this process last succeeded at the work

	// These describe the last step-down.
	work  work
	tried []string // the standbys at that time
	at    time.Time
}

func (s *stepDowns) setStandbys(processes []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.standbys) == 0 {
		s.since = time.Now()
	}
	s.standbys = processes
}

// allowed reports whether there is a standby that has not had its turn recently.
func (s *stepDowns) allowed(stallTimeout time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count == 0 || (time.Since(s.at)/stepDownPause)>>(s.count-1) >= stallTimeout {
		return len(s.standbys) > 0
	}
	return slices.ContainsFunc(s.standbys, func(p string) bool { return !slices.Contains(s.tried, p) })
}

// overdue reports whether a stall of this length exceeds the timeout, which doubles with each step-down.
// Only the time beside a standby counts, because a store that has failed for all may return to it first.
func (s *stepDowns) overdue(length, stallTimeout time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(length, time.Since(s.since))>>s.count >= stallTimeout
}

func (s *stepDowns) record(w work) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count = min(s.count, maxDoublings) + 1
	s.work, s.tried, s.at = w, s.standbys, time.Now()
}

// succeeded forgets the step-downs if the last one was for w. Success at other work proves nothing.
func (s *stepDowns) succeeded(w work) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.work == w {
		s.count = 0
	}
}

// mayStepDown reports whether another JobManager might do better. Nobody can take over from a full store.
func (m *JobManager) mayStepDown() bool {
	return m.stepDowns.allowed(m.cfg.StallTimeout) && !m.timedStore.writes.stall().full()
}

// stepDown ends a term by calling end, unless the standbys have left.
func (m *JobManager) stepDown(term context.Context, end context.CancelCauseFunc, cause *stepDown) {
	ctx, cancel := context.WithTimeout(term, leaderLookupTimeout)
	defer cancel()
	_ = loop.Detach(ctx, func() error { return m.readPeers(ctx) }) // after an error, the last list counts
	if m.mayStepDown() {
		end(cause)
	}
}

// watchTerm ends a term when its lease is lost, or when the leader has stalled beside a standby. It
// returns when the term has ended for any cause.
func (m *JobManager) watchTerm(term context.Context, end context.CancelCauseFunc, lead ha.Leadership) {
	responses, progressed := m.timedStore.responses.Load(), time.Now()
	for {
		select {
		case <-term.Done():
			return
		case <-lead.Lost():
			m.log.Warn("the leadership is lost: the lease was not renewed in time; the next leader takes over the jobs",
				"epoch", uint64(lead.Epoch()))
			end(nil)
			return
		case <-time.After(leaderPollInterval):
		}
		if n := m.timedStore.responses.Load(); n != responses || m.Leads() {
			responses, progressed = n, time.Now()
		}
		if cause := m.stalled(time.Since(progressed)); cause != nil && m.mayStepDown() {
			m.stepDown(term, end, cause)
		}
	}
}

// stalled returns a cause for stepping down, or nil. takeover is the time for which the loading of the
// HA metadata has made no progress.
func (m *JobManager) stalled(takeover time.Duration) *stepDown {
	if s := m.timedStore.writes.stall(); m.stepDowns.overdue(s.length, m.cfg.StallTimeout) {
		return &stepDown{workHA, fmt.Sprintf("no write to the HA store has succeeded for %v: %v",
			s.length.Round(time.Second), s.err)}
	}
	if s := m.storageProbes.stall(); m.stepDowns.overdue(s.length, m.cfg.StallTimeout) {
		return &stepDown{workStorage, fmt.Sprintf("the storage folder %s has been unusable for %v: %v",
			objstore.Redact(m.cfg.Storage), s.length.Round(time.Second), s.err)}
	}
	if m.stepDowns.overdue(takeover, m.cfg.StallTimeout) {
		return &stepDown{workTakeover, fmt.Sprintf("the takeover has waited for the HA store or the storage folder for %v",
			takeover.Round(time.Second))}
	}
	return nil
}

// yield waits until another JobManager leads, or for yieldTimeout.
func (m *JobManager) yield(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, yieldTimeout)
	defer cancel()
	for ctx.Err() == nil && !m.anotherLeads(ctx) {
		loop.Pause(ctx, leaderPollInterval)
	}
}

func (m *JobManager) anotherLeads(ctx context.Context) bool {
	r, _, err := m.cfg.HA.Leader(ctx)
	return err == nil && r.Process != m.cfg.Self.Process
}

// checkFit returns an error if this process should stay out of the election. If nobody leads, it may
// as well try.
func (m *JobManager) checkFit(ctx context.Context) error {
	if m.storageProbes.stall().length >= 2*m.slowAfter() && m.anotherLeads(ctx) {
		return fmt.Errorf("this JobManager is no standby while it can't use the storage folder %s; /readyz?verbose has the cause",
			objstore.Redact(m.cfg.Storage))
	}
	return nil
}

// withdrawIfUnfit cancels a campaign when checkFit fails.
func (m *JobManager) withdrawIfUnfit(campaign context.Context, cancel context.CancelCauseFunc) {
	for campaign.Err() == nil {
		if err := m.checkFit(campaign); err != nil {
			cancel(err)
		}
		loop.Pause(campaign, min(leaderPollInterval, m.slowAfter()))
	}
}
