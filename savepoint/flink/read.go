package flink

import (
	"context"
	"fmt"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/flink/serializer"
)

// Snapshot is a savepoint or a retained checkpoint of Flink, opened for reading.
type Snapshot struct{ c *checkpoint.Checkpoint }

// Open opens the snapshot at path: its folder or its _metadata, as a path or a URI. It reads no file
// outside of that folder and, for a checkpoint, of its job's folder. Call Close in the end.
func Open(ctx context.Context, path string) (*Snapshot, error) {
	c, err := checkpoint.Open(ctx, path, checkpoint.Options{})
	if err != nil {
		return nil, err
	}
	return &Snapshot{c}, nil
}

// Close closes the folders from which data was read.
func (s *Snapshot) Close() error { return s.c.Close() }

// Operator returns a reader for the operator with that uid, or with that id in hexadecimal.
func (s *Snapshot) Operator(uid string) (*Reader, error) {
	if op := s.c.Operator(uid); op != nil {
		return &Reader{op}, nil
	}
	var known []string
	for _, op := range s.c.Operators {
		known = append(known, op.String())
	}
	slices.Sort(known)
	return nil, fmt.Errorf("snapshot %s: no operator %q; it has %q", s.c.Folder, uid, known)
}

// Reader reads the keyed state of one operator. States are found by their names in Flink, and keys
// come in the order of Flink's key groups. Entries whose time to live has passed may be among them.
//
// A value of the type []byte receives the bytes that Flink's serializer wrote, unless the Java type is
// byte[]. That gives access to the values of Kryo.
type Reader struct{ op *checkpoint.Operator }

// Values calls f for each key and value of a value or reducing state, or for each key and
// accumulator of an aggregating state.
func (r *Reader) Values[K, V any](ctx context.Context, state string, f func(k K, v V) error) error {
	values, err := valueConverter[V]()
	if err != nil {
		return err
	}
	kinds := []checkpoint.Kind{checkpoint.Value, checkpoint.Reducing, checkpoint.Aggregating}
	return r.entries(ctx, state, kinds, func(k K, e *checkpoint.Entry) error {
		v, err := values.value(e.State.Value, e.Value, e.RawValue)
		if err != nil {
			return r.misfit(e, "the value", err)
		}
		return f(k, v)
	})
}

// Lists calls f for each key with its list. f may keep the slice.
func (r *Reader) Lists[K, E any](ctx context.Context, state string, f func(k K, list []E) error) error {
	elements, err := valueConverter[E]()
	if err != nil {
		return err
	}
	return r.entries(ctx, state, []checkpoint.Kind{checkpoint.List}, func(k K, e *checkpoint.Entry) (err error) {
		if raw, is := e.Value.(dynamic.Raw); is {
			return r.misfit(e, "the list", fmt.Errorf("its elements can't be told apart: %w", raw.Reason))
		}
		list := make([]E, len(e.RawElements))
		for i, v := range e.Value.([]any) {
			if list[i], err = elements.value(e.State.Value, v, e.RawElements[i]); err != nil {
				return r.misfit(e, "the list", err)
			}
		}
		return f(k, list)
	})
}

// Maps calls f for each entry of each key's map. The entries of a key follow one another.
func (r *Reader) Maps[K, N, V any](ctx context.Context, state string, f func(k K, n N, v V) error) error {
	names, err := keyConverter[N]()
	if err != nil {
		return err
	}
	values, err := valueConverter[V]()
	if err != nil {
		return err
	}
	return r.entries(ctx, state, []checkpoint.Kind{checkpoint.Map}, func(k K, e *checkpoint.Entry) error {
		n, err := names.convert(e.MapKey)
		if err != nil {
			return r.misfit(e, "a key in the map", err)
		}
		v, err := values.value(e.State.Value, e.Value, e.RawValue)
		if err != nil {
			return r.misfit(e, "a value in the map", err)
		}
		return f(k, n, v)
	})
}

