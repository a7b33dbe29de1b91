package snapshot

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
)

// Releases up to 0.5 stored an entry in the key group of the key that the record's sender had
// computed, and compared the two keys for only one record in 1,025. An entry in another key group than
// that of its key is misplaced, and no job can load it. The comparison ended a job after about a
// thousand such records, so the misplaced entries of a snapshot fit into memory.

// maxChecked is the size in bytes up to which CheckGroups holds a value in memory.
const maxChecked = 4 << 20

// CheckGroups returns a problem if Subtasks[i] has misplaced entries, or can't be read.
func (o *Operator) CheckGroups(ctx context.Context, i int) *Problem {
	n, first := 0, ""
	err := o.eachMisplaced(o.ScanSubtask(ctx, i, Query{States: o.Declared(""), MaxValue: maxChecked}), func(e *Entry, key []byte) {
		if n++; n == 1 {
			first = fmt.Sprintf("state %q, key %.100s", e.State.Name, userdata.Of(fmt.Sprint(Show(o.KeySchema, key))))
		}
	})
	if err == nil && n > 0 {
		err = fmt.Errorf("%d in all, the first in %s: %w\n%v", n, first, statebackend.ErrMisplaced, advice.Regroup(o.Snapshot.Folder))
	}
	if err == nil {
		return nil
	}
	p := &Problem{Operator: o.Uid, Subtask: int(o.Subtasks[i].Index), Run: "entries of keyed state", Err: err}
	if n > 0 {
		p.Run = "entries in a wrong key group"
	}
	return p
}

// eachMisplaced calls f for each misplaced entry that a job would load, with the user's key, and closes s.
func (o *Operator) eachMisplaced(s *Scanner, f func(e *Entry, key []byte)) error {
	keys, _ := layout.Parse(Layout(o.KeySchema)) // nil if the snapshot does not record it
	var last []byte                              // the user's key of the last entry of a map
	return s.Each(func(e *Entry) error {
		key := e.Key.User
		switch {
		case len(e.Versions) == 0:
			return nil
		case e.State.Kind != metapb.StateKind_STATE_KIND_MAP:
		case len(last) > 0 && bytes.HasPrefix(key, last):
			key = key[:len(last)]
		case keys == nil:
			return nil
		default:
			_, n, err := layout.Decode(keys, key, true, func(*layout.Type, any) any { return nil })
			if err != nil {
				return fmt.Errorf("state %q, key %.64x: %w: %w", e.State.Name, userdata.Of(e.RunKey), statebackend.ErrCorrupt, err)
			}
			key, last = key[:n], append(last[:0], key[:n]...)
		}
		if GroupOf(key) != e.Key.Group {
			f(e, key)
		}
		return nil
	})
}

// Regroup makes Write move the misplaced entries of an operator of t.Meta to the key groups of their
// keys, and returns how many it moves. Timers and the entries of maps are united with those that the
// key has there, and lists are appended to its lists. Two values can't be combined without the
// program: the key keeps the one in its own key group, or else the first, and the others are returned
// as displaced. Entries that have expired are left out.
func (t *Transform) Regroup(ctx context.Context, op *metapb.OperatorSnapshot) (moved int, displaced []*Entry, _ error) {
	r := &regrouper{op: t.Operator(op), placed: map[string]*Entry{}, changed: map[string]*Entry{}}
	states, drop := r.op.Declared(""), map[string]bool{}
	// misplaced has the entries by their wrong key group and the user's key.
	misplaced, keys := map[string][]*Entry{}, [][]byte(nil)
	if err := r.op.eachMisplaced(r.op.Scan(ctx, Query{States: states}), func(e *Entry, key []byte) {
		if drop[string(e.RunKey)] = true; e.live() {
			id := string(e.RunKey[:2]) + string(key)
			if misplaced[id] = append(misplaced[id], e.Clone()); len(misplaced[id]) == 1 {
				keys = append(keys, bytes.Clone(key))
			}
		}
	}); err != nil || len(drop) == 0 {
		return 0, nil, err
	}
	if len(keys) > 0 {
		if err := r.op.Scan(ctx, Query{States: states, Keys: keys, Live: true, Declared: true}).Each(func(e *Entry) error {
			r.placed[string(e.RunKey)] = e.Clone()
			return nil
		}); err != nil {
			return 0, nil, err
		}
	}
	for _, id := range slices.Sorted(maps.Keys(misplaced)) {
		left := r.move(misplaced[id], []byte(id[2:]))
		moved, displaced = moved+len(misplaced[id])-len(left), append(displaced, left...)
	}
	rw := t.Rewrite(op)
	rw.misplaced = drop
	for _, key := range slices.Sorted(maps.Keys(r.changed)) {
		rw.Set = append(rw.Set, r.changed[key])
	}
	return moved, displaced, nil
}

