package restore

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// redistribute divides the operator states of all old subtasks among the new subtasks. It returns
// one Operator for each new subtask, in which only the fields States (sorted by name) and spans are
// set.
func redistribute(
	op *metapb.Operator, snapshot *metapb.OperatorSnapshot, parallelism int, o Options,
) ([]Operator, error) {
	kinds := map[string]metapb.StateKind{}
	needed := map[string]bool{}
	for _, s := range snapshot.Subtasks {
		for _, state := range s.OperatorStates {
			if k, known := kinds[state.Name]; known && k != state.Kind {
				return nil, fmt.Errorf("%w: state %q of operator %q is a %v in subtask %d and a %v in another",
					ErrIncompatible, state.Name, op.Uid, state.Kind, s.Index, k)
			}
			kinds[state.Name] = state.Kind
			needed[state.Name] = needed[state.Name] || NeedsRestore(state)
		}
	}
	divided := make([]Operator, parallelism)
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		kind := kinds[name]
		declared := stateOf(op, name)
		entries := entriesOf(snapshot, name)
		switch {
		case declared == nil && !needed[name]:
			continue
		case declared == nil && o.AllowNonRestored:
			continue
		case declared == nil:
			return nil, fmt.Errorf("%w: the snapshot has state %q of operator %q, "+
				"which the program no longer declares; declare it, or allow non-restored state",
				ErrIncompatible, name, op.Uid)
		case declared.Kind != kind:
			return nil, fmt.Errorf("%w: state %q of operator %q was a %v, the program declares a %v",
				ErrIncompatible, name, op.Uid, kind, declared.Kind)
		}
		shares, err := share(kind, snapshot, name, parallelism)
		if err != nil {
			return nil, fmt.Errorf("state %q of operator %q: %w", name, op.Uid, err)
		}
		schema := schemaOf(snapshot, name)
		for i, at := range shares {
			divided[i].States = append(divided[i].States,
				&metapb.OperatorState{Name: name, Kind: kind, Entries: at.of(entries), Schema: schema})
			divided[i].spans = append(divided[i].spans, at)
		}
	}
	return divided, nil
}

// span selects entries of a state by index: first, first+step and so on, count entries in total.
// The indexes refer to the result of entriesOf. A step of 0 means that the entries follow no such
// pattern, so they are always copied.
type span struct{ first, step, count int }

// of returns the elements that s selects from the given slice. A consecutive range is not copied.
func (s span) of(all [][]byte) (entries [][]byte) {
	if s.count > 0 && s.step == 1 {
		return all[s.first : s.first+s.count : s.first+s.count]
	}
	for i := range s.count {
		entries = append(entries, all[s.first+i*s.step])
	}
	return entries
}

// share divides the entries of one state among the new subtasks. If the parallelism is unchanged,
// split lists stay where they are, so that each reader continues with its open splits.
func share(kind metapb.StateKind, snapshot *metapb.OperatorSnapshot, name string, parallelism int) ([]span, error) {
	old, total := make([]span, len(snapshot.Subtasks)), 0
	for i, s := range snapshot.Subtasks {
		old[i] = span{total, 1, len(entriesIn(s, name))}
		total += old[i].count
	}
	switch kind {
	case metapb.StateKind_STATE_KIND_SPLIT_LIST:
		if parallelism == len(old) {
			return old, nil
		}
		shares := make([]span, parallelism)
		for i := range shares {
			shares[i] = span{i, parallelism, (total - i + parallelism - 1) / parallelism}
		}
		return shares, nil
	case metapb.StateKind_STATE_KIND_UNION_LIST:
		return slices.Repeat([]span{{0, 1, total}}, parallelism), nil
	case metapb.StateKind_STATE_KIND_BROADCAST:
		// Only one subtask writes broadcast state; use the first one that has entries.
		one := span{}
		if i := slices.IndexFunc(old, func(s span) bool { return s.count > 0 }); i >= 0 {
			one = old[i]
		}
		return slices.Repeat([]span{one}, parallelism), nil
	}
	return nil, fmt.Errorf("%w: a %v can't be redistributed", ErrIncompatible, kind)
}

// schemaOf returns the schema of a state's entries, which the worker compares with the program's.
// All subtasks of an attempt write the same schema.
func schemaOf(snapshot *metapb.OperatorSnapshot, name string) []byte {
	for _, s := range snapshot.Subtasks {
		for _, state := range s.OperatorStates {
			if state.Name == name && len(state.Schema) > 0 {
				return state.Schema
			}
		}
	}
	return nil
}

// entriesOf returns the entries of a state from all subtasks, in subtask order.
func entriesOf(snapshot *metapb.OperatorSnapshot, name string) [][]byte {
	var all [][]byte
	for _, s := range snapshot.Subtasks {
		all = append(all, entriesIn(s, name)...)
	}
	return all
}

func entriesIn(s *metapb.SubtaskSnapshot, name string) [][]byte { return stateIn(s, name).GetEntries() }

func stateIn(s *metapb.SubtaskSnapshot, name string) *metapb.OperatorState {
	for _, state := range s.OperatorStates {
		if state.Name == name {
			return state
		}
	}
	return nil
}

// mergedResults merges the named results (like Flink's accumulators) of all old subtasks, for the
// new subtask 0.
func mergedResults(uid string, snapshot *metapb.OperatorSnapshot) ([]*metapb.Result, error) {
	var all []*metapb.Result
	for _, s := range snapshot.Subtasks {
		all = append(all, s.Results...)
	}
	merged, err := job.MergeResults(all)
	if err != nil {
		return nil, fmt.Errorf("%w: operator %q: %w", ErrIncompatible, uid, err)
	}
	return merged, nil
}
