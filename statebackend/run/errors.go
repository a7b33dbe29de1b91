package run

import (
	"errors"
	"fmt"

	"github.com/weirstream/weir/statebackend"
)

// ErrCorrupt marks errors about bytes of a run that differ from those written: the snapshot is
// damaged, and recovery falls back to an older one.
var ErrCorrupt = statebackend.ErrCorrupt

// ErrFormat marks errors about a run in a format that this version cannot read.
var ErrFormat = errors.New("run format is not supported")

// CorruptError describes the damage in a file of a run.
type CorruptError struct {
	Run    string
	File   string // object name, or "inline"
	Offset int64  // of the damage or of the bytes that were compared; -1: not known
	What   string // the thing that was compared or read
	Want   string // expected; "" if Err describes the damage
	Got    string
	Err    error // cause, or nil
}

func (e *CorruptError) Error() string {
	s := fmt.Sprintf("run %s, file %s", e.Run, e.File)
	if e.Offset >= 0 {
		s += fmt.Sprintf(", offset %d", e.Offset)
	}
	s += ": " + e.What
	if e.Want != "" || e.Got != "" {
		s += fmt.Sprintf(": want %s, got %s", e.Want, e.Got)
	}
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

// Unwrap makes errors.Is(err, ErrCorrupt) true, and marks the file as suspect.
func (e *CorruptError) Unwrap() []error {
	corrupt := statebackend.Suspect(e.Run, e.File, ErrCorrupt)
	if e.Err == nil {
		return []error{corrupt}
	}
	return []error{corrupt, e.Err}
}

// fileError describes a failed operation on a file of a run, and marks the file as suspect.
func fileError(verb, run, file string, err error) error {
	return statebackend.Suspect(run, file, fmt.Errorf("%s run %s, file %s: %w", verb, run, file, err))
}