// regrouper combines misplaced entries with those in the right key groups. Its maps are by run key.
type regrouper struct {
	op      *Operator
	placed  map[string]*Entry // the entries of the keys concerned, with the changes so far
	changed map[string]*Entry
}

// move moves the entries that a key has in one wrong key group, and returns those that are displaced.
func (r *regrouper) move(all []*Entry, key []byte) (displaced []*Entry) {
	var results []*Entry
	for _, e := range all {
		result := r.rehomed(e, key)
		if result != nil {
			result = r.combined(r.placed[string(result.RunKey)], result)
		}
		switch {
		case result != nil:
			results = append(results, result)
		case isWindowList(e.State):
			return all // windows that the list lacks would never fire
		default:
			displaced = append(displaced, e)
		}
	}
	for _, e := range results {
		r.placed[string(e.RunKey)], r.changed[string(e.RunKey)] = e, e
	}
	return displaced
}

// rehomed returns e in the key group of key, with the ordinals of the subtask that has this group. It
// returns nil if that subtask does not list a schema of e.
func (r *regrouper) rehomed(e *Entry, key []byte) *Entry {
	to := e.Clone()
	to.Key.Group = GroupOf(key)
	binary.BigEndian.PutUint16(to.RunKey, uint16(to.Key.Group))
	to.Subtask = slices.IndexFunc(r.op.Subtasks, func(sub *metapb.SubtaskSnapshot) bool { return GroupsOf(sub).Contains(to.Key.Group) })
	if to.Subtask < 0 {
		return nil
	}
	for i, p := range to.Pieces {
		var found *metapb.Schema
		for _, c := range r.op.Subtasks[to.Subtask].Schemas {
			if e.State.Owns(c) && bytes.Equal(c.Schema, e.Versions[p.Schema].Stored) && (found == nil || uint64(c.Ordinal) == p.Schema) {
				found = c
			}
		}
		if found == nil {
			return nil
		}
		to.Pieces[i].Schema = uint64(found.Ordinal)
	}
	return to
}

// combined returns one entry with the contents of old, which may be nil, and e, or nil if there is none.
func (r *regrouper) combined(old, e *Entry) *Entry {
	switch {
	case old == nil || e.Key.Timer:
		return e
	case isWindowList(e.State):
		// The list is ordered, and has each window once. Without panes it has the windows' contents too.
		if Find(r.op.Keyed, panesState) != nil && bytes.Equal(old.Payload, e.Payload) {
			return old
		}
		return nil
	case e.State.Kind != metapb.StateKind_STATE_KIND_LIST && !r.hasRecords(e.State):
		return nil
	}
	second := *e
	if second.Head.Time = max(old.Head.Time, e.Head.Time); !old.Head.HasTime {
		second.Head.Time = e.Head.Time
	}
	value, err := statebackend.JoinLists(nil, old.appendValue(nil, old.Pieces), second.appendValue(nil, e.Pieces))
	both := &Entry{State: e.State}
	if err != nil || both.parse(run.Entry{Key: e.RunKey, Value: value}) != nil {
		return nil // the records of a window have two schemas
	}
	return both
}

// Names of states of windows and joins, as package operator has them.
const (
	windowsState    = "weir.windows"
	sessionsState   = "weir.sessions"
	panesState      = "weir.panes"
	rightPanesState = "weir.right-panes"
	pendingState    = "weir.pending"
)

func isWindowList(st *State) bool { return st.Name == windowsState || st.Name == sessionsState }

// hasRecords reports whether the values of a map are the lists of records of a window or a join.
func (r *regrouper) hasRecords(st *State) bool {
	if st.Name == panesState { // it may have accumulators instead
		return Find(r.op.Keyed, rightPanesState) != nil || strings.HasPrefix(Layout(st.Value), "[]struct{At int64;Value ")
	}
	return st.Name == rightPanesState || st.Name == pendingState || strings.HasPrefix(st.Name, "weir.left.") || strings.HasPrefix(st.Name, "weir.right.")
}
