package sqltable

import (
	"errors"
	"reflect"
	"sync/atomic"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/stream"
)

// Row is a change of any Target, so that the changes of several tables fit into one stream. Only
// Target.Write makes one; the fields are exported for package codec.
//
// Snapshots store rows, so fields may be added but not changed.
type Row struct {
	Table  string
	Layout int64  // identifies the schema of Change
	Change []byte // the encoded key and row
}

// rowChange is the content of Row.Change.
//
// NB: persisted; fields may be added.
type rowChange[K comparable, V any] struct {
	Key K
	Row *V // nil for a delete
}

// Target is a table that Transactions writes. It is passed to Transactions as a SinkOption.
type Target[K comparable, V any] struct {
	table string
	keys  []string
	// coder is set when the sink is planned, because only then the job's registered types are known.
	coder atomic.Pointer[rowCoder[K, V]]
}

// rowCoder encodes the changes of a Target.
type rowCoder[K comparable, V any] struct {
	codec     codec.Codec[rowChange[K, V]]
	layout    int64
	canonical func(K) K // may be nil
}

// Into returns the Target for a table whose key has the columns keys. K and V are mapped to columns
// as by ChangeSink. The name of the table identifies the Target in snapshots.
func Into[K comparable, V any](table string, keys ...string) *Target[K, V] {
	return &Target[K, V]{table: table, keys: keys}
}

// Write turns a change into a record for Transactions. It is a function for Stream.Map.
func (t *Target[K, V]) Write(c stream.Change[K, V]) Row {
	coder := t.coder.Load()
	if coder == nil {
		var err error
		if coder, err = t.useTypes(nil); err != nil {
			return Row{Table: t.table} // no sink has this Target, so the sink refuses the record
		}
	}
	change := rowChange[K, V]{Key: c.Key}
	if coder.canonical != nil { // the sink compares keys by their bytes
		change.Key = coder.canonical(c.Key)
	}
	if c.Kind != stream.Delete {
		change.Row = &c.Row
	}
	const usualSize = 64
	return Row{t.table, coder.layout, coder.codec.Append(make([]byte, 0, usualSize), change)}
}

func (t *Target[K, V]) useTypes(types *codec.Types) (*rowCoder[K, V], error) {
	c, err := codec.ForRecords[rowChange[K, V]](types)
	if err != nil {
		return nil, err
	}
	coder := &rowCoder[K, V]{c, hashOf(string(c.Schema())), codec.Canonical[K]()}
	t.coder.Store(coder)
	return coder, nil
}

func (t *Target[K, V]) applySink(c *sinkConfig) { c.targets = append(c.targets, t.mapping) }

// mapping is a Target without its type parameters, for one goroutine.
type mapping struct {
	table   string
	columns []string // the key comes first
	keys    []string
	schema  codec.Schema
	layout  int64 // Row.Layout of the results of Target.Write
	from    func(codec.Schema) (codec.Mover, error)

	// decode reads a Row.Change. The other functions append the encoded key of that change, and its
	// values, which for a delete are those of the key.
	decode func([]byte) (deleted bool, err error)
	key    func([]byte) []byte
	values func([]any) []any
}

// mapping sets the name of the table also if it returns an error.
func (t *Target[K, V]) mapping(db Database, types *codec.Types) (mapping, error) {
	m := mapping{table: t.table}
	columns, err := intoColumns(db, t.table, t.keys, reflect.TypeFor[K](), reflect.TypeFor[V]())
	if err != nil {
		return m, err
	}
	coder, err := t.useTypes(types)
	if err != nil {
		return m, err
	}
	keys, err := codec.In[K](types)
	if err != nil {
		return m, err
	}
	m.columns = columns.names()
	m.keys = m.columns[:len(t.keys)]
	m.schema, m.layout, m.from = coder.codec.Schema(), coder.layout, coder.codec.From

	var c rowChange[K, V]
	fill := filler(reflect.TypeFor[V](), 0)
	m.decode = func(b []byte) (_ bool, err error) {
		c, _, err = coder.codec.Decode(b)
		return c.Row == nil, err
	}
	m.key = func(dst []byte) []byte { return keys.Append(dst, c.Key) }
	m.values = func(dst []any) []any {
		dst = columns.key.values(dst, reflect.ValueOf(&c.Key).Elem())
		if c.Row == nil {
			return dst
		}
		row := reflect.ValueOf(c.Row).Elem()
		if fill != nil {
			fill(row)
		}
		return columns.rest.values(dst, row)
	}
	return m, nil
}

// intoColumns checks the arguments of Into, and returns the columns of its table.
func intoColumns(db Database, table string, keys []string, keyType, rowType reflect.Type) (*changeColumns, error) {
	if len(keys) == 0 {
		return nil, errors.New(`sqltable.Into needs the columns of the key after the name of the table, such as "id"`)
	}
	columns, err := changeColumnsOf(db, keyType, rowType, "sqltable.Into", keys)
	return columns, checkDestination(destination{sinkConfig{keys: keys}, db, table, columns.names()}, err)
}
