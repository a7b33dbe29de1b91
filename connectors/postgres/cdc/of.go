package cdc

import (
	"fmt"
	"reflect"

	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Record is a change of one of the tables of a source. It has no codec, so it can't leave the source's
// subtask, where the changes of a key are in order.
type Record struct {
	Table  string // as given to Of
	Change any    // a *weir.Change[K, V] with the types of that table
}

// AnyTable is a result of Of.
type AnyTable interface{ configured() config }

// TableOf is a table that Tables reads. It is a weir.Picker.
type TableOf[K comparable, V any] struct{ config config }

// Of describes a table for Tables. table is its name as the catalogue has it, without quotes, and
// may begin with its schema and a dot. V is a struct whose fields name columns, as for sqltable.Scan,
// or struct{} if only the key is needed. K is the type of the primary key: a struct like V if that has several columns. Changes have their
// old rows if the table has REPLICA IDENTITY FULL.
func Of[K comparable, V any](table string, opts ...Option) *TableOf[K, V] {
	t := new(TableOf[K, V])
	t.config.init(table, opts, reflect.TypeFor[K](), reflect.TypeFor[V](), decodeChange[K, V])
	return t
}

func (t *TableOf[K, V]) configured() config { return t.config }

// TableIn implements weir.Picker.
func (t *TableOf[K, V]) TableIn(source operator.Source[Record]) (string, error) {
	return t.config.tableIn(source)
}

// Pick implements weir.Picker.
func (t *TableOf[K, V]) Pick(r Record, out *operator.Collector[stream.Change[K, V]]) error {
	if r.Table != t.config.name {
		return nil
	}
	change, ok := r.Change.(*stream.Change[K, V])
	if !ok {
		return refuse("a change of table %s is a %T, not a %T; give Pick and cdc.Tables the same result of cdc.Of", r.Table, r.Change, change)
	}
	out.Emit(*change)
	return nil
}

// Option configures how a table is read.
type Option func(*config)

// ChunkRows sets how many rows of the load are assigned to a reader at a time. The default is 65536.
func ChunkRows(n int) Option { return func(c *config) { c.chunkRows = max(1, n) } }

// defaultChunkRows keeps the snapshots of a billion rows, which are state during the load, near 1 MiB.
const defaultChunkRows = 1 << 16

// config has the arguments of Of.
type config struct {
	name      string
	chunkRows int
	mapping   mapping
	err       error // of mapping
	decode    func(*decoder, rawChange) (change any, err error)
}

func (c *config) init(table string, opts []Option, key, row reflect.Type, decode func(*decoder, rawChange) (any, error)) {
	*c = config{name: table, chunkRows: defaultChunkRows, decode: decode}
	for _, o := range opts {
		o(c)
	}
	c.mapping, c.err = mappingOf(key, row)
}

// tableIn implements TableOf.TableIn.
func (c *config) tableIn(source operator.Source[Record]) (string, error) {
	for _, layer := range connector.Layers(source) {
		if s, ok := layer.(anySource); ok && s.given().named(c.name) == nil {
			return "", fmt.Errorf("the source does not read table %s; add it to the arguments of cdc.Tables", c.name)
		}
	}
	return c.name, nil
}
