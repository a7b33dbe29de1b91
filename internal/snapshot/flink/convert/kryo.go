package convert

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/internal/snapshot/flink/kryo"
)

// ownClasses is what the conversion of an operator knows about the job's own classes in Kryo.
type ownClasses struct {
	hooks   map[string]*kryo.Hook // by class
	twins   map[*checkpoint.State]*kryo.Twin
	studied map[*checkpoint.State]bool
}

// studyBudget limits the values, times the readings of each, that study decodes.
const studyBudget = 1_000_000

// decodeOwn returns e, or a copy of it with a decoded value if that has classes of the job in Kryo
// and the program's types tell how to read them. The value of a broadcast state is a dynamic.Map
// with all pairs. If it remains a dynamic.Raw, that has the reason.
func (c *conversion) decodeOwn(e *checkpoint.Entry) *checkpoint.Entry {
	raw, ok := inOwnClass(e)
	if h := c.hooks[e.State.Name]; !ok || h != nil && h.old == nil { // that hook wants the bytes
		return e
	}
	t := c.twin(e.State)
	v, elements, err := t.Decode(raw, valueReader(e.Local, raw))
	if errors.Is(err, kryo.ErrAmbiguous) && !c.own.studied[e.State] {
		c.study(e.State, t)
		v, elements, err = t.Decode(raw, valueReader(e.Local, raw))
	}
	if err != nil {
		t.GiveUp(err) // the state is refused, and ambiguous values take long
	}
	decoded := *e
	if decoded.Value, decoded.RawElements = v, elements; err != nil {
		decoded.Value, decoded.RawElements = dynamic.Raw{Bytes: raw, Reason: err}, nil
	}
	return &decoded
}

// inOwnClass returns the bytes of e if a class in Kryo has kept them from being decoded.
func inOwnClass(e *checkpoint.Entry) ([]byte, bool) {
	raw, ok := e.Value.(dynamic.Raw)
	if !ok || e.Local.Value == nil {
		return nil, false
	}
	_, ok = errors.AsType[*kryo.ClassError](raw.Reason)
	return raw.Bytes, ok
}

// valueReader returns the function that decodes b, the bytes of an entry of s. For a keyed list it
// also returns the bytes of each element.
func valueReader(s *checkpoint.State, b []byte) func(*javaio.Reader) (any, [][]byte) {
	return func(r *javaio.Reader) (any, [][]byte) {
		switch s.Kind {
		case checkpoint.List:
			return checkpoint.ReadList(r, s.Value, b, nil)
		case checkpoint.Broadcast:
			pairs := dynamic.Map{}
			for n := r.Count(); n > 0 && r.Err() == nil; n-- {
				at := r.Offset()
				if pairs = append(pairs, dynamic.Pair{Key: s.MapKey.Decode(r), Value: s.Value.Decode(r)}); r.Offset() == at {
					r.Unsupported("a value of no bytes")
				}
			}
			return pairs, nil
		}
		return s.Value.Decode(r), nil
	}
}

// study shows t other values of s, which may rule out some of its readings.
func (c *conversion) study(s *checkpoint.State, t *kryo.Twin) {
	c.own.studied[s] = true
	budget := studyBudget
	show := func(e *checkpoint.Entry) error {
		if raw, ok := inOwnClass(e); ok {
			_, _, _ = t.Decode(raw, valueReader(e.Local, raw)) // t keeps a final error
		}
		if budget -= t.Readings(); budget < 0 || t.Readings() <= 1 {
			return errEnough
		}
		return nil
	}
	// After an error of these scans the value stays ambiguous, and is refused.
	if s.Kind.Keyed() {
		_ = c.keyed(c.im.ctx, func(other *checkpoint.State) bool { return other == s }, show)
	} else {
		_ = c.from.Entries(c.im.ctx, s, show)
	}
}

// twin returns the decoder for the values of s.
func (c *conversion) twin(s *checkpoint.State) *kryo.Twin {
	if t := c.own.twins[s]; t != nil {
		return t
	}
	if c.own.twins == nil {
		c.own.twins, c.own.studied = map[*checkpoint.State]*kryo.Twin{}, map[*checkpoint.State]bool{}
	}
	// Windows and joins keep the user's types inside of their own.
	var all []*layout.Type
	for _, declared := range c.to.GetStates() {
		if l, err := layoutOfSchema(declared.ValueSchema); err == nil {
			all = append(all, l)
		}
	}
	t := kryo.NewTwin(c.valueLayout(s), all...)
	t.Hooks, c.own.twins[s] = c.own.hooks, t
	t.Note = func(class, layout string) {
		if class != "" {
			class = fmt.Sprintf(" %.200q", class)
		}
		c.warn("operator %q, state %q: Kryo stores no names or types of fields, so the class%s was read as %.500s: that is right only if it has "+
			"these fields, and its numbers have these sizes; an int64 may be an int or a long", c.name(), s.Name, class, layout)
	}
	return t
}

// valueLayout returns the layout for the results of valueReader, or nil if it is not known.
func (c *conversion) valueLayout(s *checkpoint.State) *layout.Type {
	l, _ := layoutOfSchema(c.target(s).GetValueSchema()) // nil after an error
	var key *layout.Type
	if s.Kind == checkpoint.Broadcast {
		if l == nil || len(l.Fields) != 2 {
			return nil
		}
		key, l = l.Fields[0].Type, l.Fields[1].Type
	}
	h := c.hooks[s.Name]
	if h != nil {
		l = h.old.Layout()
	}
	switch {
	case l == nil:
	case key != nil:
		return &layout.Type{Kind: layout.Map, Key: key, Elem: l}
	case s.Kind == checkpoint.List && (h == nil || !h.whole):
		return &layout.Type{Kind: layout.Slice, Elem: l}
	}
	return l
}

// NewKryoHook returns the hook that flink.ConvertKryo describes.
func NewKryoHook[T any](class string, f func(*KryoReader) (T, error)) Hook {
	return Hook{toAll: func(all []*conversion, types *codec.Types) error {
		results, err := codec.In[T](types)
		if err != nil {
			return fmt.Errorf("flink.ConvertKryo(%q): %w", class, err)
		}
		fields := map[reflect.Type]any{}
		h := &kryo.Hook{Read: func(o *kryo.Object) ([]byte, error) {
			v, err := f(&KryoReader{o, types, fields})
			if err != nil {
				return nil, err
			}
			return results.Append(nil, v), nil
		}}
		h.Result, err = layoutOfSchema(results.Schema())
		for _, c := range all {
			if c.own.hooks[class] != nil {
				err = cmp.Or(err, errors.New("the class is converted twice"))
			} else if c.own.hooks == nil {
				c.own.hooks = map[string]*kryo.Hook{}
			}
			c.own.hooks[class] = h
		}
		if err != nil {
			return fmt.Errorf("flink.ConvertKryo(%q): %w", class, err)
		}
		return nil
	}}
}

// KryoReader implements flink.KryoReader.
type KryoReader struct {
	*kryo.Object
	types  *codec.Types
	fields map[reflect.Type]any // a *goValues for each type that was read
}

// Read reads the next field as a T.
func (r *KryoReader) Read[T any]() T {
	values, ok := r.fields[reflect.TypeFor[T]()].(*goValues[T])
	if !ok {
		var err error
		if values, err = newGoValues[T](r.types); err != nil {
			r.Fail(err)
		}
		r.fields[reflect.TypeFor[T]()] = values
	}
	v, err := values.from(r.Field(values.e.Layout()))
	if err != nil {
		r.Fail(err)
	}
	return v
}
