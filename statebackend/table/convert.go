package table

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/weirstream/weir/codec"
)

// Converter appends a payload, converted to the program's schema, to dst.
type Converter func(dst, payload []byte) ([]byte, error)

// discarded takes the place of the schema of values that are read as the zero value; see
// metapb.Schema.Values. No schema begins with this byte.
var discarded = []byte{0}

// replaceWith returns the Converter whose result is always value.
func replaceWith(value []byte) Converter {
	return func(dst, _ []byte) ([]byte, error) { return append(dst, value...), nil }
}

// ConvertValue returns the function that makes Converters for payloads with one value.
//
//go:noinline
func ConvertValue[T any](c codec.Codec[T]) func(writer []byte) (Converter, error) {
	return convertValue(c, func() []byte { return c.Append(nil, *new(T)) })
}

// convertValue is ConvertValue without a type parameter. zero returns the encoded zero value.
//
//go:noinline
func convertValue(c interface {
	From(codec.Schema) (codec.Mover, error)
}, zero func() []byte,
) func(writer []byte) (Converter, error) {
	return func(writer []byte) (Converter, error) {
		if bytes.Equal(writer, discarded) {
			return replaceWith(zero()), nil
		}
		convert, err := c.From(writer)
		if err != nil || convert == nil {
			return nil, err
		}
		return func(dst, payload []byte) ([]byte, error) {
			dst, n, err := convert(dst, payload)
			if err == nil && n != len(payload) {
				err = fmt.Errorf("value takes %d of %d bytes", n, len(payload))
			}
			return dst, err
		}, nil
	}
}

// ConvertList returns the function that makes Converters for payloads that are lists: a count, then
// values.
func ConvertList[T any](c codec.Codec[T]) func(writer []byte) (Converter, error) {
	return func(writer []byte) (Converter, error) {
		convert, err := c.From(writer)
		if err != nil || convert == nil {
			return nil, err
		}
		return func(dst, payload []byte) ([]byte, error) {
			count, w := binary.Uvarint(payload)
			if w <= 0 {
				return dst, ErrCount
			}
			dst = append(dst, payload[:w]...)
			for payload = payload[w:]; count > 0 && len(payload) > 0; count-- {
				var n int
				var err error
				if dst, n, err = convert(dst, payload); err != nil {
					return dst, err
				}
				payload = payload[n:]
			}
			if len(payload) > 0 {
				return dst, ErrCount
			}
			return dst, nil // a count that is too large is found when the list is read
		}, nil
	}
}
