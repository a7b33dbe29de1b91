package statebackend

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
)

// History has the schemas of one keyed state, and the order in which programs used them. Each
// schema names its successor. A program that returns to an earlier layout adds a schema, so that
// its own values can be told from those that were written before.
//
// Programs of version 0.1 have reused the ordinal of an earlier layout and recorded no successors;
// JobManagers of 0.2 to 0.5 have marked the current schema for them. The order is then taken from the
// ordinals. Where that may be wrong, the user must state it: see order.go.
//
// A reload may discard the values of all schemas so far (metapb.Schema.Values). These stay listed,
// because runs name them, but no conversion leads from them to later schemas.
type History struct {
	Schemas []*metapb.Schema // by ordinal; empty if the state is not listed
	Current *metapb.Schema   // of the program that wrote the snapshot
	Ordered bool             // all successors are recorded
	Guessed bool             // not even Current is recorded

	next  map[uint32]*metapb.Schema // successors, by ordinal
	named codec.Schema              // Current with the former names that all schemas record
}

// HistoryOf returns the history of a state from the schemas that a subtask lists. If the current
// schema is not recorded, it is assumed to be the newest with the layout of program, which may be
// nil, or else the newest of all. So values in the program's own layout never lose a field by a guess.
func HistoryOf(listed []*metapb.Schema, state uint32, program codec.Schema) (History, error) {
	h := History{Schemas: schemasOf(listed, state), Ordered: true, next: map[uint32]*metapb.Schema{}}
	if len(h.Schemas) == 0 {
		return h, nil
	}
	for _, s := range h.Schemas {
		if s.Successor != nil && *s.Successor == s.Ordinal || len(h.Schemas) == 1 {
			h.Current = s
		} else if s.Successor == nil {
			h.Ordered = false
		}
	}
	if h.Guessed = h.Current == nil; h.Guessed {
		h.Current = cmp.Or(newestLike(h.Schemas, program), h.Schemas[len(h.Schemas)-1])
	}
	for i, s := range h.Schemas {
		switch {
		case s == h.Current:
			h.next[s.Ordinal] = s
		case s.Successor != nil:
			if at := slices.IndexFunc(h.Schemas, func(o *metapb.Schema) bool { return o.Ordinal == *s.Successor }); at >= 0 {
				h.next[s.Ordinal] = h.Schemas[at]
			}
		case i+1 < len(h.Schemas):
			h.next[s.Ordinal] = h.Schemas[i+1]
		default:
			h.next[s.Ordinal] = h.Current
		}
	}
	for _, first := range h.Schemas {
		for s, steps := first, 0; s != h.Current; steps++ {
			if s = h.next[s.Ordinal]; s == nil || steps == len(h.Schemas) {
				return History{}, fmt.Errorf("schemas of state %d: the successors of ordinal %d do not lead to the current one: %w",
					state, first.Ordinal, ErrCorrupt)
			}
		}
	}
	// Released programs have listed only their own tags.
	longest := h.path(h.Current)
	for _, s := range h.Schemas {
		if path := h.path(s); len(path) > len(longest) && !s.Discarded() {
			longest = path
		}
	}
	h.named = longest[0]
	for _, s := range longest[1:] {
		h.named, _ = inherit(h.named, s, false)
	}
	return h, nil
}

// path returns the schemas from s to the current one.
func (h History) path(s *metapb.Schema) []codec.Schema {
	all := []codec.Schema{s.Schema}
	for s != h.Current {
		s = h.next[s.Ordinal]
		all = append(all, s.Schema)
	}
	return all
}

func schemasOf(listed []*metapb.Schema, state uint32) (own []*metapb.Schema) {
	for _, s := range listed {
		if s.StateId == state {
			own = append(own, s)
		}
	}
	slices.SortFunc(own, func(a, b *metapb.Schema) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	return own
}

// newestLike returns the last of the schemas with the layout of program, nil if there is none.
func newestLike(schemas []*metapb.Schema, program codec.Schema) *metapb.Schema {
	for _, s := range slices.Backward(schemas) {
		if SameLayout(s.Schema, program) {
			return s
		}
	}
	return nil
}

// SameLayout reports whether values of the two schemas have the same bytes.
func SameLayout(stored, program codec.Schema) bool {
	if bytes.Equal(stored, program) {
		return true
	}
	c, _ := codec.Compatible(stored, program)
	return c == codec.AsIs
}

// Writer returns the schema to read the values of s with, which is one of h.Schemas: a
// codec.History from s to the current schema. It ends with all former names of the fields, so that
// a program reverses the same renames in all values. Discarded values can only be shown as they are
// stored.
func (h History) Writer(s *metapb.Schema) codec.Schema {
	if s.Discarded() {
		return s.Schema
	}
	if s == h.Current {
		return h.named
	}
	path := h.path(s)
	if !bytes.Equal(h.named, h.Current.Schema) {
		path = append(path, h.named)
	}
	return codec.History(path[0], path[1:]...)
}

// Diverges is codec.Diverges for the values of all schemas.
func (h History) Diverges(program codec.Schema) (fields, lost []string, err error) {
	for _, s := range h.Schemas {
		if s == h.Current || s.Discarded() {
			continue
		}
		f, l, err := codec.Diverges(h.Writer(s), program)
		if err != nil {
			return nil, nil, err
		}
		fields, lost = append(fields, f...), append(lost, l...)
	}
	slices.Sort(fields)
	slices.Sort(lost)
	return slices.Compact(fields), slices.Compact(lost), nil
}

// Continue returns the schemas that a program with the schema now lists for the state, and the
// ordinal of its values. now.Ordinal must be unused; it is taken if the layout has changed, or if the
// values so far are discarded.
func (h History) Continue(now *metapb.Schema) (schemas []*metapb.Schema, ordinal uint32) {
	for _, s := range h.Schemas {
		c := proto.CloneOf(s)
		c.Successor, c.TtlMs = new(h.next[s.Ordinal].Ordinal), now.TtlMs // the TTL is no part of the layout
		schemas = append(schemas, c)
	}
	now = proto.CloneOf(now)
	switch {
	case h.Current == nil:
		now.Ordinal = 0
		schemas = append(schemas, now)
	case !h.Current.Discarded() && SameLayout(h.Current.Schema, now.Schema):
		now.Ordinal = h.Current.Ordinal
	default:
		if !h.Current.Discarded() {
			now.Schema = Inherit(h.named, now.Schema)
		}
		now.Successor = new(now.Ordinal)
		schemas[slices.Index(h.Schemas, h.Current)].Successor = new(now.Ordinal)
		schemas = append(schemas, now)
	}
	if len(schemas) == 1 {
		schemas[0].Successor = nil
	}
	return schemas, now.Ordinal
}
