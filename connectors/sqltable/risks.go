package sqltable

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/weirstream/weir/connectors/internal/dialect"
)

// This file finds what in the table of a ChangeSink can lose or block rows.

// warnOfRisks never fails, because the sink works without the catalog. fields are those of a record.
func (t *target) warnOfRisks(ctx context.Context, fields []reflect.Value) {
	rt := t.pool.rt
	c, err := t.pool.dialect.Catalog(ctx, t.pool, t.table)
	if err != nil {
		rt.Log.Info("the constraints of the table can't be read, so the sink does not warn of them", "table", t.table, "error", singleLine{err})
		return
	}
	keys := t.columns[:t.remove.columns]
	other := ""
	if _, ok := t.pool.dialect.(dialect.Replacer); ok {
		other = ", or use sqltable.Transactions"
	}
	var risks []string
	for _, k := range c.ForeignKeys {
		risks = append(risks, foreignKeyRisk(k)+"; drop the foreign key"+other)
	}
	for _, x := range c.Indexes {
		if rt.Parallelism > 1 && spansKeys(x, keys) {
			risks = append(risks, fmt.Sprintf("index %s can block rows: if a value moves from one key to another, the subtask of the new key may write first, "+
				"and fail at each start; give the sink and the operators before it weir.Parallelism(1), or drop the index%s", x.Name, other))
		}
	}
	for _, l := range c.Loose {
		if i := indexOfColumn(keys, l.Name); i >= 0 && !l.Number && mayBeText(fields[i].Type()) {
			risks = append(risks, fmt.Sprintf("rows can be lost, because key column %s has %s: keys that differ in Go can be equal there, "+
				"and then replace or delete each other's row; give the column %s%s", l.Name, l.Cause, l.Remedy, other))
		}
	}
	for _, risk := range risks {
		rt.Warn(t.pool.uid, "table "+t.table+": "+risk)
	}
}

// foreignKeyRisk holds at any parallelism: sinks commit independently, and a load has no order.
func foreignKeyRisk(k dialect.ForeignKey) string {
	name := fmt.Sprintf("foreign key %s from %s to %s", k.Name, k.Table, k.Parent)
	const early = "a parent's delete may be written before the change that moves its children away"
	switch k.OnDelete {
	case "NO ACTION", "RESTRICT":
		return name + " can block rows: a child may be written before its parent, or a parent's delete before that of its children"
	case "":
		return name + " can lose or block rows: " + early
	case "CASCADE":
		return name + " can lose rows by ON DELETE CASCADE: " + early
	}
	return name + " can lose values by ON DELETE " + k.OnDelete + ": " + early
}

// spansKeys reports whether rows with different keys can conflict in x.
func spansKeys(x dialect.Index, keys []string) bool {
	return x.Exclusion || x.Unique && slices.ContainsFunc(keys, func(k string) bool { return indexOfColumn(x.Columns, k) < 0 })
}

// indexOfColumn ignores case, as MySQL does.
func indexOfColumn(columns []string, name string) int {
	return slices.IndexFunc(columns, func(c string) bool { return strings.EqualFold(c, name) })
}

// mayBeText reports whether keys of type t may differ only in case, accents or spaces. Those of a UUID
// type, which is an array, do not.
func mayBeText(t reflect.Type) bool {
	return t.Kind() == reflect.String || t.Kind() == reflect.Struct && t.Implements(valuerType)
}