// Timers calls f for each pending timer with its key and its time in ms. Those of a process function
// are the states _timer_state/event_user-timers and _timer_state/processing_user-timers.
func (r *Reader) Timers[K any](ctx context.Context, state string, f func(k K, at int64) error) error {
	return r.entries(ctx, state, []checkpoint.Kind{checkpoint.Timers}, func(k K, e *checkpoint.Entry) error { return f(k, e.Time) })
}

// entries calls f for the entries of a keyed state, which must be of one of the kinds.
func (r *Reader) entries[K any](ctx context.Context, name string, kinds []checkpoint.Kind, f func(K, *checkpoint.Entry) error) error {
	keys, err := keyConverter[K]()
	if err != nil {
		return err
	}
	state, err := r.state(name, kinds)
	if err != nil {
		return err
	}
	return r.op.Keyed(ctx, func(s *checkpoint.State) bool { return s == state }, func(e *checkpoint.Entry) error {
		k, err := keys.convert(e.Key)
		if err != nil {
			return r.misfit(e, "the key", err)
		}
		return f(k, e)
	})
}

func (r *Reader) state(name string, kinds []checkpoint.Kind) (*checkpoint.State, error) {
	var known []string
	for _, s := range r.op.States {
		switch {
		case !s.Kind.Keyed():
		case s.Name != name:
			known = append(known, s.Name)
		case s.Hidden != nil:
			return nil, r.op.Unreadable
		case !slices.Contains(kinds, s.Kind):
			return nil, fmt.Errorf("operator %q: state %q is of the kind %s, not %s", r.op, name, s.Kind, kinds[0])
		case s.Namespace.Kind != serializer.Void:
			return nil, fmt.Errorf("operator %q: state %q has entries for each %s, not only for each key, so only Import can convert it",
				r.op, name, s.Namespace)
		default:
			return s, nil
		}
	}
	if r.op.Unreadable != nil {
		return nil, r.op.Unreadable // which may hide the state
	}
	return nil, fmt.Errorf("operator %q: no keyed state %q; it has %q", r.op, name, known)
}

// misfit returns the error for a part of e that can't be converted.
func (r *Reader) misfit(e *checkpoint.Entry, part string, err error) error {
	return checkpoint.Classify(err, fmt.Sprintf("operator %q, state %q, key %s: %s", r.op, e.State.Name, dynamic.Quote(e.Key), part))
}

// converter converts the values of package dynamic to T, by way of T's encoding.
type converter[T any] struct {
	encoder *dynamic.Encoder
	decode  func([]byte) (T, int, error)
}

// keyConverter also accepts types that Weir's keys can't have, such as pointers for nulls, and maps.
func keyConverter[K any]() (converter[K], error) {
	c, err := codec.ForKey[K]()
	if err != nil {
		return valueConverter[K]()
	}
	encoder, err := dynamic.NewEncoder(c.Schema())
	return converter[K]{encoder, c.Decode}, err
}

func valueConverter[V any]() (converter[V], error) {
	c, err := codec.For[V]()
	if err != nil {
		return converter[V]{}, err
	}
	encoder, err := dynamic.NewEncoder(c.Schema())
	return converter[V]{encoder, c.Decode}, err
}

func (c converter[T]) convert(v any) (t T, err error) {
	b, err := c.encoder.Append(nil, v)
	if err == nil {
		t, _, err = c.decode(b)
	}
	return t, err
}

// value is like convert, but returns raw if T is []byte and v is not.
func (c converter[T]) value(of *serializer.Type, v any, raw []byte) (t T, err error) {
	b, wantsRaw := any(&t).(*[]byte)
	if x, expiring := v.(dynamic.Expiring); expiring {
		v = x.Value
	}
	if _, isBytes := v.([]byte); !wantsRaw || isBytes {
		return c.convert(v)
	}
	if of.Kind == serializer.TTL {
		raw = raw[min(len(raw), 8):] // the time of the last access
	}
	*b = slices.Clone(raw)
	return t, nil
}
