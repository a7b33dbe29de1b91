package checkpoint

import (
	"errors"
	"fmt"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/savepoint"
)

// fail wraps err with the operator, and with the file h and the state s if they are not nil.
func (o *Operator) fail(err error, h *handle, s *State) error {
	if err == nil {
		return nil
	}
	where := fmt.Sprintf("operator %q", o)
	if s != nil {
		where += fmt.Sprintf(", state %q", s.Name)
	}
	if h == nil {
		return Classify(err, where)
	}
	return inFile{Classify(err, where+", "+o.files.describe(h)), h}
}

// inFile is an error about a file.
type inFile struct {
	error
	file *handle
}

func (e inFile) Unwrap() error { return e.error }

// classified wraps an error so that errors.Is also matches class. The message of class is omitted,
// because those of package savepoint refer to Weir's snapshots.
type classified struct {
	error
	class error
}

func (e classified) Unwrap() []error { return []error{e.error, e.class} }

// Classify prefixes err with its location. If err is an error of package javaio, the result also
// matches the corresponding error of package savepoint.
func Classify(err error, where string) error {
	err = fmt.Errorf("%s: %w", where, err)
	switch {
	case errors.Is(err, javaio.ErrDamaged):
		return classified{err, savepoint.ErrDamaged}
	case errors.Is(err, javaio.ErrUnsupported):
		return classified{err, savepoint.ErrForeign}
	}
	return err
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", javaio.ErrDamaged, fmt.Sprintf(format, args...))
}

func unsupported(format string, args ...any) error {
	return fmt.Errorf("%s is %w", fmt.Sprintf(format, args...), javaio.ErrUnsupported)
}

func isUnsupported(err error) bool { return err != nil && errors.Is(err, javaio.ErrUnsupported) }
