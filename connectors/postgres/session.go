package postgres

import (
	"context"
	"database/sql/driver"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/weirstream/weir/connectors/internal/pgtypes"
)

// settings are the defaults for session settings that the address does not contain.
var settings = map[string]string{
	// If a host is lost within a transaction, its locks are held for this time.
	"idle_in_transaction_session_timeout": "60s",
	// Timeout for locks; without it a statement waits forever.
	"lock_timeout": "30s",
}

// connector makes connections that also work through a pooler such as PgBouncer. In its transaction
// mode, a pooler runs each transaction, and each statement outside of one, in any of its server
// sessions. So a statement must not depend on the session of the previous one: see session.
type connector struct {
	driver.Connector
	bare driver.Connector // without session settings, for a pooler that refuses them
	with session          // template for each connection
}

func newConnector(c *pgx.ConnConfig) connector {
	describe := c.DefaultQueryExecMode == pgx.QueryExecModeDescribeExec
	if describe {
		c.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe
		c.DescriptionCacheCapacity = max(c.DescriptionCacheCapacity, 16) // lookups and scans use a few statements
	}
	connect := func(c pgx.ConnConfig) driver.Connector {
		return stdlib.GetConnector(c, stdlib.OptionAfterConnect(func(_ context.Context, c *pgx.Conn) error {
			refuseInexact(c.TypeMap())
			pgtypes.Register(c.TypeMap())
			return nil
		}))
	}
	with, bare, local := *c, *c, ""
	with.RuntimeParams, bare.RuntimeParams = maps.Clone(c.RuntimeParams), maps.Clone(c.RuntimeParams)
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		value := c.RuntimeParams[name]
		if value == "" {
			value = settings[name]
		}
		with.RuntimeParams[name] = value
		delete(bare.RuntimeParams, name)
		local += "SET LOCAL " + name + " = '" + strings.ReplaceAll(value, "'", "''") + "';"
	}
	return connector{connect(with), connect(bare), session{local: local, describe: describe}}
}

// Connect implements driver.Connector.
func (c connector) Connect(ctx context.Context) (driver.Conn, error) {
	made, err := c.Connector.Connect(ctx)
	if unsupported(err) {
		made, err = c.bare.Connect(ctx)
	}
	if err != nil {
		return nil, err
	}
	s := c.with
	s.Conn = made.(*stdlib.Conn)
	return s, nil
}

// unsupported reports whether a pooler has refused a session setting.
func unsupported(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && strings.Contains(e.Message, "unsupported startup parameter")
}

// session is a connection. Before the driver sends the values of a statement, it asks the server
// for their types, which makes the statement the session's unnamed statement. Within a transaction
// the next message can run that one. Outside of a transaction, a pooler may meanwhile have run
// another client's statement in the same session, and its rows would be returned. So there the
// message that runs the statement also contains its text (QueryExecModeCacheDescribe).
type session struct {
	*stdlib.Conn
	local    string // settings for one transaction, as SQL
	describe bool   // within transactions, ask for the types each time: the texts of INSERTs differ too much for a cache
}

// BeginTx implements driver.ConnBeginTx.
func (s session) BeginTx(ctx context.Context, o driver.TxOptions) (driver.Tx, error) {
	tx, err := s.Conn.BeginTx(ctx, o)
	if err != nil {
		return nil, err
	}
	if _, err := s.Conn.ExecContext(ctx, s.local, nil); err != nil {
		return nil, errors.Join(err, tx.Rollback())
	}
	return tx, nil
}

// ExecContext implements driver.ExecerContext. Statements that change rows run in a transaction.
func (s session) ExecContext(ctx context.Context, text string, args []driver.NamedValue) (driver.Result, error) {
	if len(args) == 0 || !s.describe {
		return s.Conn.ExecContext(ctx, text, args)
	}
	args = append([]driver.NamedValue{{Value: pgx.QueryExecModeDescribeExec}}, args...)
	if !s.idle() {
		return s.Conn.ExecContext(ctx, text, args)
	}
	tx, err := s.BeginTx(ctx, driver.TxOptions{})
	if err != nil {
		return nil, err
	}
	r, err := s.Conn.ExecContext(ctx, text, args)
	if err != nil {
		return nil, errors.Join(err, tx.Rollback())
	}
	return r, tx.Commit()
}

// QueryContext implements driver.QueryerContext. It repeats a refused query once: the table may
// have been altered after the driver had asked for the types, and the error has cleared them from
// its cache.
func (s session) QueryContext(ctx context.Context, text string, args []driver.NamedValue) (driver.Rows, error) {
	if len(args) > 0 && s.describe && !s.idle() {
		args = append([]driver.NamedValue{{Value: pgx.QueryExecModeDescribeExec}}, args...)
	}
	rows, err := s.Conn.QueryContext(ctx, text, args)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && s.idle() && slices.Contains([]string{"0A", "22", "42"}, e.Code[:min(2, len(e.Code))]) {
		rows, err = s.Conn.QueryContext(ctx, text, args)
	}
	if err != nil {
		return nil, err
	}
	return &watchedRows{Rows: rows.(*stdlib.Rows)}, nil
}

func (s session) idle() bool { return s.Conn.Conn().PgConn().TxStatus() == 'I' }
