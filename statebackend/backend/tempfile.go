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

// createUnnamed creates a file in the list's folder, removes the file's name, and returns the open
// file. The operating system frees such a file when it is closed, even if the process is killed.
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
