package format

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/connectors/internal/keyed"
	"github.com/weirstream/weir/connectors/internal/rowtype"
	"github.com/weirstream/weir/stream"
)

// Changes returns the format of a compacted Kafka topic: a record's key is the key of a row, its value
// is the row, and a tombstone deletes the row. Changes that are read are an Update or a Delete, without
// Old. A record without a key is an error. Only kafka.Source and kafka.Sink can use the format.
//
// The times in a key are written in UTC, so that a tombstone has the same bytes as the key of its row.
func Changes[K comparable, V any](key Format[K], row Format[V]) Format[stream.Change[K, V]] {
	return changesFormat[K, V]{key, row, codec.Canonical[K]()}
}

type changesFormat[K comparable, V any] struct {
	key       Format[K]
	row       Format[V]
	canonical func(K) K // may be nil
}

var (
	errOnlyValues = errors.New("changes need the keys of records, and this connector has only values: use the format with kafka.Source or kafka.Sink")
	errNoKey      = errors.New("it has no key, so it belongs to no row")
)

// Check implements Checker.
func (f changesFormat[K, V]) Check() error {
	if f.key == nil || f.row == nil {
		return errors.New("format.Changes needs a format for keys and one for rows, and one is nil")
	}
	return cmp.Or(Check(f.key), Check(f.row))
}

// WithWarnings implements rowtype.Warner.
func (f changesFormat[K, V]) WithWarnings(w *rowtype.Warnings) any {
	return changesFormat[K, V]{rowtype.WithWarnings(f.key, w), rowtype.WithWarnings(f.row, w), f.canonical}
}

func (changesFormat[K, V]) Decode([]byte) (c stream.Change[K, V], _ error) { return c, errOnlyValues }

func (changesFormat[K, V]) Append(dst []byte, _ stream.Change[K, V]) ([]byte, error) {
	return dst, errOnlyValues
}

// DecodeKeyed implements keyed.Decoder.
func (f changesFormat[K, V]) DecodeKeyed(r keyed.Record) (c stream.Change[K, V], err error) {
	if len(r.Key) == 0 {
		return c, fmt.Errorf("%w: let the producer set one, or read the topic without format.Changes", errNoKey)
	}
	if c.Key, err = decodeWith(f.key, r.KeySchema, r.Key); err != nil {
		return c, fmt.Errorf("its key: %w", err)
	}
	if c.Kind = stream.Delete; r.Value != nil {
		c.Kind = stream.Update
		c.Row, err = decodeWith(f.row, r.ValueSchema, r.Value)
	}
	return c, err
}

// decodeWith decodes b, whose schema a header may name.
func decodeWith[T any](f Format[T], header, b []byte) (T, error) {
	if header != nil {
		if h, ok := f.(HeaderDecoder[T]); ok {
			return h.DecodeHeader(header, b)
		}
	}
	return f.Decode(b)
}

// AppendKeyed implements keyed.Encoder.
func (f changesFormat[K, V]) AppendKeyed(key, value []byte, c stream.Change[K, V]) (_, _ []byte, err error) {
	if f.canonical != nil {
		c.Key = f.canonical(c.Key)
	}
	switch key, err = f.key.Append(key, c.Key); {
	case err != nil:
		return nil, nil, fmt.Errorf("the key of a change: %w", err)
	case len(key) == 0:
		return nil, nil, errors.New("the key of a change has no bytes, so its records would go to any partition: filter it out, or write keys with format.JSON")
	case c.Kind == stream.Delete:
		return key, nil, nil
	}
	if value, err = f.row.Append(value, c.Row); value == nil {
		value = []byte{}
	}
	return key, value, err
}
