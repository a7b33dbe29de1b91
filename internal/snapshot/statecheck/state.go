package statecheck

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

// storedState describes a state in the snapshot.
type storedState struct {
	name       string
	kind       metapb.StateKind
	namespaces []byte
	schema     codec.Schema       // of the program that wrote the snapshot
	id         uint32             // of keyed state
	lists      [][]*metapb.Schema // of keyed state: the different lists of schemas that subtasks have
	empty      bool               // operator state without elements
	discarded  bool               // of keyed state: the reload of this start discards all values
	ttl        int64              // time to live of its entries in ms; 0: they don't expire
}

// stored returns the operator's states in the snapshot, by name.
func (c *checker) stored() map[string]*storedState {
	all := map[string]*storedState{}
	if c.old == nil {
		return all
	}
	names := map[uint32]string{}
	for _, id := range c.m.StateIds {
		if id.Uid == c.old.Uid {
			names[id.Id] = id.Name
		}
	}
	for _, sub := range c.old.Subtasks {
		for _, l := range sub.Schemas {
			if name, ok := names[l.StateId]; ok && l.Ordinal == 0 { // a state without its first schema was dropped earlier
				at(all, name, l.Kind).addKeyed(l, sub.Schemas)
			}
		}
		for _, st := range sub.OperatorStates {
			if restore.Disposable(st) && (c.now == nil || !declares(c.now, st.Name)) {
				continue
			}
			s, known := all[st.Name]
			if !known {
				s = at(all, st.Name, st.Kind)
				s.empty = true
			}
			if s.empty = s.empty && len(st.Entries) == 0; len(s.schema) == 0 {
				s.schema = st.Schema
			}
		}
		for _, r := range sub.Results {
			at(all, r.Name, metapb.StateKind_STATE_KIND_RESULT).schema = resultSchema(r)
		}
	}
	return all
}

func at(all map[string]*storedState, name string, kind metapb.StateKind) *storedState {
	if all[name] == nil {
		all[name] = &storedState{name: name, kind: kind}
	}
	return all[name]
}

// addKeyed adds the schemas that a subtask lists. first is the state's first one.
func (s *storedState) addKeyed(first *metapb.Schema, listed []*metapb.Schema) {
	same := func(a, b *metapb.Schema) bool { return proto.Equal(a, b) }
	if slices.ContainsFunc(s.lists, func(l []*metapb.Schema) bool { return slices.EqualFunc(l, listed, same) }) {
		return
	}
	s.id, s.namespaces, s.ttl, s.schema = first.StateId, first.NamespaceSchema, first.TtlMs, first.Schema
	s.lists = append(s.lists, listed)
	if h, err := statebackend.HistoryOf(listed, s.id, nil); err == nil { // writers reports the error
		s.schema, s.discarded = h.Current.Schema, h.Current.Discarded()
	}
}

// compare returns the report for a state that the snapshot and the program have.
func (c *checker) compare(old *storedState, now *metapb.State) State {
	s := State{
		Name: now.Name, Kind: KindOf(now.Kind), Verdict: Mapped, Stored: typeOf(old.schema),
		Program: typeOf(now.ValueSchema),
	}
	incompatible := func(why string) State {
		s.Verdict, s.Detail, s.DroppedFields = Incompatible, why, nil
		return s
	}
	if old.kind != now.Kind && old.kind != metapb.StateKind_STATE_KIND_UNSPECIFIED {
		return incompatible(fmt.Sprintf("it was a %s and is a %s now", KindOf(old.kind), KindOf(now.Kind)))
	}
	if now.Kind == metapb.StateKind_STATE_KIND_RESULT {
		if len(old.schema) > 0 && len(now.ValueSchema) > 0 && s.Stored != s.Program {
			return incompatible(fmt.Sprintf("it was a %s and is a %s now", resultWord(s.Stored), resultWord(s.Program)))
		}
		return s
	}
	if !bytes.Equal(old.namespaces, now.NamespaceSchema) {
		if v, why := codec.Compatible(old.namespaces, now.NamespaceSchema); v != codec.AsIs {
			return incompatible("the keys of its map: " + why)
		}
	}
	if why := c.checkDiscarded(old); why != "" {
		return incompatible(why)
	}
	writers, err := c.writers(old, now.ValueSchema)
	if err != nil {
		return incompatible(err.Error())
	}
	var notes []string
	if old.discarded {
		s.Verdict, notes = Migrated, []string{discardNote(old, now.ValueSchema)}
		c.r.drop("the stored rows of operator %q, which the reload replaces", c.now.Uid)
	}
	for _, writer := range writers {
		if len(writer) == 0 || bytes.Equal(writer, now.ValueSchema) {
			continue // there is no schema to compare; the reader of the state checks the bytes
		}
		switch v, why := codec.Compatible(writer, now.ValueSchema); v {
		case codec.Incompatible:
			if formatOf(old.schema) > formatOf(now.ValueSchema) {
				c.hint(advice.Remedy("build the program with this release, or start it from a savepoint that a program of its own release has written"))
			}
			return incompatible(why)
		case codec.Migrate:
			s.Verdict, notes = Migrated, appendNew(notes, why)
			s.DroppedFields = appendNew(s.DroppedFields, codec.Dropped(writer, now.ValueSchema)...)
		}
	}
	s.Detail = strings.Join(notes, "; and from an older version: ")
	if old.ttl != now.TtlMs {
		s.Detail = strings.TrimPrefix(s.Detail+"; "+expiryNote(old.ttl, now.TtlMs), "; ")
	}
	return s
}

// writers returns the schemas that the program reads the stored values with, the newest first.
func (c *checker) writers(old *storedState, program codec.Schema) (all []codec.Schema, _ error) {
	if len(old.lists) == 0 {
		return []codec.Schema{old.schema}, nil
	}
	for _, listed := range old.lists {
		h, err := statebackend.HistoryOf(listed, old.id, program)
		if err != nil {
			return nil, err
		}
		for _, s := range slices.Backward(h.Schemas) {
			if !s.Discarded() {
				all = append(all, h.Writer(s))
			}
		}
	}
	return all, nil
}

// appendNew appends the values that all does not contain yet.
func appendNew[T comparable](all []T, values ...T) []T {
	for _, v := range values {
		if !slices.Contains(all, v) {
			all = append(all, v)
		}
	}
	return all
}

// formatOf returns the version of the format of values, or 0 if schema is not valid.
func formatOf(schema codec.Schema) byte {
	info, _ := schema.Parse()
	return info.Format
}
