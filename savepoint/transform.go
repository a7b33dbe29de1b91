package savepoint

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

// Change is a change that Transform makes. Changes are made in the given order, so each
// must use the names that the ones before have set.
type Change func(t *transform) error

// Transform writes the snapshot at from with changes, as a savepoint, to the folder to. The
// source is not changed. Operators without changes to their keyed state keep their runs;
// the runs of others are merged. To change the keys of a state, use a Reader and a Writer
// instead.
func Transform(ctx context.Context, from, to string, changes ...Change) (Description, error) {
	s, err := Open(ctx, from)
	if err != nil {
		return Description{}, err
	}
	d, err := s.transform(ctx, to, changes)
	return d, errors.Join(err, s.Close())
}

func (s *Snapshot) transform(ctx context.Context, to string, changes []Change) (Description, error) {
	t := &transform{s.raw.Transform(), s}
	for _, c := range changes {
		if err := c(t); err != nil {
			return Description{}, fmt.Errorf("transform snapshot %s: %w", s.raw.Folder, err)
		}
	}
	at, err := t.Write(ctx, to)
	if err != nil {
		return Description{}, exposeProblem(err)
	}
	return Describe(ctx, at)
}

// transform is the state of a call of Transform.
type transform struct {
	*snapshot.Transform
	s *Snapshot
}

// keyed returns the id of a keyed state.
func (t *transform) keyed(uid, state string) (*metapb.StateID, error) {
	for _, id := range t.Meta.StateIds {
		if id.Uid == uid && id.Name == state {
			return id, nil
		}
	}
	return nil, fmt.Errorf("operator %q: no keyed state %q", uid, state)
}

// Types registers types, as weir.Env.Use does in the program, for the changes after it.
func Types(types ...codec.Type) Change {
	return func(t *transform) error { return t.s.Use(types...) }
}

// RenameUID changes the uid of an operator.
func RenameUID(from, to string) Change {
	return func(t *transform) error {
		op, err := t.Find(from)
		if err != nil {
			return err
		}
		if _, err := t.Find(to); err == nil || to == "" {
			return fmt.Errorf("rename operator %q: the new uid %q is empty or already in use", from, to)
		}
		op.Uid = to
		for _, id := range t.Meta.StateIds {
			if id.Uid == from {
				id.Uid = to
			}
		}
		for _, consumer := range t.Meta.Operators {
			consumer.MapViewInputs(func(uid string) string {
				if uid == from {
					return to
				}
				return uid
			})
		}
		for _, p := range snapshot.ChannelParts(t.Meta) {
			if p.State.FromUid == from {
				p.State.FromUid = to
			}
		}
		return nil
	}
}

// DropOperator removes an operator with all its state.
func DropOperator(uid string) Change {
	return func(t *transform) error {
		op, err := t.Find(uid)
		if err != nil {
			return err
		}
		t.Meta.Operators = slices.DeleteFunc(t.Meta.Operators, func(o *metapb.OperatorSnapshot) bool { return o == op })
		t.Meta.StateIds = slices.DeleteFunc(t.Meta.StateIds, func(id *metapb.StateID) bool { return id.Uid == uid })
		return nil
	}
}

// RenameState changes the name of a state.
func RenameState(uid, from, to string) Change {
	return func(t *transform) error {
		op, err := t.Find(uid)
		if err != nil {
			return err
		}
		if to == "" || t.has(op, to) {
			return fmt.Errorf("operator %q: rename state %q: the new name %q is empty or already in use", uid, from, to)
		}
		if !t.has(op, from) {
			return fmt.Errorf("operator %q: no state %q", uid, from)
		}
		if id, err := t.keyed(uid, from); err == nil {
			id.Name = to
		}
		for _, sub := range op.Subtasks {
			for _, st := range sub.OperatorStates {
				if st.Name == from {
					st.Name = to
				}
			}
		}
		return nil
	}
}

// has reports whether the operator has a state with that name, keyed or not.
func (t *transform) has(op *metapb.OperatorSnapshot, state string) bool {
	if _, err := t.keyed(op.Uid, state); err == nil {
		return true
	}
	for _, sub := range op.Subtasks {
		if slices.ContainsFunc(sub.OperatorStates, func(s *metapb.OperatorState) bool { return s.Name == state }) {
			return true
		}
	}
	return false
}

// DropState removes a state of an operator.
func DropState(uid, state string) Change {
	return func(t *transform) error {
		op, err := t.Find(uid)
		if err != nil {
			return err
		}
		if !t.has(op, state) {
			return fmt.Errorf("operator %q: no state %q", uid, state)
		}
		if id, err := t.keyed(uid, state); err == nil {
			t.Rewrite(op)
			t.Meta.StateIds = slices.DeleteFunc(t.Meta.StateIds, func(o *metapb.StateID) bool { return o == id })
		}
		for _, sub := range op.Subtasks {
			sub.OperatorStates = slices.DeleteFunc(sub.OperatorStates, func(s *metapb.OperatorState) bool { return s.Name == state })
		}
		return nil
	}
}

// MapValues converts the values of a state with one value for each key. f returns the new
// value, which may have another type; if keep is false, the key is removed. f is called
// from several goroutines.
func MapValues[K, V, W any](uid, state string, f func(k K, v V) (w W, keep bool, err error)) Change {
	return func(t *transform) error {
		op, err := t.Find(uid)
		if err != nil {
			return err
		}
		id, err := t.keyed(uid, state)
		if err != nil {
			return err
		}
		to, err := codec.In[W](&t.s.types)
		if err != nil {
			return err
		}
		r, maps := &Reader{s: t.s, op: t.Operator(op)}, t.Rewrite(op).Maps
		if maps[statebackend.StateID(id.Id)] != nil {
			return fmt.Errorf("operator %q: state %q is mapped twice", uid, state)
		}
		st, _, err := r.opened[K, V](state, metapb.StateKind_STATE_KIND_VALUE)
		if err != nil {
			return err
		}
		m := &snapshot.Mapper{Schema: to.Schema()}
		m.New = func() snapshot.MapFunc {
			_, o, err := r.opened[K, V](state, metapb.StateKind_STATE_KIND_VALUE)
			return func(dst []byte, e *snapshot.Entry) ([]byte, bool, error) {
				if err != nil {
					return nil, false, err
				}
				key, _, err := o.key(e)
				if err != nil {
					return nil, false, err
				}
				v, err := o.value(e)
				if err != nil {
					return nil, false, err
				}
				w, keep, err := f(key, v)
				if err != nil || !keep {
					return nil, false, err
				}
				return to.Append(statebackend.AppendEnvelope(dst, statebackend.Envelope{Kind: uint8(st.Kind)}), w), true, nil
			}
		}
		maps[st.ID] = m
		return nil
	}
}
