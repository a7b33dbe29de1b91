package restore

import (
	"fmt"
	"slices"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// firstWithProgress is the first release whose programs restore Operator.Progress.
const firstWithProgress = "0.5"

// eventTimersState is the state in which windows, joins and users' operators keep event-time timers.
const eventTimersState = "weir.event-timers"

// Warnings returns a text for each operator that may emit results a second time, if the subtasks of g
// start from m. subtasks is the result of Plan.
func Warnings(m *metapb.CheckpointMetadata, g *job.Graph, subtasks []Subtask) (warnings []string) {
	endsAgain, ahead := map[string]bool{}, map[string]bool{}
	for _, s := range subtasks {
		for _, r := range s.Operators {
			endsAgain[r.UID] = endsAgain[r.UID] || r.Ended == EndedMixed
			for _, p := range r.Progress {
				ahead[r.UID] = ahead[r.UID] || p.Watermark > r.Watermark
			}
		}
	}
	version := weirpb.MinorOf(g.Plan.WeirVersion)
	outdated := version != 0 && version < weirpb.MinorOf(firstWithProgress)
	for _, op := range g.Plan.Operators {
		repeats := func(s *metapb.SubtaskSnapshot) bool { return repeatsEndHook(op, s, outdated) }
		if endsAgain[op.Uid] && slices.ContainsFunc(snapshotOf(m, op.Uid).Subtasks, repeats) {
			hook := "its EndOfInput emits"
			if outdated {
				hook = "it has AtEnd, or its EndOfInput emits"
			}
			warnings = append(warnings, fmt.Sprintf("some subtasks of %q had ended, and subtasks with unfinished input take over from them: "+
				"if %s state without clearing it, that part is emitted twice", op.Uid, hook))
		}
		if outdated && ahead[op.Uid] && stateOf(op, eventTimersState) != nil {
			warnings = append(warnings, fmt.Sprintf("the subtasks of %q were at different watermarks, and a program that was built with Weir %v "+
				"continues at the lowest: late records may open windows that have fired, which are then published twice; "+
				"build the program again and upgrade the job before its next rescale", op.Uid, version))
		}
	}
	return warnings
}

// repeatsEndHook reports whether an end-of-input hook that has run in s may emit the same again.
// The state of s can't be dropped to prevent that, because it may hold uncommitted transactions.
func repeatsEndHook(op *metapb.Operator, s *metapb.SubtaskSnapshot, outdated bool) bool {
	switch {
	case !partlyEnded(s):
		return false
	case s.UserEndHook != nil && !outdated:
		return *s.UserEndHook
	}
	// Any named operator with state may have such a hook.
	return op.Kind == metapb.OperatorKind_OPERATOR_KIND_TRANSFORM && !op.Hidden && !op.AutoUid &&
		(len(s.Runs) > 0 || subtaskHasEntries(s))
}
