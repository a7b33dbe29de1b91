package operator

import (
	"errors"

	"github.com/weirstream/weir/internal/base/layout"
)

// fatalError is the error that Fatal returns.
type fatalError struct{ error }

// Unwrap returns the cause.
func (e *fatalError) Unwrap() error { return e.error }

// Fatal marks err as an error that a restart can't fix, such as an input that does not
// exist. The job then fails immediately, whatever its restart strategy.
func Fatal(err error) error {
	if err == nil {
		return nil
	}
	return &fatalError{err}
}

// IsFatal reports whether err or one of its causes was marked by Fatal, or is about a value that can't
// be encoded.
func IsFatal(err error) bool {
	return errors.As(err, new(*fatalError)) || errors.Is(err, layout.ErrUnencodable)
}

// Refused returns the error for a refusal by another system, such as a wrong password or a missing
// permission. worked tells whether that system has let this attempt in before. If it has, or the job
// has run before, the result is err: the job restarts, and reads its secrets again. Otherwise the
// job seems to have a wrong setting, and the result is marked by Fatal.
//
// A subtask may make its first call long after the start. So the job restarts in spite of that mark
// if a secret has changed since the subtask has read it, or if a checkpoint has shown that any
// subtask of the same source, sink or asynchronous operator has completed the work for a record.
func (r *Runtime) Refused(err error, worked bool) error {
	if err == nil || worked || r.Restored || r.Incarnation > 1 {
		return err
	}
	return Fatal(&firstRefusal{err})
}

// firstRefusal is the refusal of a subtask's first call.
type firstRefusal struct{ error }

// Unwrap returns the cause.
func (e *firstRefusal) Unwrap() error { return e.error }

// RefusesFirstCall marks the error for the runtime.
func (*firstRefusal) RefusesFirstCall() {}

// ErrAway is wrapped by errors that say that another system can't be reached now, such as a
// schema registry. The attempt fails and the job restarts: the record does not become a
// dead letter.
var ErrAway = errors.New("it can't be reached now")
