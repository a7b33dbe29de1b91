package convert

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
)

// NewKeyHook returns the hook that flink.ConvertKeys describes.
func NewKeyHook[Old any, New comparable](uid, state string, f func(Old) (New, error)) Hook {
	return Hook{uid: uid, state: state, keys: true, bind: func(h *hook, types *codec.Types) error {
		olds, oldErr := newGoValues[Old](types)
		encode, schema, err := keyEncoding[New](types, h.inValue)
		if err := cmp.Or(oldErr, err); err != nil {
			return err
		}
		h.old = olds.e
		h.call = func(key, _ any, raw []byte) (_ []byte, err error) {
			var old Old
			if b, wantsRaw := any(&old).(*[]byte); wantsRaw && raw != nil {
				*b = bytes.Clone(raw)
			} else if old, err = olds.from(key); err != nil {
				return nil, within("the argument for ConvertKeys", err)
			}
			k, err := f(old)
			if err != nil {
				return nil, fmt.Errorf("the function of ConvertKeys: %w", err)
			}
			return encode(nil, k), nil
		}
		h.result, err = layoutOfSchema(schema)
		return err
	}}
}

// keyEncoding returns the encoding of K as a key, or as a part of a value.
func keyEncoding[K any](types *codec.Types, inValue bool) (func([]byte, K) []byte, codec.Schema, error) {
	if inValue {
		c, err := codec.In[K](types)
		if err != nil {
			return nil, nil, err
		}
		return c.Append, c.Schema(), nil
	}
	c, err := codec.ForKey[K]()
	if err != nil {
		return nil, nil, err
	}
	return c.Append, c.Schema(), nil
}

// attachKeys gives a hook for keys to the conversion of its operator.
func (h Hook) attachKeys(c *conversion, types *codec.Types) error {
	i := slices.IndexFunc(c.from.States, func(s *checkpoint.State) bool {
		return s.Name == h.state && s.MapKey != nil && s.Name != joinLeft && s.Name != joinRight
	})
	switch {
	case h.state == "" && c.from.Key == nil:
		return errors.New("the operator has no keys in Flink")
	case h.state != "" && i < 0:
		return errors.New(`the operator has no map or broadcast state of that name in Flink; "" stands for the keys of the operator`)
	case c.keyHooks[h.state] != nil:
		return errors.New("the keys are converted twice")
	}
	bound := &hook{inValue: h.state != "" && c.from.States[i].Kind == checkpoint.Broadcast}
	if err := h.bind(bound, types); err != nil {
		return err
	}
	bound.old.AllowDrop, c.keyHooks[h.state] = c.im.AllowNonRestored, bound
	return nil
}

// convertKey returns the new form of a key, or a dynamic.Raw with the error. raw is the serialized
// key, if it is known. A nil hook returns the key itself.
func (h *hook) convertKey(key any, raw []byte) any {
	if h == nil {
		return key
	}
	switch key := key.(type) {
	case []byte:
		raw = key
	case dynamic.Raw:
		raw = key.Bytes
	}
	b, err := h.call(key, nil, raw)
	if err != nil {
		return dynamic.Raw{Reason: err}
	}
	return dynamic.Encoded{Layout: h.result.Text, Bytes: b, Key: !h.inValue}
}

// mapKey returns the key of e in its map or broadcast state, after the user's ConvertKeys.
func (c *conversion) mapKey(e *checkpoint.Entry) any {
	if e.State.MapKey == nil {
		return nil
	}
	return c.keyHooks[e.State.Name].convertKey(e.MapKey, nil)
}
