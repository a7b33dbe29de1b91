package jobmanager

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// This file finds out whether this process can use the HA store and the storage folder. Package
// storecheck does that for the checkpoint folders.

var errNoResponse = errors.New("it does not respond")

// stall is a period in which requests to a store were made, and none has succeeded.
type stall struct {
	since  time.Time
	length time.Duration // 0 if there is no stall
	err    error         // the last error, or errNoResponse
}

// stallMeter tracks the requests to one store. The zero value is ready to use, and safe for concurrent
// use.
type stallMeter struct {
	mu      sync.Mutex
	pending int
	waiting time.Time // since when requests have been pending without a success
	failed  stall     // from the first to the last failure since the last success
}

// measure calls request and records its result.
func (s *stallMeter) measure(request func() error) {
	s.mu.Lock()
	if s.pending++; s.pending == 1 {
		s.waiting = time.Now()
	}
	s.mu.Unlock()
	err := request()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending--
	switch {
	case err == nil:
		s.waiting, s.failed = time.Now(), stall{}
	case errors.Is(err, context.Canceled): // this says nothing about the store
	case s.failed.err == nil:
		s.failed = stall{s.waiting, time.Since(s.waiting), err}
	default:
		s.failed = stall{s.failed.since, time.Since(s.failed.since), err}
	}
}

// reset forgets the past, as a success does.
func (s *stallMeter) reset() { s.measure(func() error { return nil }) }

// stall returns the current stall. The time after the last failure does not count, because the store
// may have recovered.
func (s *stallMeter) stall() stall {
	s.mu.Lock()
	defer s.mu.Unlock()
	if waited := time.Since(s.waiting); s.pending > 0 && waited > s.failed.length && !s.failed.full() {
		return stall{s.waiting, waited, errNoResponse}
	}
	return s.failed
}

func (s stall) full() bool { return errors.Is(s.err, ha.ErrFull) }

// slowAfter returns the time after which a request to a store is suspect: 5 s by default.
func (m *JobManager) slowAfter() time.Duration { return m.cfg.StallTimeout / 6 }

// haWaits returns a Wait if the HA store takes no writes. No job completes a checkpoint or restarts then.
func (m *JobManager) haWaits() []api.Wait {
	s := m.timedStore.writes.stall()
	if alarm := m.upkeeps.stall(); alarm.full() && !s.full() { // a full etcd 3.4 still takes some transactions
		s = alarm
	}
	if s.length < m.slowAfter() && !s.full() {
		return nil
	}
	w := api.Wait{
		Kind: api.KindHAStore, Host: m.host(), Server: m.cfg.HAAddress,
		Since: s.since.UTC(), DurationMS: time.Since(s.since).Milliseconds(),
	}
	if full, ok := errors.AsType[ha.FullError](s.err); ok {
		w.Error = full.Error()
	} else if s.err != errNoResponse && !errors.Is(s.err, context.DeadlineExceeded) {
		w.Error = s.err.Error()
	}
	return []api.Wait{w}
}

// withStoreWarning returns j with the HA store's problem as its first warning, for as long as that
// lasts. A full store is a wait instead. Other requests share j, so the result is a copy.
func (m *JobManager) withStoreWarning(j *api.Job) *api.Job {
	s := m.upkeeps.stall()
	if s.err == nil || s.err == errNoResponse || s.full() || api.Terminal(j.State) {
		return j
	}
	warned := *j
	e := api.Event{Type: api.EventWarning, Time: s.since.UTC(), Text: "the HA store needs attention: " + s.err.Error()}
	warned.Warnings = append([]api.Event{e}, j.Warnings...)
	return &warned
}

// probeStorage starts a probe of the storage folder, unless one is running.
func (m *JobManager) probeStorage() *loop.Call {
	return m.probes.Join(m.cfg.Storage, func() error { return m.objects.Ready(context.Background()) })
}

// checkStorage returns the result of a probe of the storage folder, or errNoResponse once that probe has
// lasted for limit.
func (m *JobManager) checkStorage(ctx context.Context, limit time.Duration) error {
	probe := m.probeStorage()
	ctx, cancel := context.WithDeadlineCause(ctx, probe.Began.Add(limit), errNoResponse)
	defer cancel()
	return probe.Wait(ctx)
}

// checkMount returns an error if the storage folder is in a mount that hangs. The dispatcher's loop and
// frequent requests call it before they use the folder, because nothing would end their wait.
func (m *JobManager) checkMount() error {
	if objstore.IsLocal(m.cfg.Storage) && m.checkStorage(context.Background(), m.slowAfter()) == errNoResponse {
		return fmt.Errorf("use the storage folder %s: %w", m.cfg.Storage, errNoResponse)
	}
	return nil
}

// loadPlan returns the plan of a job, for the dispatcher's loop. A large plan is in the storage folder.
func (m *JobManager) loadPlan(rec *metapb.JobRecord) (*metapb.Plan, error) {
	if rec.Plan == nil {
		if err := m.checkMount(); err != nil {
			return nil, err
		}
	}
	return m.submissions.LoadPlan(rec)
}

// watchStorage keeps m.storageProbes up to date until ctx is done.
func (m *JobManager) watchStorage(ctx context.Context) {
	for ctx.Err() == nil {
		m.storageProbes.measure(func() error {
			err := m.probeStorage().Wait(ctx)
			if err == nil {
				m.stepDowns.succeeded(workStorage)
			}
			return err
		})
		loop.Pause(ctx, m.slowAfter())
	}
}
