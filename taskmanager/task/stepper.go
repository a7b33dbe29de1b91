package task

import (
	"errors"
	"runtime"
	"strings"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/table"
)

// Stepper runs an attempt turn by turn in the caller's goroutine, instead of Task.Run. Package
// weirtest uses it to run several subtasks in a fixed order, with the clock of Options.Now. It
// supports checkpoint barriers only: those of a stop or of the job's end may wait for ever.
type Stepper struct {
	t      *Task
	o      StepOptions
	timers table.Timers // of processing time; the loop does not know them with ManualTimers
	fired  bool         // a manual timer has fired
}

// StepOptions are the options of a Stepper.
type StepOptions struct {
	// Wake is signalled when the attempt has work. It has capacity 1, and may be shared.
	Wake chan struct{}
	// Owner belongs to the caller's goroutine; see Runtime.Own. It may be shared, because finding a
	// goroutine's number takes longer than a turn. The caller may change goroutines between calls.
	Owner *operator.Runtime
	// Fed leaves the inputs of the vertex unconnected. The caller passes records and events with the
	// methods of fed.go, and gets the panics of the operators.
	Fed bool
	// ManualTimers makes timers that are due wait for Fire, instead of firing before the next
	// record. It requires Fed.
	ManualTimers bool
}

// NewStepper returns an attempt whose operators are linked. The caller must call Open, and Close at
// the end.
func NewStepper(o Options, so StepOptions) (*Stepper, error) {
	t, err := New(o)
	if err != nil {
		return nil, err
	}
	t.wake, t.stepped = so.Wake, true
	t.rt.OwnAs(so.Owner)
	t.rt.Enters = inStepper
	s := &Stepper{t: t, o: so}
	link := t.link
	if so.Fed {
		t.head, t.fed, link = &fedHead{}, true, t.linkChain
	}
	if err := s.call(link); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	t.time.lag = 0 // the test sets the watermark of the operator itself
	if s.timers = t.timers; so.ManualTimers {
		s.useManualTimers()
	}
	return s, nil
}

// inStepper reports whether the calling goroutine is in a method of a Stepper.
func inStepper() bool {
	pcs := make([]uintptr, 256)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs)])
	for {
		f, more := frames.Next()
		if found := strings.Contains(f.Function, "/taskmanager/task.(*Stepper)."); found || !more {
			return found
		}
	}
}

// call runs f, which may run user code, and adds the operator and key to its error.
func (s *Stepper) call(f func() error) (err error) {
	t := s.t
	if s.o.Fed {
		err = f()
	} else {
		err = t.guard(f)
	}
	if err != nil {
		return t.failure(err)
	}
	t.rt.Operator = operator.NoOperator
	return nil
}

// Open restores the state and opens the operators.
func (s *Stepper) Open() error {
	if s.o.Fed {
		return s.call(s.beginFed)
	}
	return s.call(s.t.begin)
}

// Turn runs one turn of the loop. If that finds no work, Turn also does what the loop would do a
// moment later: it sends the watermarks and the partial batches, and waits for snapshots that are
// being written. After an error the caller may only call Close.
func (s *Stepper) Turn() (progress bool, err error) {
	t := s.t
	err = s.call(func() (err error) {
		if progress, _, err = t.turn(); progress || err != nil {
			return err
		}
		if len(t.time.watermarkOps) > 0 {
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
	if s.timers == nil {
		return time.Time{}, false
	}
	ms, ok := s.timers.Next()
	return time.UnixMilli(ms), ok
}

// IsRoot reports whether the subtask has no gate, so that its barriers must be injected.
func (s *Stepper) IsRoot() bool { return s.t.gate == nil }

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

// Close cancels the attempt and releases it. It returns the errors of closing, which it has logged.
func (s *Stepper) Close() error {
	s.t.stop(errCanceled)
	return errors.Join(s.t.release()...)
}
