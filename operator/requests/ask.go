package requests

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weirstream/weir/internal/base/backoff"
)

var errPanic = errors.New("panic")

// ask makes the request for a record, with retries if it fails.
func (r *Requests[T, B]) ask(it *item[T, B]) {
	ctx, o := r.ctx, &r.o
	if o.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, o.Timeout, fmt.Errorf("the request took longer than %v", o.Timeout))
		defer cancel()
	}
	attempt, retry := 1, backoff.Backoff{Initial: o.Backoff, Max: o.MaxBackoff}
	for {
		it.err = r.once(ctx, it)
		if it.err == nil || ctx.Err() != nil || attempt >= o.Attempts {
			break
		}
		if retry.Wait(ctx) != nil {
			break
		}
		attempt++
	}
	if it.err != nil {
		it.results = it.results[:0]
		if cause := context.Cause(ctx); cause != nil && !errors.Is(it.err, cause) {
			it.err = fmt.Errorf("%w: %w", cause, it.err)
		}
		if attempt > 1 {
			it.err = fmt.Errorf("after %d attempts: %w", attempt, it.err)
		}
	}
	if r.ctx.Err() == nil { // else the attempt has ended, and nothing reads the queue
		r.arrive(it)
	}
}

// gracePeriod is how long a function may take to return after its context is done. It lets the
// function respond to a timeout with a fallback value.
const gracePeriod = time.Second

// once makes a single call, and waits for it until gracePeriod after ctx is done. The function
// runs in a goroutine of its own, so that one that ignores ctx can be abandoned.
func (r *Requests[T, B]) once(ctx context.Context, it *item[T, B]) error {
	var (
		v    = it.v // the item may be reused before the call returns
		one  B
		many []B
		done = make(chan error, 1)
	)
	r.asking.Go(func() {
		var err error
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("%w: %v", errPanic, p)
			}
			done <- err
		}()
		if r.o.One != nil {
			one, err = r.o.One(ctx, v)
		} else {
			many, err = r.o.Many(ctx, v)
		}
	})
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		select {
		case err = <-done:
		case <-time.After(gracePeriod):
			err = ctx.Err()
		}
	}
	if err != nil {
		return err
	}
	if r.o.One != nil {
		it.results = append(it.results[:0], one)
	} else {
		it.results = append(it.results[:0], many...)
	}
	return nil
}
