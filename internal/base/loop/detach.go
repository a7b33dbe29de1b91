package loop

import (
	"context"
	"sync"
	"time"
)

// A system call in a mount whose server is gone may never return, and no context cancels it. The
// functions of this file let a caller stop waiting for such a call.

// Detach calls f in a new goroutine and returns its error. If ctx is done first, Detach returns the
// cause, and f keeps running.
func Detach(ctx context.Context, f func() error) error { return start(f).Wait(ctx) }

// WaitFor calls wait in a new goroutine, and returns when it has returned or the limit has passed.
func WaitFor(limit time.Duration, wait func()) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	_ = Detach(ctx, func() error { // the only error is the timeout
		wait()
		return nil
	})
}

// Call is a function that runs in its own goroutine.
type Call struct {
	Began time.Time
	done  chan struct{}
	err   error // set before done is closed
}

func start(f func() error) *Call {
	c := &Call{Began: time.Now(), done: make(chan struct{})}
	go func() {
		defer close(c.done)
		c.err = f()
	}()
	return c
}

// Wait returns the function's error, or the cause of ctx if that is done first.
func (c *Call) Wait(ctx context.Context) error {
	select {
	case <-c.done:
		return c.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Calls runs at most one function for each key, so that hanging calls do not pile up. The zero value
// is ready to use, and safe for concurrent use.
type Calls struct {
	mu      sync.Mutex
	running map[string]*Call
}

// Join returns the running call for key. If there is none, it starts f.
func (s *Calls) Join(key string, f func() error) *Call {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil {
		s.running = map[string]*Call{}
	}
	if s.running[key] == nil {
		s.running[key] = start(func() error {
			err := f()
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.running, key)
			return err
		})
	}
	return s.running[key]
}
