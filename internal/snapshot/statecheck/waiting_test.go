package statecheck

import (
	"slices"
	"testing"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// TestMarksAndNames checks that a mark overrides the name of a state, and that the built-in sinks
// of releases without marks are protected and cause no warning.
func TestMarksAndNames(t *testing.T) {
	type entry struct {
		Finished   string
		Checkpoint uint64
	}
	list := func(s *operator.Setup, name string) *operator.OperatorList[entry] {
		l := s.UnionList[entry](name)
		l.Append(entry{"/a", 7})
		return l
	}
	next := func(e entry) stream.CheckpointID { return stream.CheckpointID(e.Checkpoint + 1) }
	byName := []Output{{UID: "out", Checkpoint: 7, Finished: "/a"}}
	for name, tc := range map[string]struct {
		declare  func(s *operator.Setup)
		want     []Output
		warnings int
	}{
		"released wal":   {func(s *operator.Setup) { list(s, "pending"); list(s, "taken") }, byName, 0},
		"released Kafka": {func(s *operator.Setup) { list(s, "transactions"); list(s, "partitions") }, byName, 0},
		"a user's name":  {func(s *operator.Setup) { list(s, "taken") }, nil, 1},
		"a user's type":  {func(s *operator.Setup) { s.SplitList[string]("pending").Append("a") }, nil, 1},
		"empty":          {func(s *operator.Setup) { list(s, "outbox").Set(nil) }, nil, 0},
		"bookkeeping":    {func(s *operator.Setup) { list(s, "pending").MarkBookkeeping() }, nil, 0},
		"one of two marked": {
			func(s *operator.Setup) { list(s, "pending").MarkResults(next); list(s, "taken") },
			[]Output{{UID: "out", Checkpoint: 8, Finished: "/a"}}, 1,
		},
	} {
		setup := operator.PlanSetup("out", operator.KeyInfo{})
		tc.declare(setup)
		sub := new(metapb.SubtaskSnapshot)
		setup.Snapshot(sub)
		m := &metapb.CheckpointMetadata{Operators: []*metapb.OperatorSnapshot{
			{Uid: "out", CommittingSink: true, Subtasks: []*metapb.SubtaskSnapshot{sub}},
		}}
		if got, warnings := DroppedOutput(m, nil), DroppedUnmarked(m, nil); !slices.Equal(got, tc.want) || len(warnings) != tc.warnings {
			t.Errorf("%s: output %v, warnings %q", name, got, warnings)
		}
		same := &metapb.Plan{Operators: []*metapb.Operator{{Uid: "out", States: setup.Declared()}}}
		if got, warnings := DroppedOutput(m, same), DroppedUnmarked(m, same); got != nil || warnings != nil {
			t.Errorf("%s, restored: output %v, warnings %q", name, got, warnings)
		}
	}
}
