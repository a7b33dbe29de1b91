package statebackend

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
)

// This file migrates the schemas that programs of version 0.1 have listed. These show when a layout
// was first used, but not whether a program has returned to it.

// maxSearched is the highest number of schemas of which Undecided tries all orders.
const maxSearched = 6

// Undecided reports whether the values that a program gets depend on an order of the schemas that is
// not recorded. fields are those concerned, as far as they are known, and dropped are those of them
// that the order of the ordinals empties.
//
// Nothing is undecided if that order gives the same values as the direct conversion, with which
// programs of 0.1 read, and no other order leads a field to another place. A rollback that only drops
// a field does not count, because a program of 0.1 that has the field again also reads the old value.
func (h History) Undecided(program codec.Schema) (fields, dropped []string, undecided bool) {
	if h.Ordered {
		return nil, nil, false
	}
	var earlier []codec.Schema
	for _, s := range h.Schemas {
		if l, _ := parse(s.Schema); l == nil {
			return nil, nil, false // the codec is the user's own, and converts each version directly
		}
		if h.Guessed || s != h.Current {
			earlier = append(earlier, s.Schema)
		}
	}
	var last []codec.Schema
	if !h.Guessed {
		last, program = []codec.Schema{h.Current.Schema}, withTagsOf(h.Current.Schema, program)
	}
	renames := slices.ContainsFunc(earlier, func(s codec.Schema) bool { return bytes.ContainsRune(s, '<') })
	for i, s := range earlier {
		differing, lost, err := codec.Diverges(codec.History(s, slices.Concat(earlier[i+1:], last)...), program)
		fields, dropped, undecided = append(fields, differing...), append(dropped, lost...), undecided || err != nil
		if renames && len(earlier) <= maxSearched {
			fields = append(fields, movedFields(s, slices.Delete(slices.Clone(earlier), i, i+1), program)...)
		}
	}
	slices.Sort(fields)
	slices.Sort(dropped)
	return slices.Compact(fields), slices.Compact(dropped), undecided || len(fields) > 0 || renames && len(earlier) > maxSearched
}

// withTagsOf returns stored with the former names of program, if that has the same layout. Programs of 0.1
// have listed no schema that differed from an earlier one only in its tags.
func withTagsOf(stored, program codec.Schema) codec.Schema {
	if SameLayout(stored, program) {
		return Inherit(stored, program)
	}
	return stored
}

// movedFields returns the stored fields that some sequence of the other schemas after history leads
// to another field of program than the direct conversion does.
func movedFields(history codec.Schema, others []codec.Schema, program codec.Schema) (moved []string) {
	for i, next := range others {
		longer := codec.History(history, next)
		differing, lost, _ := codec.Diverges(longer, program) // after an error, that order is not possible
		moved = append(moved, slices.DeleteFunc(differing, func(f string) bool { return slices.Contains(lost, f) })...)
		moved = append(moved, movedFields(longer, slices.Delete(slices.Clone(others), i, i+1), program)...)
	}
	return moved
}

// RecordOrder returns listed with the successors that the schemas of a state lack. types has the schema
// of each program, oldest first, as its place in History.Schemas, counted from 1. It must not be empty.
// The values of a schema that it leaves out are converted directly to the last one. program is the schema
// of the program that restores the state, or nil.
//
// The values of a schema continue from its last use, where that program read them all unchanged. An
// earlier use is a step for the values of other schemas, and gets an ordinal of its own.
func RecordOrder(listed []*metapb.Schema, state uint32, types []int, program codec.Schema) ([]*metapb.Schema, error) {
	h, err := HistoryOf(listed, state, nil)
	last := types[len(types)-1]
	switch {
	case err != nil:
		return nil, err
	case h.Ordered:
		return nil, errors.New("the snapshot records the order of its types")
	case slices.Min(types) < 1 || slices.Max(types) > len(h.Schemas):
		return nil, fmt.Errorf("its types have the numbers 1 to %d", len(h.Schemas))
	case !h.Guessed && h.Schemas[last-1] != h.Current:
		return nil, fmt.Errorf("the snapshot records that its last type is number %d", slices.Index(h.Schemas, h.Current)+1)
	}
	var all []*metapb.Schema
	var highest uint32
	for _, s := range listed {
		if highest = max(highest, s.Ordinal); s.StateId != state {
			all = append(all, s)
		}
	}
	add := func(number int, ordinal, successor uint32) {
		s := proto.CloneOf(h.Schemas[number-1])
		s.Ordinal, s.Successor = ordinal, &successor
		all = append(all, s)
	}
	types = slices.Compact(slices.Clone(types))
	current := h.Schemas[last-1].Ordinal
	next := current
	for i, number := range slices.Backward(types) {
		ordinal := h.Schemas[number-1].Ordinal
		if slices.Contains(types[i+1:], number) {
			highest++
			ordinal = highest
		}
		add(number, ordinal, next)
		next = ordinal
	}
	direct := current
	if stored := h.Schemas[last-1].Schema; !bytes.Equal(withTagsOf(stored, program), stored) {
		direct = highest + 1
		add(last, direct, current)
		all[len(all)-1].Schema = withTagsOf(stored, program)
	}
	for i, s := range h.Schemas {
		if !slices.Contains(types, i+1) {
			add(i+1, s.Ordinal, direct)
		}
	}
	slices.SortFunc(all, func(a, b *metapb.Schema) int {
		return cmp.Or(cmp.Compare(a.StateId, b.StateId), cmp.Compare(a.Ordinal, b.Ordinal))
	})
	return all, nil
}
