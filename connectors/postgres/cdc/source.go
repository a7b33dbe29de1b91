package cdc

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weirstream/weir/connectors/internal/dialect"
	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Table returns a source that emits each row of a table as an Insert, and then each later change.
// db comes from postgres.Database. V is a struct whose fields name columns, as for sqltable.Scan. K is
// the type of the primary key: a struct like V if that has several columns. Changes have their old
// rows if the table has REPLICA IDENTITY FULL.
//
// slot is the name of the replication slot and of the publication that the source creates. No other
// source may use it. Weir never drops them, and the slot retains the server's log until somebody does.
func Table[K comparable, V any](db sqltable.Database, table, slot string, opts ...Option) operator.Source[stream.Change[K, V]] {
	s := &source[K, V]{config: config{table: table, slot: slot, chunkRows: defaultChunkRows}}
	for _, o := range opts {
		o(&s.config)
	}
	var ok bool
	switch s.db, ok = db.(database); {
	case !ok:
		s.err = errors.New("the database must come from postgres.Database")
	case table == "":
		s.err = errors.New("the name of the table is empty")
	case !slotName.MatchString(slot):
		s.err = fmt.Errorf("the name of the slot is %q, but it must have 1 to 63 lower-case letters, digits and underscores", slot)
	default:
		s.mapping, s.err = mappingOf(reflect.TypeFor[K](), reflect.TypeFor[V]())
	}
	return s
}

// Option configures a source.
type Option func(*config)

// ChunkRows sets how many rows of the load are assigned to a reader at a time. The default is 65536.
func ChunkRows(n int) Option { return func(c *config) { c.chunkRows = max(1, n) } }

// defaultChunkRows keeps the snapshots of a billion rows, which are state during the load, near 1 MiB.
const defaultChunkRows = 1 << 16

// slotName matches the names that the server accepts. They need no escapes in SQL.
var slotName = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)

// database is what postgres.Database returns.
type database interface {
	sqltable.Database
	dialect.Dialect
	Config() (*pgconn.Config, error)
}

// config has the arguments of Table.
type config struct {
	db          database
	table, slot string
	chunkRows   int
	mapping     mapping
	drill       bool // set by newEnv
}

type source[K comparable, V any] struct {
	config
	err error // in the arguments
}

// Loads reports that the source can be the table of a join; see operator.Source.
func (*source[K, V]) Loads() bool { return true }

// Reloads reports that a start without state loads the whole table; see operator.Source.
func (*source[K, V]) Reloads() bool { return true }

// Connector names the format of the splits; see operator.Source.
func (*source[K, V]) Connector() string { return connectorName }

// NewReader implements operator.Source.
func (s *source[K, V]) NewReader(c *operator.SourceContext) (operator.Reader[stream.Change[K, V]], error) {
	return connector.Note(c, s, &reader[K, V]{env: newEnv(s.config, c), pages: make(chan *page[K, V], 1)}), nil
}

// NewEnumerator implements operator.Source.
func (s *source[K, V]) NewEnumerator(c *operator.SourceContext) (operator.Enumerator, error) {
	if s.err != nil {
		return nil, s.failure(s.err)
	}
	return connector.Note(c, s, &enumerator{env: newEnv(s.config, c), found: make(chan finding, chunksAhead)}), nil
}

// failure names the table in an error that leaves the source.
func (c *config) failure(err error) error {
	return fmt.Errorf("read the changes of table %s: %w", c.table, err)
}

// refuse returns an error that a restart can't mend.
func refuse(format string, args ...any) error { return operator.Fatal(fmt.Errorf(format, args...)) }

// reload is refuse for a state that the job can't continue from.
func (c *config) reload(format string, args ...any) error {
	if c.drill {
		return c.refuseDrill(fmt.Errorf(format, args...))
	}
	return refuse("%w; %w, and before that the slot dropped, unless another job uses it: %s",
		fmt.Errorf(format, args...), advice.ErrReload, c.dropStatement())
}

// dropStatement drops the slot. The publication stays, because copies of the slot share it, and a new load can use it.
func (c *config) dropStatement() string {
	return fmt.Sprintf("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '%s';", c.slot)
}

// restore decodes a split, and refuses it if the program now reads other columns.
func (e env) restore(b []byte) (split, error) {
	s, err := decodeSplit(b)
	if err == nil && s.origin.facts != nil {
		if err = s.origin.narrow(e.mapping.row.names); err != nil {
			// An upgrade is now rolled back, and the old program needs its slot.
			err = refuse("%w; to load the table again, give the source a new name for its slot, start or upgrade the job with the setting "+
				"execution.state-recovery.reload=%s, and drop the old slot when the table is loaded", err, e.c.UID)
		}
	}
	if err != nil {
		return s, e.failure(err)
	}
	return s, nil
}
