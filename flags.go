package weir

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/weirstream/weir/internal/cluster/config"
)

// ErrUsage marks errors in the command line, not in the program. Main exits with code 2.
var ErrUsage = errors.New("usage")

// helpError is returned for -h. Its text describes the flags.
type helpError struct{ text string }

// Error implements error.
func (h *helpError) Error() string { return h.text }

// Is makes errors.Is(err, flag.ErrHelp) true.
func (h *helpError) Is(err error) bool { return err == flag.ErrHelp }

// ParseFlags parses Args with fs, which must have been made with flag.ContinueOnError. It
// prints nothing: return its error from build, and Main prints it. Call Set only for flags
// that were typed (fs.Visit lists them), so that -D and -p of `weir run` still work for the
// others.
func (e *Env) ParseFlags(fs *flag.FlagSet) error {
	fs.SetOutput(io.Discard)
	err := fs.Parse(e.args)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, flag.ErrHelp):
		var text strings.Builder
		fs.SetOutput(&text)
		fmt.Fprintf(&text, "Flags of %s:\n", fs.Name())
		fs.PrintDefaults()
		return &helpError{text.String()}
	}
	if name, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); ok {
		if near := nearest(name, fs); near != "" {
			return fmt.Errorf("%w: unknown flag --%s; did you mean --%s?", ErrUsage, name, near)
		}
		return fmt.Errorf("%w: unknown flag --%s; -h lists those of %s", ErrUsage, name, fs.Name())
	}
	return fmt.Errorf("%w: %w", ErrUsage, err)
}

// nearest returns the flag of fs whose name is most similar to name, "" if none is.
func nearest(name string, fs *flag.FlagSet) string {
	best, near := len(name)/2+1, ""
	fs.VisitAll(func(f *flag.Flag) {
		if d := config.Distance(name, f.Name); d < best {
			best, near = d, f.Name
		}
	})
	return near
}
