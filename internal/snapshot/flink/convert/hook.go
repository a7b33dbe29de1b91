package convert

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
)

// timeLen is the size in bytes of the timestamp that precedes a serialized value with a TTL.
const timeLen = 8

// Hook is a user's function that converts the values of a state, or keys.
type Hook struct {
	uid, state string
	keys       bool
	bind       func(h *hook, types *codec.Types) error
	toAll      func(all []*conversion, types *codec.Types) error // attaches a hook for a class, which has no state
}

// hook is a Hook that is attached to its state.
type hook struct {
	// call returns the encoding of the new value. raw is the serialized form of value.
	call   func(key, value any, raw []byte) ([]byte, error)
	old    *dynamic.Encoder // of the function's argument; nil if it gets raw values
	result *layout.Type
	whole  bool // the function converts a keyed list as a whole
	// inValue is set for the keys of a broadcast state, which are encoded as a part of a value.
	inValue bool
}

// NewHook returns the hook that flink.Convert describes.
func NewHook[K, Old, New any](uid, state string, f func(K, Old) (New, error)) Hook {
	return Hook{uid: uid, state: state, bind: func(h *hook, types *codec.Types) error {
		keys, keyErr := newGoValues[K](types)
		olds, oldErr := newGoValues[Old](types)
		news, err := codec.In[New](types)
		if err := cmp.Or(keyErr, oldErr, err); err != nil {
			return err
		}
		keys.e.AllowDrop = true // the function only reads the key, so dropped fields are not lost
		_, wantsRaw := any(new(Old)).(*[]byte)
		if !wantsRaw {
			h.old = olds.e
		}
		_, ignoresKey := any(new(K)).(*struct{})
		h.call = func(key, value any, raw []byte) (_ []byte, err error) {
			var k K
			if key != nil && !ignoresKey {
				if k, err = keys.from(dynamic.Key{Of: key}); err != nil {
					return nil, within("the key for Convert", err)
				}
			}
			var old Old
			if wantsRaw {
				if contents, ok := value.([]byte); ok {
					raw = contents
				}
				*any(&old).(*[]byte) = bytes.Clone(raw)
			} else if old, err = olds.from(value); err != nil {
				return nil, within("the value for Convert", err)
			}
			v, err := f(k, old)
			if err != nil {
				return nil, fmt.Errorf("the function of Convert: %w", err)
			}
			return news.Append(nil, v), nil
		}
		h.result, err = layoutOfSchema(news.Schema())
		return err
	}}
}

// within prefixes each problem in err with context.
func within(context string, err error) error {
	var all dynamic.Problems
	all.Add(context, err)
	return all
}

// orRaw returns v, or a value that the encoder refuses with err.
func orRaw(v any, err error) any {
	if err != nil {
		return dynamic.Raw{Reason: err}
	}
	return v
}

// String returns the call that has made h.
func (h Hook) String() string {
	if h.keys {
		return fmt.Sprintf("flink.ConvertKeys(%q, %q)", h.uid, h.state)
	}
	return fmt.Sprintf("flink.Convert(%q, %q)", h.uid, h.state)
}

// goValues converts values of package dynamic to T.
type goValues[T any] struct {
	c   codec.Codec[T]
	e   *dynamic.Encoder
	buf []byte
}

func newGoValues[T any](types *codec.Types) (*goValues[T], error) {
	c, err := codec.In[T](types)
	if err != nil {
		return nil, err
	}
	e, err := dynamic.NewEncoder(c.Schema())
	if err != nil {
		return nil, err
	}
	e.ZeroInKeys = true
	return &goValues[T]{c: c, e: e}, nil
}

func (g *goValues[T]) from(v any) (x T, err error) {
	if g.buf, err = g.e.Append(g.buf[:0], v); err == nil {
		x, _, err = g.c.Decode(g.buf)
	}
	return x, err
}

