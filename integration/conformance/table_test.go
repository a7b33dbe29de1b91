package conformance

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weirstream/weir"
)

// This file has the updates and deletes for the connectors of tables. Each record inserts a row of
// its own, which never changes, so a later record can't hide its loss. It also changes one of a few
// shared rows. That change is a record too: its id is the row's key, which is negative, and its
// amount is the row's new value, or deleted.

const (
	// sharedRows is the number of shared rows in a group. A checkpoint has about 20 records, so a row
	// changes both within a checkpoint and in later ones.
	sharedRows = 10 * partitions
	// deleted is the amount of a record that deletes its row.
	deleted = -1
)

func (r record) isShared() bool { return r.ID < 0 }

// sharedChange returns the change that r makes in a group of shared rows. With deletes, a quarter of
// the changes delete their row. The change has the partition of r.
func (r record) sharedChange(group int, deletes bool) record {
	hash := int64(uint64(r.ID*r.ID) * 0x9e3779b97f4a7c15 >> 33)
	row := hash/4%(sharedRows/partitions)*partitions + r.ID%partitions
	change := record{-1 - int64(group)*sharedRows - row, r.Amount}
	if deletes && hash%4 == 0 {
		change.Amount = deleted
	}
	return change
}

// partition returns the partition of r in a topic.
func (r record) partition() int32 { return int32(max(r.ID, -1-r.ID) % partitions) }

// table has amounts by id.
type table map[int64]int64

// tableOf returns the rows that the changes leave.
func tableOf(changes []record) table {
	t := table{}
	for _, r := range changes {
		t.apply(r)
	}
	return t
}

func (t table) apply(r record) {
	if r.Amount == deleted {
		delete(t, r.ID)
	} else {
		t[r.ID] = r.Amount
	}
}

func (t table) records() (all []record) {
	for _, id := range slices.Sorted(maps.Keys(t)) {
		all = append(all, record{id, t[id]})
	}
	return all
}

// difference describes a row that is not as the last change of its key has left it, or returns "".
// last has the amounts of those changes.
func (t table) difference(last table) string {
	for _, want := range last.records() {
		got, exists := t[want.ID]
		switch {
		case want.Amount == deleted && exists:
			return fmt.Sprintf("lacks a delete: row %d has the amount %d", want.ID, got)
		case want.Amount == deleted:
		case !exists:
			return fmt.Sprintf("lacks row %d", want.ID)
		case got != want.Amount:
			return fmt.Sprintf("lacks an update: row %d has the amount %d instead of %d", want.ID, got, want.Amount)
		}
	}
	return ""
}

// withSharedChanges adds the changes of shared rows to the input of a sink. It partitions by key, so
// the ledger and the sink get the changes of a row in the same order. Each type of records has its
// own group of rows, because an upsert does not clear the other type's column.
func withSharedChanges(in *weir.Stream[record], otherType bool, sink adapter) *weir.Stream[record] {
	group := 0
	if otherType {
		group = 1
	}
	both := in.FlatMap("shared", func(r record, out *weir.Collector[record]) error {
		out.Emit(r.sharedChange(group, sink.deletes))
		out.Emit(r)
		return nil
	})
	if sink.transactions {
		return both.Map("in-order", weir.Self, weir.Parallelism(1))
	}
	return both.KeyBy(func(r record) int64 { return r.ID }).Reduce("by-key", func(_, r record) record { return r })
}

// withOldRows keeps the table of a source in state, so that it can be loaded again.
func withOldRows(in *weir.Stream[record]) *weir.Stream[record] {
	return weir.WithOldRows("rows", asChanges(in, record.record)).Map("kept", fromChange[record])
}

// asChanges turns records into changes. A sink must treat Insert and Update alike, so both occur for
// new rows and for existing ones.
func asChanges[V any](in *weir.Stream[record], row func(record) V, opts ...weir.Option) *weir.Stream[weir.Change[int64, V]] {
	return in.Map("changes", func(r record) weir.Change[int64, V] {
		switch {
		case r.Amount == deleted:
			return weir.Change[int64, V]{Kind: weir.Delete, Key: r.ID}
		case r.Amount%2 == 0:
			return weir.Change[int64, V]{Kind: weir.Update, Key: r.ID, Row: row(r)}
		}
		return weir.Change[int64, V]{Kind: weir.Insert, Key: r.ID, Row: row(r)}
	}, opts...)
}

// fromChange is the inverse of asChanges. A row under another key gives a record with a wrong amount.
func fromChange[V interface{ record() record }](c weir.Change[int64, V]) record {
	switch {
	case c.Kind == weir.Delete:
		return record{c.Key, deleted}
	case c.Row.record().ID != c.Key:
		return record{ID: c.Key}
	}
	return c.Row.record()
}
