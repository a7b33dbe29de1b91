package cdc

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weirstream/weir/connectors/internal/dialect"
	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Tables returns a source that emits each row of some tables as an Insert, and then each later change,
// in the order of the commits. db comes from postgres.Database, and the tables from Of. Stream.Pick
// returns the changes of one of them.
//
// slot is the name of the replication slot and of the publication that the source creates. No other
// source may use it. Weir never drops them, and the slot retains the server's log until somebody does.
func Tables(db sqltable.Database, slot string, tables ...AnyTable) operator.Source[Record] {
	return newSource(db, slot, tables, func(r Record) Record { return r })
}

// Table is Tables for a single table, whose changes it emits directly. K, V and opts are as for Of.
// Each source takes a slot and a WAL sender of the server, so read several tables with Tables.
func Table[K comparable, V any](db sqltable.Database, table, slot string, opts ...Option) operator.Source[stream.Change[K, V]] {
	s := newSource(db, slot, []AnyTable{Of[K, V](table, opts...)}, func(r Record) stream.Change[K, V] {
		return *r.Change.(*stream.Change[K, V])
	})
	s.single = true
	return s
}

// slotName matches the names that the server accepts. They need no escapes in SQL.
var slotName = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)

// database is what postgres.Database returns.
type database interface {
	sqltable.Database
	dialect.Dialect
	Config() (*pgconn.Config, error)
}

// arguments are those of Tables or Table.
type arguments struct {
	db     database
	slot   string
	tables []*config
	single bool // they are those of Table
}

// anySource is a source of this package.
type anySource interface{ given() *arguments }

func (a *arguments) given() *arguments { return a }

// named returns the table with this name, or nil.
func (a *arguments) named(name string) *config {
	return find(a.tables, func(c *config) bool { return c.name == name })
}

// find returns the first element that matches, or nil.
func find[T any](all []*T, match func(*T) bool) *T {
	if i := slices.IndexFunc(all, match); i >= 0 {
		return all[i]
	}
	return nil
}

func (a *arguments) validate() error {
	switch {
	case a.db == nil:
		return errors.New("the database must come from postgres.Database")
	case !slotName.MatchString(a.slot):
		return fmt.Errorf("the name of the slot is %q, but it must have 1 to 63 lower-case letters, digits and underscores", a.slot)
	case len(a.tables) == 0:
		return errors.New("the source has no table; give it results of cdc.Of")
	}
	for _, c := range a.tables {
		switch {
		case c.name == "":
			return errors.New("the name of the table is empty")
		case c.err != nil:
			return a.about(c.name, c.err)
		case a.named(c.name) != c:
			return fmt.Errorf("table %s is given twice", c.name)
		}
	}
	return nil
}

type source[T any] struct {
	arguments
	convert func(Record) T
}

func newSource[T any](db sqltable.Database, slot string, tables []AnyTable, convert func(Record) T) *source[T] {
	s := &source[T]{arguments{slot: slot}, convert}
	s.db, _ = db.(database) // validate reports it
	for _, t := range tables {
		s.tables = append(s.tables, new(t.configured()))
	}
	return s
}

// Loads reports that the source can be the table of a join; see operator.TableSource.
func (*source[T]) Loads() bool { return true }

// Reloads reports that a start without state loads the whole table; see operator.TableSource.
func (*source[T]) Reloads() bool { return true }

// ReportsCommits lets the source feed a sink of whole transactions; see operator.ChangeSource.
func (*source[T]) ReportsCommits() bool { return true }

// ReplicationSlot implements connector.SlotReader.
func (s *source[T]) ReplicationSlot() string { return s.slot }

// Connector names the format of the splits; see operator.SourceInfo.
func (s *source[T]) Connector() string {
	if s.single {
		return tableConnector
	}
	return tablesConnector
}

// NewReader implements operator.Source.
func (s *source[T]) NewReader(c *operator.SourceContext) (operator.Reader[T], error) {
	r := &reader{env: newEnv(&s.arguments, c), pages: make(chan *page, 1)}
	return connector.Note(c, s, &typedReader[T]{readerMethods: r, reader: r, convert: s.convert}), nil
}

// NewEnumerator implements operator.Source.
func (s *source[T]) NewEnumerator(c *operator.SourceContext) (operator.Enumerator, error) {
	if err := s.validate(); err != nil {
		return nil, s.failure(err)
	}
	return connector.Note(c, s, &enumerator{env: newEnv(&s.arguments, c), found: make(chan finding, chunksAhead)}), nil
}
