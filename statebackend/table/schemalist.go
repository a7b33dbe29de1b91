package table

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

// schemaList has the schemas that values of the subtask's states may have, as a snapshot lists
// them. The zero value is that of a job without a snapshot. After a restore it does not change.
//
// Runs of the restored snapshot stay in the run list, so they have values of older schemas until
// their keys are written again. Each value names its schema by an ordinal:
//
//   - 0 is the first schema that the state ever had, until the state is removed from the program.
//   - Ordinals from 1 are given to all later schemas, of any state, in the order in which programs
//     brought them. A return to an earlier layout is a new schema: see statebackend.History.
//
// All subtasks of an operator give the same ordinals, because they start with the list of the same
// snapshot. So the schema table of a run is the beginning of the table of each later run, and runs
// can be merged without looking at their values.
type schemaList struct {
	schemas []*metapb.Schema // sorted by state id and ordinal
	begun   bool
}

// evolvingState is a keyed state of the program.
type evolvingState struct {
	statebackend.Descriptor
	// From returns the Converter from another schema to that of the program; a nil Converter: the
	// payloads are the same. A nil From: the values have no schema.
	From func(writer []byte) (Converter, error)
}

// Restore sets the list to the schemas of a restored snapshot, which any of its subtasks may have
// listed, and returns a reader for each state. A schema that the program cannot read is an
// ErrSchema that names the state.
func (l *schemaList) Restore(listed []*metapb.Schema, states []evolvingState) ([]valueReader, error) {
	*l = schemaList{begun: true}
	for _, s := range listed {
		if err := l.add(s); err != nil {
			return nil, err
		}
	}
	for i, s := range l.Table() {
		if s.Ordinal != uint32(i)+1 {
			return nil, fmt.Errorf("schemas of keyed state: ordinal %d is at place %d: %w", s.Ordinal, i+1, statebackend.ErrCorrupt)
		}
	}
	l.schemas = slices.DeleteFunc(l.schemas, func(s *metapb.Schema) bool {
		return s.Ordinal == 0 && !slices.ContainsFunc(states, func(t evolvingState) bool { return uint32(t.ID) == s.StateId })
	})
	readers := make([]valueReader, len(states))
	order := make([]int, len(states))
	for i := range order {
		order[i] = i
	}
	// By id, because subtasks may declare their states in different orders.
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(states[a].ID, states[b].ID) })
	for _, i := range order {
		var err error
		if readers[i], err = l.register(states[i]); err != nil {
			return nil, err
		}
	}
	return readers, nil
}

// Begin sets the list to the program's schemas, if there was no restore.
func (l *schemaList) Begin(states []statebackend.Descriptor) {
	if l.begun {
		return
	}
	l.begun = true
	for _, d := range states {
		l.schemas = append(l.schemas, schemaOf(d))
	}
	l.sort()
}

func schemaOf(d statebackend.Descriptor) *metapb.Schema {
	return &metapb.Schema{StateId: uint32(d.ID), Schema: d.ValueSchema, NamespaceSchema: d.NamespaceSchema, Kind: d.Kind, TtlMs: d.TTL.Millis}
}

func (l *schemaList) sort() {
	slices.SortFunc(l.schemas, func(a, b *metapb.Schema) int {
		return cmp.Or(cmp.Compare(a.StateId, b.StateId), cmp.Compare(a.Ordinal, b.Ordinal))
	})
}

// add adds a schema. Another subtask may have listed it, too.
func (l *schemaList) add(s *metapb.Schema) error {
	for _, o := range l.schemas {
		if o.StateId != s.StateId || o.Ordinal != s.Ordinal {
			continue
		}
		if !bytes.Equal(o.Schema, s.Schema) || !bytes.Equal(o.NamespaceSchema, s.NamespaceSchema) || o.Kind != s.Kind {
			return fmt.Errorf("schemas of keyed state: state %d has two with ordinal %d: %w", s.StateId, s.Ordinal, statebackend.ErrCorrupt)
		}
		return nil
	}
	l.schemas = append(l.schemas, s)
	l.sort()
	return nil
}

// register makes the converters from the listed schemas of t to the program's, and adds that one if
// it is not the current one.
func (l *schemaList) register(t evolvingState) (valueReader, error) {
	now := schemaOf(t.Descriptor)
	h, err := statebackend.HistoryOf(l.schemas, now.StateId, now.Schema)
	if err != nil {
		return valueReader{}, fmt.Errorf("state %q: %w", t.Name, err)
	}
	converters := map[uint64]Converter{}
	for _, s := range h.Schemas {
		if converters[uint64(s.Ordinal)], err = t.from(s, h.Writer(s)); err != nil {
			return valueReader{}, fmt.Errorf("state %q: %w", t.Name, err)
		}
	}
	now.Ordinal = uint32(len(l.Table())) + 1
	schemas, ordinal := h.Continue(now)
	l.schemas = slices.DeleteFunc(l.schemas, func(s *metapb.Schema) bool { return s.StateId == now.StateId })
	l.schemas = append(l.schemas, schemas...)
	l.sort()
	return valueReader{Ordinal: uint64(ordinal), kind: t.Kind, converters: converters}, nil
}

// from returns the Converter for the values of s, whose history is writer; nil if they need none.
func (t *evolvingState) from(s *metapb.Schema, writer codec.Schema) (Converter, error) {
	if s.Kind != metapb.StateKind_STATE_KIND_UNSPECIFIED && s.Kind != t.Kind {
		return nil, fmt.Errorf("%w: it was a %v in the snapshot and is a %v now", statebackend.ErrSchema, s.Kind, t.Kind)
	}
	if !bytes.Equal(s.NamespaceSchema, t.NamespaceSchema) {
		if c, why := codec.Compatible(s.NamespaceSchema, t.NamespaceSchema); c != codec.AsIs {
			return nil, fmt.Errorf("%w: the type of its map's keys has changed since the snapshot: %s", statebackend.ErrSchema, why)
		}
	}
	if s.Discarded() {
		writer = discarded
	}
	if bytes.Equal(writer, t.ValueSchema) || t.From == nil {
		return nil, nil
	}
	convert, err := t.From(writer)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", statebackend.ErrSchema, err)
	}
	return convert, nil
}

// All returns the schemas that a snapshot lists: all that values in its runs may have. If the
// program does not have a state any more, its first schema is left out, and so is the state; its
// other ordinals are not used again.
func (l *schemaList) All() []*metapb.Schema { return slices.Clone(l.schemas) }

// Table returns the schemas with an ordinal from 1, sorted: the schema table of new runs.
func (l *schemaList) Table() []*metapb.Schema {
	var all []*metapb.Schema
	for _, s := range l.schemas {
		if s.Ordinal > 0 {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b *metapb.Schema) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	return all
}
