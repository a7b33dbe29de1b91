package snapshot

import (
	"errors"
	"fmt"
	"strings"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// Problem is an error in one file of a snapshot. It has the fields of savepoint.Problem.
type Problem struct {
	Operator string
	Subtask  int
	Run      string
	File     string
	Err      error
}

// Error returns the problem in one line.
func (p *Problem) Error() string {
	at := fmt.Sprintf("operator %q, subtask %d, run %s", p.Operator, p.Subtask, p.Run)
	if p.File != "" {
		at += ", file " + p.File
	}
	return at + ": " + p.Err.Error()
}

// Unwrap makes errors.Is(err, ErrDamaged) true for missing and changed data. Other errors
// come from reading the disk.
func (p *Problem) Unwrap() []error {
	if errors.Is(p.Err, run.ErrCorrupt) || errors.Is(p.Err, objstore.ErrNotFound) {
		return []error{ErrDamaged, p.suspect()}
	}
	if errors.Is(p.Err, run.ErrFormat) {
		return []error{ErrNewer, p.Err}
	}
	if p.File != "" {
		return []error{p.suspect()}
	}
	return []error{p.Err}
}

// suspect returns p.Err, marked with the run and the file.
func (p *Problem) suspect() error {
	if !p.InRun() {
		return statebackend.Suspect("", p.File, p.Err)
	}
	return statebackend.Suspect(p.Run, p.File, p.Err)
}

// InRun reports whether the file belongs to keyed state. For other files, Run has a description in
// words instead of an id.
func (p *Problem) InRun() bool { return !strings.Contains(p.Run, " ") }
