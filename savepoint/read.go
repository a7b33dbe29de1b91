package savepoint

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

// Reader reads the state of one operator. States are found by name. Stored values are
// converted if the codec of the type that you read them with can do so, as for a job;
// otherwise reading fails. Several goroutines may use a Reader.
type Reader struct {
	s  *Snapshot
	op *snapshot.Operator
}

// Use registers types for reading, as weir.Env.Use does in the program.
func (s *Snapshot) Use(types ...codec.Type) error {
	for _, t := range types {
		if err := s.types.Add(t); err != nil {
			return err
		}
	}
	return nil
}

// Operator returns a reader for the operator with that uid.
func (s *Snapshot) Operator(uid string) (*Reader, error) {
	if op, ok := s.raw.Operator(uid); ok {
		return &Reader{s: s, op: op}, nil
	}
	var uids []string
	for _, op := range s.raw.Meta.Operators {
		uids = append(uids, op.Uid)
	}
	return nil, fmt.Errorf("snapshot %s: no operator %q; it has %q", s.raw.Folder, uid, uids)
}

// state returns the keyed state with that name. It checks its kind and the operator's type
// of key.
func (r *Reader) state(name string, kind metapb.StateKind, key codec.Schema) (*snapshot.State, error) {
	st := snapshot.Find(r.op.Keyed, name)
	if st == nil {
		return nil, fmt.Errorf("operator %q: no keyed state %q; it has %q", r.op.Uid, name, snapshot.Names(r.op.Keyed))
	}
	if len(r.op.KeySchema) > 0 {
		if c, why := codec.Compatible(r.op.KeySchema, key); c != codec.AsIs {
			return nil, fmt.Errorf("operator %q: its keys: %s", r.op.Uid, why)
		}
	}
	if st.Kind != 0 && st.Kind != kind && !(kind == metapb.StateKind_STATE_KIND_VALUE && holdsValue(st.Kind)) {
		return nil, fmt.Errorf("operator %q: state %q is a %s, not a %s", r.op.Uid, name, snapshot.KindText(st.Kind), snapshot.KindText(kind))
	}
	return st, nil
}

// holdsValue reports whether states of kind k have one value for each key.
func holdsValue(k metapb.StateKind) bool {
	switch k {
	case metapb.StateKind_STATE_KIND_VALUE, metapb.StateKind_STATE_KIND_REDUCING, metapb.StateKind_STATE_KIND_AGGREGATING:
		return true
	}
	return false
}

// scan calls f for the entries of a state, including expired ones. If keys are given, it does so
// only for their entries.
func (r *Reader) scan(ctx context.Context, st *snapshot.State, keys [][]byte, f func(*snapshot.Entry) error) error {
	return r.each(r.op.Scan(ctx, snapshot.Query{States: []*snapshot.State{st}, Keys: keys}), f)
}

// each is Scanner.Each with errors that name the operator and the subtask.
func (r *Reader) each(s *snapshot.Scanner, f func(*snapshot.Entry) error) error {
	if err := s.Each(f); err != nil {
		return fmt.Errorf("operator %q, subtask %d: %w", r.op.Uid, s.Entry.Subtask, err)
	}
	return nil
}

// Values calls f for each key and value of a state with one value for each key: a Value,
// Reducing or Aggregating state, or the state of Reduce and Fold. Keys are in the order of
// key group and encoding.
func (r *Reader) Values[K, V any](ctx context.Context, state string, f func(k K, v V) error) error {
	st, o, err := r.opened[K, V](state, metapb.StateKind_STATE_KIND_VALUE)
	if err != nil {
		return err
	}
	return r.scan(ctx, st, nil, func(e *snapshot.Entry) error {
		key, err := o.wholeKey(e)
		if err != nil {
			return err
		}
		v, err := o.value(e)
		if err != nil {
			return err
		}
		return f(key, v)
	})
}

// Value returns the value of one key; ok is false if there is none. It reads only the
// blocks with the key's group.
func (r *Reader) Value[K, V any](ctx context.Context, state string, key K) (v V, ok bool, err error) {
	st, o, err := r.opened[K, V](state, metapb.StateKind_STATE_KIND_VALUE)
	if err != nil {
		return v, false, err
	}
	enc := o.keys.Append(nil, key)
	err = r.scan(ctx, st, [][]byte{enc}, func(e *snapshot.Entry) (err error) {
		if bytes.Equal(e.Key.User, enc) {
			v, err = o.value(e)
			ok = err == nil
		}
		return err
	})
	return v, ok, err
}

