//go:build cluster && servers

package robustness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// input is the watched folder of the job of TestOperations. The job publishes how often its state has
// counted each payment, so a file that is read twice has results that the oracle does not expect.
type input struct {
	dir     string
	results []string // the expected line for each payment so far
}

func (u *user) newInput() *input {
	in := &input{dir: u.newFolder()}
	if err := os.Mkdir(in.dir, 0o700); err != nil {
		u.T.Fatal(err)
	}
	return in
}

// pay adds two files of new payments. All files have the same size.
func (u *user) pay(in *input) {
	for range 2 {
		path := filepath.Join(in.dir, fmt.Sprint("payments-", len(in.results)))
		var text []byte
		for range 3 {
			id := fmt.Sprintf("%06d", len(in.results))
			text = fmt.Appendln(text, id)
			in.results = append(in.results, "payment "+id+" count=1\n")
		}
		draft := in.dir + ".tmp"
		if err := errors.Join(os.WriteFile(draft, text, 0o600), os.Rename(draft, path)); err != nil {
			u.T.Fatal(err)
		}
	}
}
