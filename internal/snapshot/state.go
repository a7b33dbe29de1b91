package snapshot

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

// Operator is the state of one operator in a snapshot.
type Operator struct {
	*metapb.OperatorSnapshot
	Snapshot *Snapshot
	Keyed    []*State // in the order of the snapshot's state ids
	Unkeyed  []*State // in the order in which the subtasks list them
}

// State describes a keyed state or an operator state.
type State struct {
	Op   *Operator
	Name string
	// Kind is unspecified for a keyed state that has an id, but no schema in any subtask: the program
	// no longer declared it. Runs may still have its entries.
	Kind metapb.StateKind
	// Value is the schema of a value or of a list's element in the program that wrote the snapshot.
	// It is nil for timers, and if a connector encodes the entries.
	Value codec.Schema

	// The other fields are set only for keyed state.
	ID      statebackend.StateID
	MapKey  codec.Schema
	Ordinal uint32 // of Value
	TTL     bool
	Expired int64 // entries written at or before this time (ms since 1970) have expired
}

// Operator returns the operator with that uid. If the snapshot lacks it, ok is false, and the
// operator has no subtasks and no states.
func (s *Snapshot) Operator(uid string) (o *Operator, ok bool) {
	i := slices.IndexFunc(s.Meta.Operators, func(op *metapb.OperatorSnapshot) bool { return op.Uid == uid })
	if i < 0 {
		return &Operator{OperatorSnapshot: &metapb.OperatorSnapshot{Uid: uid}, Snapshot: s}, false
	}
	return s.operator(s.Meta.Operators[i], s.Meta.StateIds), true
}

// Operators returns all operators, in the order of _metadata.
func (s *Snapshot) Operators() (all []*Operator) {
	for _, op := range s.Meta.Operators {
		all = append(all, s.operator(op, s.Meta.StateIds))
	}
	return all
}

func (s *Snapshot) operator(op *metapb.OperatorSnapshot, ids []*metapb.StateID) *Operator {
	o := &Operator{OperatorSnapshot: op, Snapshot: s}
	for _, id := range ids {
		if id.Uid != op.Uid {
			continue
		}
		st := &State{Op: o, Name: id.Name, ID: statebackend.StateID(id.Id), Expired: math.MinInt64}
		if c := st.current(); c != nil {
			st.Kind, st.Value, st.MapKey, st.Ordinal, st.TTL = c.Kind, c.Schema, c.NamespaceSchema, c.Ordinal, c.TtlMs > 0
			if st.TTL {
				st.Expired = s.Meta.TriggeredAtMs - c.TtlMs
			}
		}
		o.Keyed = append(o.Keyed, st)
	}
	for _, sub := range op.Subtasks {
		for _, listed := range sub.OperatorStates {
			if st := Find(o.Unkeyed, listed.Name); st == nil {
				o.Unkeyed = append(o.Unkeyed, &State{Op: o, Name: listed.Name, Kind: listed.Kind, Value: listed.Schema})
			} else if len(st.Value) == 0 {
				st.Value = listed.Schema
			}
		}
	}
	return o
}

// current returns the current schema of a keyed state in the first subtask that lists it, or nil.
func (st *State) current() *metapb.Schema {
	for _, sub := range st.Op.Subtasks {
		if i := slices.IndexFunc(sub.Schemas, st.Owns); i >= 0 {
			h, _ := st.History(sub) // those who convert values report the error
			return cmp.Or(h.Current, sub.Schemas[i])
		}
	}
	return nil
}

// Declared returns the keyed states that the program declared. If name is not "", it returns at
// most the one with that name.
func (o *Operator) Declared(name string) []*State {
	return slices.DeleteFunc(slices.Clone(o.Keyed), func(st *State) bool { return st.Kind == 0 || name != "" && st.Name != name })
}

// Find returns the state with that name, or nil.
func Find(states []*State, name string) *State {
	if i := slices.IndexFunc(states, func(st *State) bool { return st.Name == name }); i >= 0 {
		return states[i]
	}
	return nil
}

// Names returns the sorted names of states.
func Names(states []*State) (names []string) {
	for _, st := range states {
		names = append(names, st.Name)
	}
	slices.Sort(names)
	return names
}

// String names the state and its operator.
func (st *State) String() string { return fmt.Sprintf("state %q of operator %q", st.Name, st.Op.Uid) }

// Keyed reports whether the entries of the state are in runs, and not in _metadata.
func (st *State) Keyed() bool { return !isOperatorState(st.Kind) }

func isOperatorState(k metapb.StateKind) bool {
	return k == metapb.StateKind_STATE_KIND_SPLIT_LIST || k == metapb.StateKind_STATE_KIND_UNION_LIST || k == metapb.StateKind_STATE_KIND_BROADCAST
}

// KindText returns the kind of a state as one word.
func KindText(k metapb.StateKind) string {
	return strings.ToLower(strings.TrimPrefix(k.String(), "STATE_KIND_"))
}

// Owns reports whether c is a schema of the keyed state.
func (st *State) Owns(c *metapb.Schema) bool { return c.StateId == uint32(st.ID) }

// History returns the schemas that a subtask lists for the keyed state.
func (st *State) History(sub *metapb.SubtaskSnapshot) (statebackend.History, error) {
	return statebackend.HistoryOf(sub.Schemas, uint32(st.ID), nil)
}

// Version is one of the schemas in which a subtask has stored the values of a keyed state.
type Version struct {
	Stored codec.Schema
	Shown  codec.Schema // converts to the current schema, if the snapshot records which that is
	MapKey codec.Schema
	Dated  bool // values begin with the time at which they were written
}

// versions returns the versions of the state in a subtask, by ordinal. If their history is damaged,
// it returns the error together with versions that show the values as they are stored.
func (st *State) versions(sub *metapb.SubtaskSnapshot) (map[uint64]Version, error) {
	h, err := st.History(sub)
	all := map[uint64]Version{}
	for _, c := range sub.Schemas {
		if !st.Owns(c) {
			continue
		}
		v := Version{Stored: c.Schema, Shown: c.Schema, MapKey: c.NamespaceSchema, Dated: strings.HasPrefix(Layout(c.Schema), layout.DatedPrefix)}
		if err == nil && !h.Guessed {
			v.Shown = h.Writer(c)
		}
		all[uint64(c.Ordinal)] = v
	}
	return all, err
}

// Layout returns the layout of a schema as text, or "" if the schema is damaged or absent.
func Layout(s codec.Schema) string {
	info, _ := s.Parse()
	return info.Description
}

// Entries yields the entries of the operator state with that name, with the index of their subtask.
func (o *Operator) Entries(name string) iter.Seq2[int, []byte] {
	return func(yield func(subtask int, entry []byte) bool) {
		for _, sub := range o.Subtasks {
			for _, st := range sub.OperatorStates {
				if st.Name != name {
					continue
				}
				for _, e := range st.Entries {
					if !yield(int(sub.Index), e) {
						return
					}
				}
			}
		}
	}
}
