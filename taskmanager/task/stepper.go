package task

import (
	"time"

	"github.com/weirstream/weir/operator"
)

// Stepper runs an attempt turn by turn in the caller's goroutine, instead of Task.Run. Package
// weirtest uses it to run several subtasks in a fixed order, with the clock of Options.Now. It
// supports checkpoint barriers only: those of a stop or of the job's end may be held for ever.
type Stepper struct{ t *Task }

// NewStepper returns an attempt whose operators are linked. The caller must call Open, and Close at
// the end. The attempt signals on wake, which has capacity 1 and may be shared, that it has work.
func NewStepper(o Options, wake chan struct{}) (*Stepper, error) {
	t, err := New(o)
	if err != nil {
		return nil, err
	}
	t.wake = wake
	t.rt.Enters = func() bool { return false } // only call changes the goroutine
	s := &Stepper{t}
	if err := s.call(t.link); err != nil {
		s.Close()
		return nil, err
	}
	t.time.lag = 0 // the test sets the watermark of the operator itself
	return s, nil
}

// call runs f, which may run user code, and adds the operator and key to its error.
func (s *Stepper) call(f func() error) error {
	t := s.t
	t.rt.Own() // a test may change goroutines between calls
	if err := t.guard(f); err != nil {
		return t.failure(err)
	}
	t.rt.Operator = operator.NoOperator
	return nil
}

// Open restores the state and opens the operators.
func (s *Stepper) Open() error { return s.call(s.t.begin) }

// Turn runs one turn of the loop. If that finds no work, Turn also does what the loop would do a
// moment later: it sends the watermarks and the partial batches, and waits for snapshots that are
// being written. After an error the caller may only call Close.
func (s *Stepper) Turn() (progress bool, err error) {
	t := s.t
	err = s.call(func() (err error) {
		if progress, _, err = t.turn(); progress || err != nil {
			return err
		}
		if len(t.time.keepers) > 0 {
			err = t.tick()
		}
		for _, o := range t.outputs {
			o.Flush()
		}
		t.async.Wait()
		progress = t.rt.Attention.Load()
		return err
	})
	return progress, err
}

// Post sends a command, which the next Turn handles.
func (s *Stepper) Post(c Command) { s.t.Post(c) }

// NextTimer returns the time of the first processing-time timer.
func (s *Stepper) NextTimer() (at time.Time, ok bool) {
	if s.t.timers == nil {
		return time.Time{}, false
	}
	ms, ok := s.t.timers.Next()
	return time.UnixMilli(ms), ok
}

// Asynchronous reports whether the chain has an operator with goroutines of its own.
func (s *Stepper) Asynchronous() bool { return len(s.t.asyncs) > 0 }

// Ended reports whether the input has ended and all its results have been emitted.
func (s *Stepper) Ended() bool { return s.t.phase == ended }

// Setups calls f with each operator of the chain that has a Setup, and its index in the plan.
func (s *Stepper) Setups(f func(index int, setup *operator.Setup)) {
	for _, in := range s.t.chain {
		if in.setup != nil {
			f(in.index, in.setup)
		}
	}
}

// OwnedStore returns the store of the operators' task-owned files.
func (s *Stepper) OwnedStore() operator.OwnedStore { return s.t.ownedStore() }

// Close cancels the attempt and releases it.
func (s *Stepper) Close() {
	s.t.stop(errCanceled)
	s.t.rt.Own()
	s.t.release()
}
