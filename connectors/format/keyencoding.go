package format

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/weirstream/weir/connectors/internal/rowtype"
)

// keyEncoding is what the bytes of a key contain besides its values.
type keyEncoding struct {
	schema   *node // nil if they have neither a schema nor its id
	columns  []string
	reported bool
}

// keyEncodingWatch warns if the keys of a topic change their encoding. Kafka partitions and
// compacts by a key's bytes, so the changes of one row then have two keys, and neither is in a
// wrong partition.
type keyEncodingWatch struct {
	warnings  *rowtype.Warnings
	encodings map[string]*keyEncoding // by topic
}

// check compares a key with the first one of its topic.
func (w *keyEncodingWatch) check(topic string, schema *node, columns members) {
	f := w.encodings[topic]
	if f == nil {
		f = &keyEncoding{schema: schema}
		for _, c := range columns {
			f.columns = append(f.columns, string(c.name))
		}
		w.encodings[topic] = f
	}
	if f.reported {
		return
	}
	if schema != f.schema && reflect.DeepEqual(schema, f.schema) { // it was parsed again
		f.schema = schema
	}
	sameName := func(name string, c member) bool { return name == string(c.name) }
	if schema == f.schema && slices.EqualFunc(f.columns, columns, sameName) {
		return
	}
	f.reported = true
	w.warnings.Warn(fmt.Sprintf("the keys of topic %s have changed their schema or their columns, so Kafka has two keys for one row, "+
		"possibly in two partitions, and a load may get stale or deleted rows: load the table again from a new snapshot in a new topic", topic))
}
