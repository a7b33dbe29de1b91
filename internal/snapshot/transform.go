package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
)

// Transform is a savepoint that is made by changing a snapshot. Operators without a Rewrite keep
// their runs; the runs of the others are merged.
type Transform struct {
	// Meta is the metadata of the savepoint, which may be changed until Write is called.
	Meta *metapb.CheckpointMetadata

	s        *Snapshot
	rewrites map[*metapb.OperatorSnapshot]*Rewrite
}

// Rewrite describes the changes to an operator's keyed state. Besides these, the entries and the
// schemas of the states that are no longer in Transform.Meta.StateIds are left out.
type Rewrite struct {
	Maps map[statebackend.StateID]*Mapper
	Drop Query    // its states and keys select the entries to leave out
	Set  []*Entry // are added, or replace the entries with their keys; in the order of RunKey

	misplaced map[string]bool // run keys of further entries to leave out; see Regroup
}

// Mapper converts the values of a state.
type Mapper struct {
	Schema codec.Schema // of the new values
	// New is called once for each subtask, possibly from several goroutines.
	New func() MapFunc
}

// MapFunc appends the new value of an entry, with its envelope, to dst.
type MapFunc func(dst []byte, e *Entry) (value []byte, keep bool, err error)

// Transform begins a transform of the snapshot, which must stay open until it has been written.
func (s *Snapshot) Transform() *Transform {
	m := proto.CloneOf(s.Meta)
	m.SelfContained, m.StillReads, m.Type = true, nil, metapb.SnapshotType_SNAPSHOT_TYPE_NATIVE
	m.Folder, m.StoredId = "", ""
	m.ClusterId, m.JobId = "", newJobID() // as if no job had taken it
	return &Transform{Meta: m, s: s, rewrites: map[*metapb.OperatorSnapshot]*Rewrite{}}
}

// Find returns the operator of t.Meta with that uid.
func (t *Transform) Find(uid string) (*metapb.OperatorSnapshot, error) {
	if i := slices.IndexFunc(t.Meta.Operators, func(op *metapb.OperatorSnapshot) bool { return op.Uid == uid }); i >= 0 {
		return t.Meta.Operators[i], nil
	}
	return nil, fmt.Errorf("no operator %q", uid)
}

// Operator describes an operator of t.Meta as it is now. Later changes do not affect the result.
func (t *Transform) Operator(op *metapb.OperatorSnapshot) *Operator {
	return t.s.operator(proto.CloneOf(op), t.Meta.StateIds)
}

// Rewrite makes Write rewrite the keyed state of an operator of t.Meta, and returns its changes.
func (t *Transform) Rewrite(op *metapb.OperatorSnapshot) *Rewrite {
	if t.rewrites[op] == nil {
		t.rewrites[op] = &Rewrite{Maps: map[statebackend.StateID]*Mapper{}}
	}
	return t.rewrites[op]
}

// Write writes the savepoint to the folder to, and returns its location.
func (t *Transform) Write(ctx context.Context, to string) (string, error) {
	slices.SortFunc(t.Meta.Operators, func(a, b *metapb.OperatorSnapshot) int { return cmp.Compare(a.Uid, b.Uid) })
	target, err := openTarget(ctx, to)
	if err != nil {
		return "", err
	}
	defer target.close()
	if err := target.empty(ctx); err != nil {
		return "", err
	}
	if err := t.write(ctx, &copier{s: t.s, t: target}); err != nil {
		return "", errors.Join(fmt.Errorf("transform snapshot %s to %s: %w", t.s.Folder, to, err), target.undo())
	}
	return target.at, nil
}

func (t *Transform) write(ctx context.Context, c *copier) error {
	plain := &metapb.CheckpointMetadata{}
	for _, op := range t.Meta.Operators {
		if t.rewrites[op] == nil {
			plain.Operators = append(plain.Operators, op)
			continue
		}
		old := t.Operator(op)
		if err := Parallel(ctx, len(op.Subtasks), func(i int) error { return t.rewrite(ctx, c.t, old, op, i) }); err != nil {
			return fmt.Errorf("operator %q: %w", op.Uid, err)
		}
	}
	if err := c.copyRuns(ctx, plain); err != nil {
		return err
	}
	if err := errors.Join(c.copyChannels(ctx, t.Meta), c.copyOwned(ctx, t.Meta)); err != nil {
		return err
	}
	return c.t.finish(ctx, t.Meta)
}

// rewrite writes the changed entries of old.Subtasks[i] as one run, and lists it in op.Subtasks[i].
func (t *Transform) rewrite(ctx context.Context, to *target, old *Operator, op *metapb.OperatorSnapshot, i int) error {
	rw, sub := t.rewrites[op], op.Subtasks[i]
	schemas, ordinals := rw.schemas(old.Keyed, sub.Schemas)
	src := &rewritten{scanner: old.ScanSubtask(ctx, i, Query{States: old.Keyed}), rw: rw, ordinals: ordinals, maps: map[statebackend.StateID]MapFunc{}}
	for id, m := range rw.Maps {
		src.maps[id] = m.New()
	}
	entries := run.Source(src)
	var set inMemory
	for _, e := range rw.Set {
		if GroupsOf(sub).Contains(e.Key.Group) {
			if value, keep := src.renumber(nil, e); keep {
				set = append(set, run.Entry{Key: e.RunKey, Value: value, Kind: run.KindSet})
			}
		}
	}
	if len(set) > 0 {
		entries = run.Merge([]run.Source{src, &set}, true)
	}
	r, err := to.write(ctx, nil, runID(t.Meta, op.Uid, sub.Index), maxInline, schemas, entries)
	if err := cmp.Or(err, entries.Close()); err != nil {
		return fmt.Errorf("subtask %d: %w", sub.Index, err)
	}
	sub.Runs, sub.Schemas = nil, schemas
	if r != nil {
		sub.Runs = []*metapb.Run{r}
	}
	return nil
}

