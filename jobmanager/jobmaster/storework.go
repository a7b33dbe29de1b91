package jobmaster

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weirstream/weir/proto/metapb"
)

// slowestStore is the speed, in bytes per second, at which a large _metadata is still assumed to move.
const slowestStore = 256 << 10

// storeWork tracks the leader's own reads and writes of checkpoints, which may hang or fail in a folder
// that works for a probe. It is safe for concurrent use.
type storeWork struct {
	mu       sync.Mutex
	running  []*storeCall
	failures int   // in a row
	err      error // of the last failure
	failedAt time.Time
}

type storeCall struct {
	what string
	due  time.Time // when its bytes should have been transferred
}

// do calls f, which transfers size bytes, and returns its error.
func (w *storeWork) do(what string, size uint64, f func() error) error {
	call := &storeCall{what, time.Now().Add(time.Duration(size/slowestStore) * time.Second)}
	w.mu.Lock()
	w.running = append(w.running, call)
	w.mu.Unlock()
	err := f()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = slices.DeleteFunc(w.running, func(c *storeCall) bool { return c == call })
	if err == nil || errors.Is(err, metapb.ErrMetadataVersion) || errors.Is(err, errEmptyFolder) {
		w.failures = 0 // the store has responded
	} else {
		w.failures++
		w.err, w.failedAt = err, time.Now()
	}
	return err
}

// problem combines the result of a probe with that of the work.
func (w *storeWork) problem(probe error, stallTimeout time.Duration) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if probe != nil {
		w.failures = 0 // probes see this fault, so they will also see its end
		return probe
	}
	for _, c := range w.running {
		if time.Since(c.due) >= stallTimeout/10 {
			return fmt.Errorf("%s does not return", c.what)
		}
	}
	// A single failure expires before it can depose a leader, because the next write may be an hour away.
	if w.failures > 1 || w.failures == 1 && time.Since(w.failedAt) < stallTimeout*2/3 {
		return w.err
	}
	return nil
}
