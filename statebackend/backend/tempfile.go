package backend

import (
	"errors"
	"os"

	"github.com/weirstream/weir/statebackend/table"
)

// createTemp creates a temporary file for the table's timers that exceed the budget. It calls
// createUnnamed, and returns the file as a table.TempFile.
func (l *List) createTemp() (table.TempFile, error) {
	f, err := l.createUnnamed()
	if err != nil {
		return nil, err
	}
	return f, nil
}

// createUnnamed returns a file on the disk of the list's folder. It has no name there, so the
// operating system frees it when it is closed, also if the process is killed.
func (l *List) createUnnamed() (*os.File, error) {
	f, err := os.CreateTemp(l.o.Dir, "temp-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
