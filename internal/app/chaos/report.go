package chaos

import "fmt"

// Values of Report.Verdict.
const (
	Equal        = "equal"        // the faults have changed nothing that could be compared
	Different    = "different"    // they have changed an output
	Inconclusive = "inconclusive" // nothing could be compared, or no fault has hit
	Passed       = "passed"       // the user's check has succeeded
	Failed       = "failed"       // the user's check or the job has failed
)

// Report is the result of a test. Its JSON is the output of the command.
type Report struct {
	Verdict string  `json:"verdict"`
	Seed    uint64  `json:"seed"`
	Command string  `json:"command"` // repeats the test; the caller sets it
	Faults  []Fault `json:"faults"`
	// Omitted names the kinds of faults for which a test with real sources had no time or no input.
	Omitted []string `json:"omitted-faults,omitempty"`
	// StillReading is set if real sources still had records when the job was drained.
	StillReading bool `json:"still-reading,omitempty"`
	// Copies is nil unless the job has keyed state and the setting state.standby-copies=1.
	Copies *Copies `json:"copies,omitempty"`
	// Outputs are in the order of the program, so an operator comes before its consumers.
	Outputs []*Output `json:"outputs"`
}

// Copies says what the standby copies have done in the faults that lose a host and no copy.
type Copies struct {
	LostSlots int `json:"lost-slots"` // with keyed subtasks
	TakenOver int `json:"taken-over"` // those of them that have continued at their copy
}

// Fault is a fault that has hit the job.
type Fault struct {
	Name string `json:"name"`
	When string `json:"when"`
	// PauseMS is the time until a later checkpoint was committed, or the job had finished. It is nil
	// if the job has not recovered.
	PauseMS *int64 `json:"pause-ms"`
}

// Output is a sink or a keyed state.
type Output struct {
	Operator string `json:"operator"`
	State    string `json:"state,omitempty"` // "" for a sink
	// Upstream lists the operators that lead to a sink, in the order of the program.
	Upstream []string `json:"upstream,omitempty"`
	Size     int64    `json:"size"` // records or entries in the first undisturbed run
	// Compared is false if undisturbed runs disagree on the output.
	Compared     bool        `json:"compared"`
	Disagreement *Difference `json:"disagreement,omitempty"` // between these runs
	// DependsOnParallelism is set if the output was not compared after the rescales.
	DependsOnParallelism bool        `json:"depends-on-parallelism,omitempty"`
	Difference           *Difference `json:"difference,omitempty"`
	// Windows is the number of windows that a sink has published in the first undisturbed run. It is 0
	// unless the test checks that each is published once, which it does also if Compared is false.
	Windows int64 `json:"windows,omitempty"`
	// Republished has the windows that a run with faults has published again, as surplus. The Want of
	// an example is another result of that window.
	Republished *Difference `json:"republished,omitempty"`
}

// String names the output.
func (o *Output) String() string {
	if o.State == "" {
		return fmt.Sprintf("sink %q", o.Operator)
	}
	return fmt.Sprintf("state %q of operator %q", o.State, o.Operator)
}

// Difference counts the records or entries in which a run differs from the first one.
type Difference struct {
	Missing  int64     `json:"missing"`
	Surplus  int64     `json:"surplus"`
	Changed  int64     `json:"changed"`  // entries with another value
	Examples []Example `json:"examples"` // the first of each kind
}

// Example is a record or an entry that differs.
type Example struct {
	Kind  string `json:"kind"`          // missing, surplus or changed
	Key   string `json:"key,omitempty"` // of an entry
	Value string `json:"value"`
	Want  string `json:"want,omitempty"` // the undisturbed value of a changed entry
	Times int64  `json:"times"`
}
