// Command mirror is the job of TestChanges. It reads tables through one slot, and keeps their rows in
// the table copies of another database, and their totals in the table totals there.
//
// An equal copy does not show that each change was emitted once, because a later change repairs the
// row. So the job also fails unless each change continues the last one of its key.
package main

import (
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/operator"
)

func main() { weir.Main(build) }

// account is a row of each table. Each update increments Version, so a missing update shows without
// an old row.
type account struct {
	Amount, Version int64
	Label           string
}

// key identifies a row among those of all tables.
type key struct {
	Name, ID string
}

type change = weir.Change[key, account]

// total is a row of the table totals, or what one change adds to it.
type total struct {
	Name                              string
	Amount, Inserts, Updates, Deletes int64
}

// options has the arguments of the program.
type options struct {
	from, to, reloaded, limit string
	tables, textKeys, full    []string
	chunkRows                 int
	broken                    bool
}

func build(env *weir.Env) error {
	var o options
	flags := flag.NewFlagSet("mirror", flag.ContinueOnError)
	flags.StringVar(&o.from, "from", "", "`address` of the database that is read")
	flags.StringVar(&o.to, "to", "", "`address` of the database that is written")
	flags.Func("tables", "the `tables` that are read", list(&o.tables))
	flags.Func("text-keys", "the `tables` whose key is a text", list(&o.textKeys))
	flags.Func("full", "the `tables` that have REPLICA IDENTITY FULL", list(&o.full))
	flags.StringVar(&o.reloaded, "reloaded", "", "the `table` that can be loaded again, and whose sequence is not checked")
	flags.StringVar(&o.limit, "limit", "", "while this `file` exists, the load takes only as many steps as it has bytes")
	flags.IntVar(&o.chunkRows, "chunk-rows", 100, "`rows` in a chunk of the load")
	flags.BoolVar(&o.broken, "broken", false, "read a few changes, and fail before the first checkpoint")
	flags.Int("release", 0, "a `number` that makes this another program for an upgrade")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	env.SetName("mirror")
	write(checked(read(env, o), o), postgres.Database(o.to))
	return nil
}

// list returns the parser of a flag whose values are separated by commas.
func list(values *[]string) func(string) error {
	return func(text string) error {
		*values = strings.Split(text, ",")
		return nil
	}
}

// read returns the changes of each table.
func read(env *weir.Env, o options) (changes []*weir.Stream[change]) {
	var tables []cdc.AnyTable
	for _, name := range o.tables {
		if slices.Contains(o.textKeys, name) {
			tables = append(tables, cdc.Of[string, account](name, cdc.ChunkRows(o.chunkRows)))
		} else {
			tables = append(tables, cdc.Of[int64, account](name, cdc.ChunkRows(o.chunkRows)))
		}
	}
	records := env.From("source", throttle(cdc.Tables(postgres.Database(o.from), "mirror", tables...), o))
	for i, name := range o.tables {
		switch table := tables[i].(type) {
		case *cdc.TableOf[string, account]:
			changes = append(changes, pick(records, name, table))
		case *cdc.TableOf[int64, account]:
			changes = append(changes, pick(records, name, table))
		}
	}
	return changes
}

// pick returns the changes of one table, with its name in their keys.
func pick[K comparable](records *weir.Stream[cdc.Record], name string, table *cdc.TableOf[K, account]) *weir.Stream[change] {
	return records.Pick(name, table).Map(name+"-key", func(c weir.Change[K, account]) change {
		return change{Kind: c.Kind, Key: key{name, fmt.Sprint(c.Key)}, Row: c.Row, Old: c.Old}
	})
}

// checked checks the sequence of the changes, and returns them all with their old rows. These come
// from the log if it has them, and otherwise from keyed state.
func checked(tables []*weir.Stream[change], o options) *weir.Stream[change] {
	var reloaded, full, keysOnly []*weir.Stream[change]
	for i, name := range o.tables {
		switch {
		case name == o.reloaded:
			reloaded = append(reloaded, weir.WithOldRows(name+"-old", tables[i]))
		case slices.Contains(o.full, name):
			full = append(full, tables[i])
		default:
			keysOnly = append(keysOnly, tables[i])
		}
	}
	withOld := merge("full", full)
	withoutOld := merge("keys-only", keysOnly)
	checkSequence("full-sequence", withOld, true)
	checkSequence("keys-only-sequence", withoutOld, false)
	return merge("all", append(reloaded, withOld, weir.WithOldRows("old", withoutOld)))
}

// merge joins streams in one operator, so that not each of them has channels to each consumer.
func merge(uid string, all []*weir.Stream[change]) *weir.Stream[change] {
	return all[0].Union(all[1:]...).Map(uid, func(c change) change { return c })
}

func checkSequence(uid string, changes *weir.Stream[change], full bool) {
	changes.KeyBy(func(c change) key { return c.Key }).
		Process(uid, func(s *weir.Setup) sequence { return sequence{s.Value[account]("last"), full} }).
		Print()
}

// write copies and sums the tables.
func write(changes *weir.Stream[change], to sqltable.Database) {
	changes.To("copy", sqltable.ChangeSink[key, account](to, "copies", sqltable.Upsert("name", "id")))
	changes.Map("differences", difference).
		KeyBy(func(d total) string { return d.Name }).
		Reduce("sum", func(a, b total) total {
			return total{a.Name, a.Amount + b.Amount, a.Inserts + b.Inserts, a.Updates + b.Updates, a.Deletes + b.Deletes}
		}).
		To("total", sqltable.Sink[total](to, "totals", sqltable.Upsert("name")))
}

// difference returns what a change adds to the total of its table.
func difference(c change) total {
	d := total{Name: c.Key.Name, Amount: c.Row.Amount}
	if c.Old != nil {
		d.Amount -= c.Old.Amount
	}
	switch c.Kind {
	case weir.Insert:
		d.Inserts = 1
	case weir.Update:
		d.Updates = 1
	case weir.Delete:
		d.Deletes = 1
	}
	return d
}

// sequence fails the job unless each change continues the last one of its key. It emits nothing.
type sequence struct {
	last *weir.Value[account]
	full bool
}

// Process implements weir.KeyedOperator.
func (p sequence) Process(_ *weir.Ctx[key], c change, _ *weir.Collector[string]) error {
	last, had := p.last.Get()
	if had == (c.Kind == weir.Insert) || (c.Old != nil) != (p.full && had) || c.Old != nil && *c.Old != last ||
		c.Kind == weir.Update && c.Row.Version != last.Version+1 {
		return operator.Fatal(fmt.Errorf("out of sequence: %v of key %v with the row %v and the old row %v follows the row %v (%t)",
			c.Kind, c.Key, c.Row, c.Old, last, had))
	}
	if p.last.Set(c.Row); c.Kind == weir.Delete {
		p.last.Clear()
	}
	return nil
}
