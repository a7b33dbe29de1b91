package cdc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weirstream/weir/connectors/internal/dialect"
	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/operator"
)

const (
	// retryTimeout is how long a lost server is retried before the attempt fails, as in package sqltable.
	retryTimeout = 30 * time.Second
	// Pauses between retries. Each is up to twice as long as the previous one.
	firstPause = 10 * time.Millisecond
	lastPause  = time.Second
	// connectWithin is the timeout for connecting and logging in, unless the address has one.
	connectWithin = 10 * time.Second
)

// settings are those of every session, whatever the address, the role and the database say.
var settings = map[string]string{
	// The load and the log both return text. These make it the same, and exact.
	"client_encoding": "UTF8", "datestyle": "ISO", "intervalstyle": "postgres", "timezone": "UTC",
	"extra_float_digits": "3", "bytea_output": "hex",
	// A policy would filter the load but not the log. With this, the load fails instead.
	"row_security": "off",
	// The source's few commits must be flushed, and need no standby.
	"synchronous_commit": "local",
	// The creation of a slot waits for other transactions, however long they take.
	"statement_timeout": "0", "lock_timeout": "0",
	// Under back pressure, a load's connection is idle for any time.
	"idle_session_timeout": "0",
	// The estimates for the queries of the catalogue are far too high.
	"jit": "off",
	// If a host is lost within a transaction, its lock is held for this time.
	"idle_in_transaction_session_timeout": "60s",
}

// env is what the enumerator and a reader work with. Their goroutines use only those parts of c
// that are immutable or allow it.
type env struct {
	*arguments
	c      *operator.SourceContext
	drill  bool
	warned *sync.Map // the texts of the warnings so far
}

func newEnv(a *arguments, c *operator.SourceContext) env {
	return env{a, c, c != nil && c.Runtime != nil && c.Drill, new(sync.Map)}
}

// warn gives the warnings that are new. It is for a condition, which each check finds again.
func (e env) warn(texts ...string) {
	for _, text := range texts {
		if _, known := e.warned.LoadOrStore(text, true); !known {
			e.c.Warn(e.c.UID, text)
		}
	}
}

// warnAgain is warn for an event, which is found once. The same text then means another event.
func (e env) warnAgain(texts ...string) {
	for _, text := range texts {
		e.c.Warn(e.c.UID, text)
	}
}

// errStandby passes when the server is promoted, or its name leads to the new primary.
var errStandby = errors.New("the server is a standby; promote it, or give the address of the primary, or that of all servers")

// requirePrimary makes a connection try the next host of the address if this one is a standby.
func requirePrimary(_ context.Context, conn *pgconn.PgConn) error {
	if conn.ParameterStatus("in_hot_standby") == "on" {
		return errStandby
	}
	return nil
}

// disableTransactionTimeout keeps the server from ending a connection that waits within a transaction,
// as a sender does under back pressure. It is not in settings, because older servers would refuse the login.
func disableTransactionTimeout(ctx context.Context, conn *pgconn.PgConn) error {
	return conn.Exec(ctx, "SELECT set_config(name, '0', false) FROM (VALUES ('transaction_timeout')) s (name) "+
		"WHERE current_setting(name, true) IS NOT NULL").Close()
}

// connect opens a connection, if replication is set for the replication protocol.
func (e env) connect(ctx context.Context, replication bool) (*pgconn.PgConn, error) {
	c, err := e.db.Config()
	if err != nil {
		return nil, refuse("address of the database: %w", err)
	}
	c.DialFunc = sqltable.Dial
	c.ValidateConnect = requirePrimary
	c.AfterConnect = disableTransactionTimeout
	if c.ConnectTimeout == 0 {
		c.ConnectTimeout = connectWithin
	}
	maps.DeleteFunc(c.RuntimeParams, func(name, _ string) bool {
		// The last three are options of pgx, which the address may have for a sink.
		return settings[strings.ToLower(name)] != "" || name == "default_query_exec_mode" ||
			name == "statement_cache_capacity" || name == "description_cache_capacity"
	})
	maps.Copy(c.RuntimeParams, settings)
	if c.RuntimeParams["application_name"] == "" {
		c.RuntimeParams["application_name"] = "weir"
	}
	if replication {
		c.RuntimeParams["replication"] = "database"
	}
	return pgconn.ConnectConfig(ctx, c)
}

// session is a connection that is opened when it is needed. One goroutine at a time uses it.
type session struct {
	env
	conn   *pgconn.PgConn
	worked bool // see operator.Runtime.Refused
}