// Lists calls f for each key with its list. f may keep the slice.
func (r *Reader) Lists[K, E any](ctx context.Context, state string, f func(k K, list []E) error) error {
	st, o, err := r.opened[K, E](state, metapb.StateKind_STATE_KIND_LIST)
	if err != nil {
		return err
	}
	return r.scan(ctx, st, nil, func(e *snapshot.Entry) error {
		key, err := o.wholeKey(e)
		if err != nil {
			return err
		}
		list, err := o.list(e)
		if err != nil {
			return err
		}
		return f(key, list)
	})
}

// Maps calls f for each entry of each key's map. The entries of a key follow one another.
func (r *Reader) Maps[K, N, V any](ctx context.Context, state string, f func(k K, n N, v V) error) error {
	names, err := codec.ForKey[N]()
	if err != nil {
		return err
	}
	st, o, err := r.opened[K, V](state, metapb.StateKind_STATE_KIND_MAP)
	if err != nil {
		return err
	}
	for _, sub := range r.op.Subtasks {
		for _, c := range sub.Schemas {
			if st.Owns(c) {
				if same, why := codec.Compatible(c.NamespaceSchema, names.Schema()); same != codec.AsIs {
					return fmt.Errorf("operator %q: the map keys of state %q: %s", r.op.Uid, state, why)
				}
			}
		}
	}
	return r.scan(ctx, st, nil, func(e *snapshot.Entry) error {
		key, rest, err := o.key(e)
		if err != nil {
			return err
		}
		n, w, err := names.Decode(rest)
		if err != nil || w != len(rest) {
			return fmt.Errorf("map key of %d bytes: %w: %w", len(rest), ErrDamaged, cmp.Or(err, codec.ErrMalformed))
		}
		v, err := o.value(e)
		if err != nil {
			return err
		}
		return f(key, n, v)
	})
}

// Timers calls f for each pending timer with its key and its time in ms.
func (r *Reader) Timers[K any](ctx context.Context, state string, f func(k K, at int64) error) error {
	keys, err := codec.ForKey[K]()
	if err != nil {
		return err
	}
	st, err := r.state(state, metapb.StateKind_STATE_KIND_TIMER, keys.Schema())
	if err != nil {
		return err
	}
	return r.scan(ctx, st, nil, func(e *snapshot.Entry) error {
		key, w, err := keys.Decode(e.Key.User)
		if err != nil || w != len(e.Key.User) {
			return fmt.Errorf("key of a timer: %w: %w", ErrDamaged, cmp.Or(err, codec.ErrMalformed))
		}
		return f(key, e.Key.Time)
	})
}

// Entries yields the entries of an operator state (a split list, union list or broadcast
// state) with the number of their subtask. They are encoded by the owner of the state.
func (r *Reader) Entries(state string) iter.Seq2[int, []byte] {
	return r.op.Entries(state)
}

// decoder decodes the keys and values of one state.
type decoder[K, V any] struct {
	keys   codec.Key[K]
	values codec.Codec[V]
	// movers convert values of older schemas, by subtask and ordinal; nil means that the
	// layout is the same.
	movers []map[uint64]codec.Mover
	buf    []byte
}

func (r *Reader) opened[K, V any](state string, kind metapb.StateKind) (*snapshot.State, *decoder[K, V], error) {
	keys, err := codec.ForKey[K]()
	if err != nil {
		return nil, nil, err
	}
	values, err := codec.In[V](&r.s.types)
	if err != nil {
		return nil, nil, err
	}
	st, err := r.state(state, kind, keys.Schema())
	if err != nil {
		return nil, nil, err
	}
	o := &decoder[K, V]{keys: keys, values: values, movers: make([]map[uint64]codec.Mover, len(r.op.Subtasks))}
	for i, sub := range r.op.Subtasks {
		if before := r.op.Subtasks[max(0, i-1)]; i > 0 && slices.EqualFunc(sub.Schemas, before.Schemas, sameSchema) {
			o.movers[i] = o.movers[i-1]
		} else if o.movers[i], err = moversOf(sub, uint32(st.ID), values); err != nil {
			return nil, nil, fmt.Errorf("operator %q: state %q: %w", r.op.Uid, state, err)
		}
	}
	return st, o, nil
}

func sameSchema(a, b *metapb.Schema) bool { return proto.Equal(a, b) }