// schemaID identifies a schema as values do: by the state and an ordinal within the snapshot.
type schemaID struct {
	state   statebackend.StateID
	ordinal uint64
}

// schemas returns the schemas of the kept states after the rewrite, and the new ordinals by old ones.
// Ordinals from 1 on have no gaps.
func (rw *Rewrite) schemas(kept []*State, old []*metapb.Schema) (fresh []*metapb.Schema, ordinals map[schemaID]uint64) {
	ordinals = map[schemaID]uint64{}
	mapped := map[statebackend.StateID]bool{}
	byOrdinal := slices.SortedFunc(slices.Values(old), func(a, b *metapb.Schema) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	next := uint32(1)
	for _, c := range byOrdinal {
		id := statebackend.StateID(c.StateId)
		if mapped[id] || !slices.ContainsFunc(kept, func(st *State) bool { return st.ID == id }) {
			continue
		}
		c = proto.CloneOf(c)
		if m := rw.Maps[id]; m != nil {
			mapped[id] = true
			c.Schema, c.Ordinal, c.Successor = m.Schema, 0, nil
			c.Values = metapb.Schema_VALUES_KEPT
		} else {
			was := c.Ordinal
			if was > 0 {
				c.Ordinal = next
				next++
			}
			ordinals[schemaID{id, uint64(was)}] = uint64(c.Ordinal)
		}
		fresh = append(fresh, c)
	}
	for _, c := range fresh {
		if c.Successor != nil {
			c.Successor = new(uint32(ordinals[schemaID{statebackend.StateID(c.StateId), uint64(*c.Successor)}]))
		}
	}
	slices.SortFunc(fresh, func(a, b *metapb.Schema) int {
		return cmp.Or(cmp.Compare(a.StateId, b.StateId), cmp.Compare(a.Ordinal, b.Ordinal))
	})
	return fresh, ordinals
}

// rewritten yields the changed entries of a subtask.
type rewritten struct {
	scanner  *Scanner
	rw       *Rewrite
	ordinals map[schemaID]uint64
	maps     map[statebackend.StateID]MapFunc
	pieces   []statebackend.ListPiece
	buf      []byte
	err      error
}

// Next implements run.Source.
func (r *rewritten) Next() (run.Entry, bool) {
	for r.err == nil && r.scanner.Next() {
		e, keep := &r.scanner.Entry, false
		if r.rw.Drop.state(e.RunKey) != nil || r.rw.misplaced[string(e.RunKey)] {
			continue
		}
		if f := r.maps[e.State.ID]; f == nil {
			r.buf, keep = r.renumber(r.buf[:0], e)
		} else if r.buf, keep, r.err = f(r.buf[:0], e); r.err != nil {
			r.err, keep = fmt.Errorf("key %x: %w", userdata.Of(e.RunKey), r.err), false
		}
		if keep {
			return run.Entry{Key: e.RunKey, Value: r.buf, Kind: run.KindSet}, true
		}
	}
	return run.Entry{}, false
}

// renumber appends the value of e with the new ordinals of its schemas. keep is false if the subtask
// does not list them, because the program no longer has the state.
func (r *rewritten) renumber(dst []byte, e *Entry) (_ []byte, keep bool) {
	r.pieces = append(r.pieces[:0], e.Pieces...)
	for i, p := range r.pieces {
		if r.pieces[i].Schema, keep = r.ordinals[schemaID{e.State.ID, p.Schema}]; !keep {
			return dst, false
		}
	}
	return e.appendValue(dst, r.pieces), true
}

// appendValue appends the value of e with its envelope. pieces are those of e, with any ordinals.
func (e *Entry) appendValue(dst []byte, pieces []statebackend.ListPiece) []byte {
	head := e.Head
	if head.Pieces {
		return statebackend.AppendList(dst, head, pieces)
	}
	head.Schema = pieces[0].Schema
	return append(statebackend.AppendEnvelope(dst, head), e.Payload...)
}

// Err implements run.Source.
func (r *rewritten) Err() error { return cmp.Or(r.err, r.scanner.Err()) }

// Close implements run.Source.
func (r *rewritten) Close() error { return r.scanner.Close() }

// inMemory is a run.Source with the entries of a slice.
type inMemory []run.Entry

// Next implements run.Source.
func (s *inMemory) Next() (e run.Entry, ok bool) {
	if len(*s) == 0 {
		return e, false
	}
	e, *s = (*s)[0], (*s)[1:]
	return e, true
}

// Err implements run.Source.
func (*inMemory) Err() error { return nil }

// Close implements run.Source.
func (*inMemory) Close() error { return nil }
