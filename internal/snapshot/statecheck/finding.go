package statecheck

import (
	"strings"

	"github.com/weirstream/weir/internal/base/advice"
)

// Severity says what a Finding means for a start.
type Severity uint8

// Severities, in rising order.
const (
	Ignored Severity = iota // the finding does not concern this start
	Notice                  // a fact that is no fault
	Warning                 // the job starts, and the finding becomes one of its events
	Refused                 // the job does not start
)

// Finding is one fact that the user of a start has to know.
type Finding struct {
	// Code names the rule that has found it. It is the error code of a refusal, and never changes.
	Code     string
	Severity Severity
	// Text is a sentence without a command.
	Text  string
	Hints []advice.Hint
}

// String returns the finding as one line, for responses, events and the HA metadata.
func (f Finding) String() string {
	return strings.Join(append([]string{f.Text}, advice.Lines(f.Hints...)...), "; ")
}

// After returns the finding with the beginning of a sentence in front of its text.
func (f Finding) After(beginning string) Finding {
	f.Text = beginning + f.Text
	return f
}
