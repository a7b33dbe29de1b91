package convert

import (
	"context"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/proto/metapb"
)

// output writes the states that one operator of the program declares. Keys and values are those of
// package dynamic, and are encoded with the schemas of the plan.
type output interface {
	// put writes an entry of a keyed state for the key of e. mapKey is nil unless the state is a map;
	// the value of a list is an []any. It is an error if the state gets the same entry twice.
	// A key or value that does not fit is only noted for the report, so that all of them are found.
	put(state string, e *checkpoint.Entry, mapKey, value any) error
	// timer sets a timer for the key of e. It may be set more than once.
	timer(state string, e *checkpoint.Entry, at int64) error
	// watermark sets the watermark with which the operator starts.
	watermark(at int64)
	// entries writes an operator state whose entries are encoded already.
	entries(state string, entries [][]byte) error
}

// pair is an operator of Flink with its counterpart in the program.
type pair struct {
	c    *checkpoint.Checkpoint
	from *checkpoint.Operator
	to   *metapb.Operator
	plan *metapb.Plan
	// output returns the output for an operator of the program, or for one of its hidden parts,
	// such as UID#splits.
	output func(to *metapb.Operator) output
	// keyed is from.Keyed, except that a trial reads only a sample.
	keyed func(ctx context.Context, want func(*checkpoint.State) bool, f func(*checkpoint.Entry) error) error
	// value returns the value of e after the user's Convert for its state, if there is one. If that
	// fails, the value is a dynamic.Raw with the error.
	value func(e *checkpoint.Entry) any
	// declared returns the program's state that corresponds to s, by name or by --map-state, or
	// nil.
	declared func(s *checkpoint.State) *metapb.State
	// converted records in the report that a Flink state was written to the program's state with
	// the given name. An empty name means that the state was not needed, and detail says why.
	converted func(from *checkpoint.State, state, detail string)
	warn      func(format string, args ...any)
	// assumeStopped is set if the user asserts that the job did not continue after the checkpoint,
	// and that its pending transactions and files were committed.
	assumeStopped bool
	// rehearsal is set if nothing is written, and the job of the checkpoint may still be running.
	rehearsal bool
	hint      func(advice.Hint) // adds a way out of a refusal to the report
}
