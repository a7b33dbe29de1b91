package advice

import (
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/exit"
)

// Hint is a command that helps in a situation.
type Hint struct {
	// Loss says which data the command loses or repeats, as a clause that begins with "this ". It is
	// empty if the command does neither.
	Loss string
	// Purpose says what the command is for, or when to use it. It may be empty.
	Purpose string
	// Command is a line for a shell. Words in capitals, such as PROGRAM, are for the user to fill in.
	// A Command that begins with "-" has flags to add to the command that was just typed.
	// If no command helps, Command is empty, and Purpose says what to change.
	Command string
}

const (
	lossPrefix    = "this "
	beforePurpose = "; "
	beforeCommand = ":  "
)

// String returns the hint as one line: the loss first, so that it is read before the command, and
// the command last, so that it can be copied. Hints are sent and persisted in this form.
func (h Hint) String() string {
	// Users' text in the loss or the purpose must neither add a line nor look like a separator.
	text := singleSpaced(h.Purpose)
	if h.Loss != "" {
		loss := strings.ReplaceAll(singleSpaced(h.Loss), beforePurpose, ", ")
		text = strings.TrimSuffix(loss+beforePurpose+text, beforePurpose)
	}
	if text == "" || h.Command == "" {
		return text + h.Command
	}
	return withMaskNote(text, h.Command) + beforeCommand + h.Command
}

// AddedTo turns a hint that consists of flags into a whole command. typed are the arguments of the
// weir command that the flags are for.
func (h Hint) AddedTo(typed []string) Hint {
	dash := slices.Index(typed, "--")
	if dash < 0 {
		dash = len(typed)
	}
	h.Command = strings.TrimSpace(weir(typed[:dash]...) + " " + h.Command + " " + exit.Quote(typed[dash:]...))
	return h
}

// Parse is the inverse of [Hint.String]. It reports false for a line without a command.
func Parse(line string) (h Hint, ok bool) {
	if isCommand(line) {
		return Hint{Command: line}, true
	}
	h.Purpose, h.Command, _ = strings.Cut(line, beforeCommand)
	if strings.HasPrefix(h.Purpose, lossPrefix) {
		h.Loss, h.Purpose, _ = strings.Cut(h.Purpose, beforePurpose)
	}
	return h, h.Command != ""
}

// Lines returns the hints as the lines of an error.
func Lines(hints ...Hint) []string {
	lines := make([]string, len(hints))
	for i, h := range hints {
		lines[i] = h.String()
	}
	return lines
}

func singleSpaced(text string) string { return strings.Join(strings.Fields(text), " ") }

func isCommand(line string) bool {
	return strings.HasPrefix(line, "weir ") || strings.HasPrefix(line, "kubectl ")
}

// weir returns the command line of weir with these arguments, quoted for a shell.
func weir(args ...string) string { return "weir " + exit.Quote(args...) }

// weirOn returns the command line "weir verb name flags", for the name of a job, an operator or the like.
func weirOn(verb, name string, flags ...string) string {
	return weirOnAll(verb, []string{name}, flags...)
}

// weirOnAll is weirOn for several names. If one would be taken for a flag, they come last, after "--".
func weirOnAll(verb string, names []string, flags ...string) string {
	if slices.ContainsFunc(names, looksLikeFlag) {
		return weir(slices.Concat(strings.Fields(verb), flags, []string{"--"}, names)...)
	}
	return weir(slices.Concat(strings.Fields(verb), names, flags)...)
}

// pathOperand returns a path in a form that is not taken for a flag.
func pathOperand(path string) string {
	if looksLikeFlag(path) {
		return "./" + path
	}
	return path
}

func looksLikeFlag(word string) bool { return strings.HasPrefix(word, "-") }