// moversOf returns the movers for the values of a state in a subtask, by ordinal.
func moversOf[V any](sub *metapb.SubtaskSnapshot, state uint32, values codec.Codec[V]) (map[uint64]codec.Mover, error) {
	h, err := statebackend.HistoryOf(sub.Schemas, state, values.Schema())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	movers := map[uint64]codec.Mover{}
	for _, c := range h.Schemas {
		if c.Discarded() {
			movers[uint64(c.Ordinal)] = refuseDiscarded
		} else if movers[uint64(c.Ordinal)], err = values.From(h.Writer(c)); err != nil {
			return nil, err
		}
	}
	if h.Guessed && !statebackend.SameLayout(h.Current.Schema, values.Schema()) {
		if _, lost, err := h.Diverges(values.Schema()); err == nil && len(lost) > 0 {
			return nil, fmt.Errorf("the snapshot does not record the order of its schemas, which decides whether %s is kept; "+
				"read it with the type of the program that wrote it", strings.Join(lost, ", "))
		}
	}
	return movers, nil
}

// refuseDiscarded is the codec.Mover for a row that a reload has not replaced yet.
func refuseDiscarded(dst, _ []byte) ([]byte, int, error) { return dst, 0, errDiscarded }

var errDiscarded = errors.New("the row has an earlier type, and a reload has not replaced it yet; read a snapshot from after the reload")

// key decodes the key at the front of e.Key.User.
func (o *decoder[K, V]) key(e *snapshot.Entry) (k K, rest []byte, err error) {
	k, n, err := o.keys.Decode(e.Key.User)
	if err != nil {
		return k, nil, fmt.Errorf("key of %d bytes: %w: %w", len(e.Key.User), ErrDamaged, err)
	}
	if got := snapshot.GroupOf(e.Key.User[:n]); got != e.Key.Group {
		return k, nil, fmt.Errorf("key of group %d is in group %d: %w", got, e.Key.Group, ErrDamaged)
	}
	return k, e.Key.User[n:], nil
}

// wholeKey decodes the key of an entry that must end with it.
func (o *decoder[K, V]) wholeKey(e *snapshot.Entry) (K, error) {
	key, rest, err := o.key(e)
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("key of %d bytes has %d too many: %w", len(e.Key.User), len(rest), ErrDamaged)
	}
	return key, err
}

func (o *decoder[K, V]) mover(e *snapshot.Entry, ordinal uint64) (codec.Mover, error) {
	move, ok := o.movers[e.Subtask][ordinal]
	if !ok {
		return nil, fmt.Errorf("value names schema %d, which is not listed: %w", ordinal, ErrDamaged)
	}
	return move, nil
}

// list decodes the elements of a list.
func (o *decoder[K, V]) list(e *snapshot.Entry) (list []V, err error) {
	for _, p := range e.Pieces {
		move, err := o.mover(e, p.Schema)
		if err != nil {
			return nil, err
		}
		list = slices.Grow(list, int(min(p.Count, 1024)))
		for range p.Count {
			v, w, err := o.decode(p.Elements, move)
			if err != nil {
				return nil, err
			}
			list, p.Elements = append(list, v), p.Elements[w:]
		}
		if len(p.Elements) > 0 {
			return nil, fmt.Errorf("list has %d bytes too many: %w", len(p.Elements), ErrDamaged)
		}
	}
	return list, nil
}

// decode decodes the value at the front of b and returns its length in bytes.
func (o *decoder[K, V]) decode(b []byte, move codec.Mover) (v V, n int, err error) {
	if move == nil {
		v, n, err = o.values.Decode(b)
	} else if o.buf, n, err = move(o.buf[:0], b); err == nil {
		v, _, err = o.values.Decode(o.buf)
	}
	if errors.Is(err, errDiscarded) {
		return v, 0, err
	}
	if err != nil {
		return v, 0, fmt.Errorf("value of %d bytes: %w: %w", len(b), ErrDamaged, err)
	}
	return v, n, nil
}

// value decodes the value of an entry with a single one.
func (o *decoder[K, V]) value(e *snapshot.Entry) (v V, err error) {
	move, err := o.mover(e, e.Head.Schema)
	if err != nil {
		return v, err
	}
	v, n, err := o.decode(e.Payload, move)
	if err == nil && n != len(e.Payload) {
		err = fmt.Errorf("the value ends after %d of %d bytes: %w", n, len(e.Payload), ErrDamaged)
	}
	return v, err
}
