package jobmanager

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/stats"
)

// timedHA wraps an HA store and measures the latency and the failures of its requests.
type timedHA struct {
	HA
	took      stats.Durations
	failures  atomic.Uint64
	responses atomic.Uint64 // counts the requests that have not failed
	writes    stallMeter
}

// request calls the function do and records how long it took.
func (m *timedHA) request(ctx context.Context, do func() error) error {
	begin := time.Now()
	err := do()
	m.took.Add(time.Since(begin))
	if failureOf(err) == nil {
		m.responses.Add(1)
	} else if !errors.Is(ctx.Err(), context.Canceled) { // cancellation by the caller is not a failure
		m.failures.Add(1)
	}
	return err
}

// failureOf returns err, or nil if it is a regular response of the store, such as ha.ErrNotFound.
func failureOf(err error) error {
	for _, response := range []error{ha.ErrNotFound, ha.ErrConflict, ha.ErrFenced, ha.ErrWentBack} {
		if errors.Is(err, response) {
			return nil
		}
	}
	return err
}

// Get implements ha.KV.
func (m *timedHA) Get(ctx context.Context, key string) (v []byte, err error) {
	err = m.request(ctx, func() error { v, err = m.HA.Get(ctx, key); return err })
	return v, err
}

// List implements ha.KV.
func (m *timedHA) List(ctx context.Context, prefix string) (all []ha.Entry, err error) {
	err = m.request(ctx, func() error { all, err = m.HA.List(ctx, prefix); return err })
	return all, err
}

// Commit implements ha.KV.
func (m *timedHA) Commit(ctx context.Context, lead ha.Leadership, t ha.Txn) (err error) {
	m.writes.measure(func() error {
		err = m.request(ctx, func() error { return m.HA.Commit(ctx, lead, t) })
		return failureOf(err)
	})
	return err
}
