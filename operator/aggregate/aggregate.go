// Package aggregate computes the sums, counts, minima and maxima of weir.Table.GroupBy in keyed state.
//
// A struct is both the result of a group and the contribution of each row to it. Its tags name the
// aggregates. A contribution that is removed leaves no trace, so a result depends only on the
// contributions that are left. The package has no goroutine, and uses reflection only to bind the
// fields.
//
// Read aggregate.go first, then field.go, sum.go and tree.go.
//
// This package is not for import.
package aggregate

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/table"
)

// The values of the tag.
const (
	sum     = "sum"
	count   = "count"
	minimum = "min"
	maximum = "max"
)

const tag = "aggregate"

// Describe returns a text that changes with the aggregates of t, or an error if t can't be aggregated.
// NB: persisted.
func Describe(t reflect.Type) (string, error) {
	const example = "such as Cents int64 `aggregate:\"sum\"`"
	if t.Kind() != reflect.Struct {
		return "", fmt.Errorf("its result %v must be a struct with a field for each aggregate, %s", t, example)
	}
	var all []string
	for f := range t.Fields() {
		function := f.Tag.Get(tag)
		bound, ok := bind(reflect.New(f.Type))
		switch {
		case !f.IsExported() || f.Tag.Get("weir") == "-":
			return "", fmt.Errorf("field %s of %v must be exported and stored", f.Name, t)
		case function != sum && function != count && function != minimum && function != maximum:
			return "", fmt.Errorf("field %s of %v needs a tag with sum, count, min or max, %s; add other fields with Map", f.Name, t, example)
		case function == count && (!ok || bound.kind != integer || bound.nullable):
			return "", fmt.Errorf("field %s of %v is a count, so it must be an int or int64, not %v", f.Name, t, f.Type)
		case function == sum && (!ok || bound.kind != integer && bound.kind != float):
			return "", fmt.Errorf("field %s of %v is a sum, so it must be an int, int64 or float64, or a pointer to one, not %v; "+
				"sum decimals as integers of their smallest unit", f.Name, t, f.Type)
		case !ok:
			return "", fmt.Errorf("field %s of %v must be an int, int64, float64, string or time.Time, or a pointer to one, not %v", f.Name, t, f.Type)
		}
		all = append(all, fmt.Sprintf("%s(%s %s %t)", function, f.Name, bound.kind, bound.nullable))
	}
	return strings.Join(all, " "), nil
}

// Aggregator updates the result of the current key.
type Aggregator struct {
	columns []column
	tallies *table.Map[int32, tally] // by column, for sums of floats and of pointers
	nodes   *table.Map[nodeKey, node]
}

// column is a field in each of the three structs of New.
type column struct {
	name, function         string
	result, removed, added field
}

// New declares the state of an Aggregator. The other arguments point to structs that Describe accepts.
func New(s *operator.Setup, result, removed, added any) *Aggregator {
	a := &Aggregator{tallies: s.Map[int32, tally]("sums"), nodes: s.Map[nodeKey, node]("extremes")}
	for f := range reflect.TypeOf(result).Elem().Fields() {
		in := func(of any) field {
			bound, _ := bind(reflect.ValueOf(of).Elem().FieldByIndex(f.Index).Addr())
			return bound
		}
		a.columns = append(a.columns, column{f.Name, f.Tag.Get(tag), in(result), in(removed), in(added)})
	}
	return a
}

// Update removes a contribution from the result, adds one, or does both. The group then has that
// many rows. The first result of a key must be the zero value.
func (a *Aggregator) Update(removes, adds bool, rows int64) error {
	for i := range a.columns {
		c := &a.columns[i]
		var old, now nullable
		if removes {
			old = c.removed.get()
		}
		if adds {
			now = c.added.get()
		}
		switch {
		case c.function == count:
			c.result.set(nullable{value{N: rows}, true})
		case old == now:
		case c.function != sum:
			t := tree{nodes: a.nodes, column: int32(i)}
			c.result.set(t.replace(old, now, c.result.get(), c.function == maximum))
		case !a.updateSum(int32(i), c.result, old, now):
			return operator.Fatal(fmt.Errorf("the sum %s exceeds its type; sum a larger unit", c.name))
		}
	}
	return nil
}

// Clear removes the state of the current key. Removing all its contributions does that too.
func (a *Aggregator) Clear() {
	a.tallies.Clear()
	a.nodes.Clear()
}
