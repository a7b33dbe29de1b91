package task

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

// turnTimeout is how long subtasks wait for one that has the turn. Then they run beside it, because it
// may be waiting for them, such as for a lock in a database.
const turnTimeout = 3 * time.Second

// Turns lets the subtasks of a worker run code of the program one at a time, so that the end of the
// process can be attributed to one record.
type Turns struct {
	taken chan struct{}             // has an element while a subtask has the turn
	since atomic.Pointer[time.Time] // when that subtask has got it
}

// NewTurns returns the Turns for one worker.
func NewTurns() *Turns { return &Turns{taken: make(chan struct{}, 1)} }

// turnTaker is one subtask's end of Turns.
type turnTaker struct {
	*Turns
	timer *time.Timer
}

// take waits for the turn. It returns false if ctx is done, or turnTimeout has run out.
func (t *turnTaker) take(ctx context.Context) bool {
	select {
	case t.taken <- struct{}{}:
	default:
		if !t.await(ctx) {
			return false
		}
	}
	t.since.Store(new(time.Now()))
	return true
}

func (t *turnTaker) await(ctx context.Context) bool {
	for {
		left := turnTimeout
		if since := t.since.Load(); since != nil {
			left -= time.Since(*since)
		}
		switch {
		case left <= 0:
			return false
		case t.timer == nil:
			t.timer = time.NewTimer(left)
		default:
			t.timer.Reset(left)
		}
		select {
		case t.taken <- struct{}{}:
			return true
		case <-ctx.Done():
			return false
		case <-t.timer.C:
		}
	}
}

func (t *turnTaker) give() {
	t.since.Store(nil)
	<-t.taken
}

// inTurn calls f, which may run code of the program. In an exclusive replay it waits for the turn
// first. The notes show no work meanwhile, so that the wait is not taken for a hang.
func (t *Task) inTurn(f func() error) error {
	c := t.careful
	if c != nil && c.turns != nil && c.turns.take(t.rt.Context) {
		defer c.turns.give()
	}
	if err := f(); err != nil {
		return err
	}
	if t.doing(0, ""); c == nil {
		return nil
	}
	calls := ""
	if i := slices.IndexFunc(t.chain, func(in *instance) bool { return in.async != nil && in.async.Pending() }); i >= 0 {
		calls = t.chain[i].plan.Uid
	}
	c.notes.SetCalls(calls)
	return nil
}
