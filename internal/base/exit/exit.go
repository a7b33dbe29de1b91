package exit

import (
	"errors"
	"io/fs"
	"strings"
)

// Exit codes. Scripts depend on them, so they never change.
const (
	CodeOK           = 0
	CodeFailed       = 1
	CodeUsage        = 2
	CodeNotFound     = 3
	CodeConflict     = 4
	CodeIncompatible = 5
	CodeUnavailable  = 6
	CodeJob          = 7   // the job that the command followed ended as FAILED or CANCELED
	CodeTimeout      = 8   // --timeout has passed; the job or operation continues
	CodeInconclusive = 9   // a failover test had nothing to compare, or no fault hit
	CodeDetached     = 130 // Ctrl-C; the job continues
)

// Error is an error with an exit code. If Lines is empty, the command exits without printing
// anything.
type Error struct {
	Exit  int
	Code  string   // stable, such as BAD_BINARY
	Lines []string // description and reason
	Hints []string // commands or flags that help
}

// Error implements error.
func (e *Error) Error() string { return strings.Join(e.Lines, "\n") }

// New returns an error with one line.
func New(exit int, code, message string, hints ...string) error {
	return &Error{exit, code, []string{message}, hints}
}

// Usage returns an error for an invalid command line or configuration.
func Usage(message string, hints ...string) error {
	return New(CodeUsage, "USAGE", message, hints...)
}

// WithoutPath strips the path from a file system error, for messages that already name the path.
func WithoutPath(err error) error {
	if pe := (*fs.PathError)(nil); errors.As(err, &pe) {
		return pe.Err
	}
	return err
}
