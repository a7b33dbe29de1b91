package weir

import (
	"errors"
	"fmt"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// Picker takes one table from the records of a source of several tables. cdc.Of returns one. If the
// source can reload, it must load the AddedTables and ReloadedTables of its [operator.Runtime] after a
// restore, because a reload deletes each row that the source does not emit again.
type Picker[T, U any] interface {
	// TableIn returns the name of the table, or an error if source does not read it.
	TableIn(source Source[T]) (string, error)
	// Pick emits the change in a record, if it belongs to the table.
	Pick(record T, out *Collector[U]) error
}

// Pick returns the changes of one table of a source of several, such as cdc.Tables. s must be the
// result of Env.From, and Pick runs in the subtasks of that source. An upgrade that adds a Pick loads
// its table, and uid in the setting execution.state-recovery.reload loads that table again.
func (s *Stream[T]) Pick[U any](uid string, table Picker[T, U]) *Stream[U] {
	e := s.env
	name, err := pickedTable(s, uid, table)
	if err != nil {
		id := e.identify(uid, "pick", s.from)
		e.fail(wrapMistake(id, err))
		return e.streamOf[U](e.declare(declaration{identity: id}))
	}
	var opts []Option
	if n := e.declared[s.from[0].from].opts.parallelism; n > 0 {
		opts = append(opts, Parallelism(n))
	}
	picked := s.FlatMap(uid, table.Pick, opts...)
	e.plan.Operators[picked.from[0].from].PickedTable = name
	return picked
}

// pickedTable checks the arguments of Pick, and returns the name of the table.
func pickedTable[T, U any](s *Stream[T], uid string, table Picker[T, U]) (string, error) {
	if err := notNil(table); err != nil {
		return "", err
	}
	if uid == "" {
		return "", errors.New("it needs a uid, by which upgrades and reloads know its table")
	}
	from := &s.env.declared[s.from[0].from]
	source, ok := from.source.(Source[T])
	if !ok || len(s.from) > 1 || s.from[0].dist != metapb.Distribution_DISTRIBUTION_FORWARD {
		return "", errors.New("it does not follow its source directly; call it on the result of From")
	}
	name, err := table.TableIn(source)
	if err != nil {
		return "", err
	}
	for _, other := range job.Picks(s.env.plan, from.uid) {
		if other.PickedTable == name {
			return "", fmt.Errorf("%q picks table %s already; use its stream twice", other.Uid, name)
		}
	}
	return name, nil
}