// attach gives the hook to the conversion of its operator.
func (h Hook) attach(all []*conversion, types *codec.Types) error {
	i := slices.IndexFunc(all, func(c *conversion) bool { return c.to != nil && c.to.Uid == h.uid })
	if i < 0 {
		return errors.New("no operator of the program with that uid gets state from Flink")
	}
	c := all[i]
	if c.from.Unreadable != nil {
		return nil // the operator is refused anyway
	}
	if h.keys {
		return h.attachKeys(c, types)
	}
	i = slices.IndexFunc(c.from.States, func(s *checkpoint.State) bool { return s.Name == h.state && s.Kind != checkpoint.Timers })
	switch {
	case i < 0:
		return fmt.Errorf("the operator has no state of that name with values in Flink; %v",
			advice.DescribeSnapshot(c.c.Folder).For("to list its states"))
	case c.hooks[h.state] != nil:
		return errors.New("the state is converted twice")
	}
	s, bound := c.from.States[i], &hook{}
	if err := h.bind(bound, types); err != nil {
		return err
	}
	if bound.old != nil {
		bound.old.AllowDrop = c.im.AllowNonRestored
	}
	c.hooks[h.state] = bound
	bound.whole = s.Kind == checkpoint.List && bound.result.Kind == layout.Slice
	if l, err := layoutOfSchema(c.target(s).GetValueSchema()); err == nil && bound.whole {
		if l.Kind == layout.Dated {
			l = l.Elem
		}
		bound.whole = l.Text != bound.result.Text // otherwise each element is a slice
	}
	if bound.whole && hasTTL(s) {
		c.warn("operator %q, state %q: Convert returns whole lists, so the TTL of their elements starts again, "+
			"also of those that had expired", h.uid, h.state)
	}
	return nil
}

// convert returns the new value of e.
func (h *hook) convert(e *checkpoint.Entry) (any, error) {
	key := e.Key
	if e.State.Kind == checkpoint.Broadcast {
		key = e.MapKey
	}
	if e.State.Kind != checkpoint.List {
		return h.convertOne(e.State, key, e.Value, e.RawValue)
	}
	list, decoded := e.Value.([]any)
	raw, _ := e.Value.(dynamic.Raw)
	switch {
	case h.whole && decoded:
		return h.convertList(key, list, bytes.Join(e.RawElements, []byte{','}))
	case h.whole:
		return h.convertList(key, raw, raw.Bytes)
	case !decoded || len(list) != len(e.RawElements):
		return nil, fmt.Errorf("the elements of the list can't be told apart (%v): "+
			"let the function of Convert take the whole list as a []byte, and return a slice", raw.Reason)
	}
	converted := make([]any, len(list))
	for i := range list {
		converted[i] = orRaw(h.convertOne(e.State, key, list[i], e.RawElements[i]))
	}
	return converted, nil
}

// convertOne converts a value or a list element, and preserves its TTL timestamp.
func (h *hook) convertOne(s *checkpoint.State, key, value any, raw []byte) (any, error) {
	var written []byte
	if hasTTL(s) && len(raw) >= timeLen {
		written, raw = raw[:timeLen], raw[timeLen:]
	}
	if x, ok := value.(dynamic.Expiring); ok {
		value = x.Value
	}
	b, err := h.call(key, value, raw)
	v := dynamic.Encoded{Layout: h.result.Text, Bytes: b}
	if written != nil {
		return dynamic.Expiring{LastAccess: int64(binary.BigEndian.Uint64(written)), Value: v}, err
	}
	return v, err
}

// convertList converts a whole list, and returns its elements.
func (h *hook) convertList(key, value any, raw []byte) (any, error) {
	b, err := h.call(key, value, raw)
	if err != nil {
		return nil, err
	}
	return splitEncoded(b, h.result.Elem)
}

// convertCopy converts a subtask's whole copy of a broadcast state. It is used if the pairs can't
// be decoded separately.
func (h *hook) convertCopy(raw dynamic.Raw) (pairs dynamic.Map, err error) {
	if h.result.Kind != layout.Map {
		return nil, fmt.Errorf("its entries can't be told apart (%v): "+
			"let the function of Convert take all of them as a []byte, and return a map", raw.Reason)
	}
	b, err := h.call(nil, raw, raw.Bytes)
	if err != nil {
		return nil, err
	}
	parts, err := splitEncoded(b, h.result.Key, h.result.Elem)
	for pair := range slices.Chunk(parts, 2) {
		pairs = append(pairs, dynamic.Pair{Key: pair[0], Value: pair[1]})
	}
	return pairs, err
}

// splitEncoded splits an encoded slice or map into its encoded parts. The caller passes one layout
// for the elements of a slice, or two for the keys and values of a map.
func splitEncoded(b []byte, layouts ...*layout.Type) (parts []any, err error) {
	count, at := binary.Uvarint(b)
	for range count {
		for _, l := range layouts {
			_, n, err := codec.NewSchema("part", 0, l.Text).Show(b[at:])
			if err != nil {
				return nil, err
			}
			parts, at = append(parts, dynamic.Encoded{Layout: l.Text, Bytes: b[at : at+n]}), at+n
		}
	}
	return parts, nil
}