func (s *session) open(ctx context.Context) (err error) {
	if s.conn == nil {
		s.conn, err = s.connect(ctx, false)
	}
	return err
}

// close ends the connection, and with it an open transaction.
func (s *session) close() {
	if s.conn != nil {
		hangUp(s.conn)
		s.conn = nil
	}
}

func hangUp(conn *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = conn.Close(ctx) // the server may be gone
}

// exec runs statements without results, with a request for each argument.
func (s *session) exec(ctx context.Context, statements ...string) error {
	if err := s.open(ctx); err != nil {
		return err
	}
	for _, text := range statements {
		if err := s.conn.Exec(ctx, text).Close(); err != nil {
			return err
		}
	}
	return nil
}

// each calls f for each row of a query. The texts are valid during the call; NULL is nil.
func (s *session) each(ctx context.Context, query string, args []string, f func(row [][]byte) error) error {
	if err := s.open(ctx); err != nil {
		return err
	}
	values := make([][]byte, len(args))
	for i, a := range args {
		values[i] = append([]byte{}, a...)
	}
	rows := s.conn.ExecParams(ctx, query, values, nil, nil, nil)
	for rows.NextRow() {
		if err := f(rows.Values()); err != nil {
			_, _ = rows.Close() // err is the cause
			return err
		}
	}
	_, err := rows.Close()
	return err
}

// query returns the rows of a query. NULL is "".
func (s *session) query(ctx context.Context, query string, args ...string) (all [][]string, err error) {
	err = s.each(ctx, query, args, func(row [][]byte) error {
		all = append(all, keyOf(row))
		return nil
	})
	return all, err
}

// row returns the first row of a query, or nil if it has none.
func (s *session) row(ctx context.Context, query string, args ...string) ([]string, error) {
	all, err := s.query(ctx, query, args...)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	return all[0], nil
}

// retry calls f until it succeeds or fails lastingly, but for no longer than retryTimeout. Each retry has a new connection.
func (s *session) retry(ctx context.Context, f func() error) error {
	var failing time.Time
	pause := backoff.Backoff{Initial: firstPause, Max: lastPause}
	for {
		err := f()
		if errors.Is(err, errStandby) {
			err = s.c.Refused(err, s.worked)
		}
		if err == nil {
			if s.worked = true; !failing.IsZero() {
				s.waiting(nil)
			}
			return nil
		}
		s.close()
		if failing.IsZero() {
			failing = time.Now()
		}
		if ctx.Err() != nil || !s.passing(err) || time.Since(failing) >= retryTimeout {
			return s.classified(err)
		}
		s.waiting(err)
		if err := pause.Wait(ctx); err != nil {
			return err
		}
	}
}

// waiting shows what the source waits for, or with nil that it no longer does.
func (e env) waiting(err error) { e.c.Waiting(e.c.UID, e.db.Server(), err) }

// errBusy is wrapped by errors that pass when another session of the server has finished.
var errBusy = errors.New("it is in use")

// passing reports whether a retry may succeed soon.
func (e env) passing(err error) bool {
	if operator.IsFatal(err) {
		return false
	}
	if f := e.db.Fault(err); f != sqltable.Unclear {
		return f == sqltable.Passing
	}
	_, lost := errors.AsType[net.Error](err)
	return lost || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, errBusy) || errors.Is(err, errStandby)
}

// classified returns err, made fatal if a restart can't help.
func (s *session) classified(err error) error {
	switch f := s.db.Fault(err); {
	case operator.IsFatal(err), f == sqltable.Unclear, f == sqltable.Passing:
		return err
	case s.db.Cause(err) == dialect.Denied:
		return s.c.Refused(err, s.worked)
	}
	return operator.Fatal(err)
}

// state returns the SQLSTATE of an error of the server, or "".
func state(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// The SQLSTATEs that the source acts on.
const (
	noPrivilege     = "42501"
	undefinedObject = "42704"
	duplicateObject = "42710"
	limitReached    = "53400"
	objectInUse     = "55006"
	lockTimeout     = "55P03"
)

// markPrefix is the prefix of the source's messages in the log.
const markPrefix = "weir"

// flushLog writes a message with a mark to the log and commits it, which flushes all before it. It returns
// the position of the message.
func (s *session) flushLog(ctx context.Context, mark uint64) (lsn, error) {
	row, err := s.row(ctx, "SELECT pg_logical_emit_message(true, $1, int8send($2::bigint))", markPrefix, fmt.Sprint(int64(mark)))
	if err != nil {
		return 0, fmt.Errorf("flush the log: %w", err)
	}
	return parseLSN(row[0])
}
