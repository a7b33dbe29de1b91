package sqltable

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/connectors/internal/dialect"
	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/operator"
)

// Database describes a database on a server and the SQL that the server understands. mysql.Database
// and postgres.Database return one. It is only configuration and holds no connection.
type Database interface {
	// Connector returns a factory for connections. It returns an error if the address is invalid.
	Connector() (driver.Connector, error)
	// Quote quotes the name of a table or column.
	Quote(name string) string
	// Parameter returns the placeholder for the n-th value of a statement, beginning with 1.
	Parameter(n int) string
	// OnConflict returns the end of an INSERT for the case that a row with the same keys exists: it
	// sets the columns rest in that row, or leaves the row unchanged if rest is empty. All names
	// are quoted. A conflict with a row that has other keys is an error.
	OnConflict(keys, rest []string) string
	// Text returns the type of a column for up to n characters with case-sensitive comparison.
	Text(n int) string
	// Keys returns a query for the columns of a table that each identify a row, are never NULL, and
	// are compared in the order in which they are sorted. The primary key comes first. The name of
	// the table is not quoted.
	Keys(table string) (query string, args []any)
	// Check returns an error if a table does not support transactions, or if keys are not a unique
	// key and the server would accept the INSERT nevertheless. The name of the table is not quoted.
	Check(ctx context.Context, db *sql.DB, table string, keys []string) error
	// Value converts v so that the driver writes exactly this value, or the server refuses it.
	Value(v any) any
	// Fault classifies an error of the server or the driver.
	Fault(err error) Fault
}

// rowApplier is implemented by a Database whose server may apply the rows of an INSERT one by one.
type rowApplier interface {
	// RowByRow reports whether a statement may have several rows with one key, and foreign keys are
	// checked after each row instead of at the end of the statement.
	RowByRow() bool
}

// keyKeeper is implemented by a Database whose server may replace the keys of inserted rows.
type keyKeeper interface {
	// KeepKeys returns a statement after which a session stores the values of the columns keys as
	// they are given, or "" if none is needed.
	KeepKeys(ctx context.Context, db *sql.DB, table string, keys []string) (string, error)
}

// keyMatcher is implemented by a Database whose server compares values of different types by
// lossy conversions.
type keyMatcher interface {
	// Matches reports whether stored, which the server has found for key in a column of the type
	// that the driver calls columnType, really is that key.
	Matches(columnType string, stored, key any) bool
}

// Fault classifies an error by what can be done about it.
type Fault uint8

const (
	// Unclear means that the attempt fails, and the job's restart strategy decides.
	Unclear Fault = iota
	// Passing means that a retry may succeed soon, such as after a deadlock or the restart of a
	// server.
	Passing
	// Lasting means that somebody has to change something, such as a missing column or a refused
	// login. A job that has worked restarts after the latter, and reads its secrets again.
	Lasting
	// NoTable is a lasting fault: a table does not exist.
	NoTable
	// Taken is a lasting fault: an upserted row has the same value as a row with other keys in
	// another unique key.
	Taken
	// Twice means that the server considers the keys of two rows in one statement equal. An upsert
	// then stages its rows (see stage); otherwise the fault is lasting. Only PostgreSQL returns
	// this error.
	Twice
)

func (f Fault) lasts() bool { return f == Lasting || f == NoTable || f == Taken || f == Twice }

// FaultOfState returns the fault for a SQLSTATE.
func FaultOfState(state string) Fault {
	switch state {
	case "42S02", "42P01":
		return NoTable
	case "23503", // a foreign key: another sink may be about to write the referenced row
		"25006", // read-only: a server that has become a replica, or will become the primary
		"25P03", // a transaction that was idle for too long, because reading the results was slow
		"25P04", // a transaction that took too long
		"55006", // an object that is in use
		"55P03": // a lock that is not available
		return Passing
	}
	switch state[:min(2, len(state))] {
	case "08", "40", "53", "57", "72": // connection, rollback, resources, operator intervention, snapshot too old
		return Passing
	case "0A", "0L", "0P", "21", "22", "23", "28", "3D", "3F", "42", "44", "54", "55": // data, constraints, login, names, permission, limits
		return Lasting
	case "02", "09", "20", "27", "2F", "38", "39", "45", "P0": // raised by a trigger or function
		return Lasting
	}
	return Unclear
}

// Option configures a sink, a source or a lookup.
type Option interface {
	SinkOption
	ScanOption
	LookupOption
}

type patience time.Duration

func (p patience) applySink(c *sinkConfig)     { c.patience = time.Duration(p) }
func (p patience) applyScan(c *scanConfig)     { c.patience = time.Duration(p) }
func (p patience) applyLookup(c *lookupConfig) { c.patience = time.Duration(p) }

// Patience sets how long a transaction or query is retried after a deadlock, a lock that is not
// available, or a lost server. The default is 30 s. After that the attempt of the job fails, and
// the next one continues.
func Patience(d time.Duration) Option { return patience(max(0, d)) }

const (
	// defaultPatience is long enough for a server to restart, and shorter than the timeout of a
	// checkpoint.
	defaultPatience = 30 * time.Second
	// Pauses between retries. Each is up to twice as long as the previous one.
	firstPause = 10 * time.Millisecond
	lastPause  = time.Second
	// connectWithin is the timeout for connecting and logging in.
	connectWithin = 10 * time.Second
	// idleTime is how long a connection stays open without work. The servers close idle ones after
	// a minute (see mysql and postgres).
	idleTime = 30 * time.Second
)

// pool has the connections of one subtask.
type pool struct {
	*sql.DB
	database Database
	dialect  dialect.Dialect
	patience time.Duration
	// worked is set when the server has let this attempt use the table; see operator.Runtime.Refused.
	worked atomic.Bool

	// rt is nil for a lookup, whose requests are concurrent. It could log a line for each of them.
	rt          *operator.Runtime
	uid, server string
	failing     bool // the last error that rt knows is not nil
}

// open returns a pool with a maximum number of connections. It does not connect yet.
func open(d Database, connections int, patience time.Duration, rt *operator.Runtime, uid string) (*pool, error) {
	c, err := d.Connector()
	if err != nil {
		return nil, operator.Fatal(fmt.Errorf("address of the database: %w", err))
	}
	p := &pool{DB: sql.OpenDB(timeoutConnector{c}), database: d, dialect: dialectOf(d), patience: patience, rt: rt, uid: uid}
	if p.server = p.dialect.Server(); rt != nil {
		rt.Waiting(uid, p.server, nil)
	}
	p.SetMaxOpenConns(connections)
	p.SetMaxIdleConns(connections)
	p.SetConnMaxIdleTime(idleTime)
	return p, nil
}

// Close implements io.Closer. It ignores errors: the driver returns one for connections that the
// server has already closed.
func (p *pool) Close() error {
	_ = p.DB.Close()
	return nil
}

// timeoutConnector limits the time for connecting to a server that accepts connections but does not
// response.
type timeoutConnector struct{ driver.Connector }

// Connect implements driver.Connector.
func (p timeoutConnector) Connect(ctx context.Context) (driver.Conn, error) {
	within, cancel := context.WithTimeout(ctx, connectWithin)
	defer cancel()
	c, err := p.Connector.Connect(within)
	if err != nil && ctx.Err() == nil && within.Err() != nil {
		return nil, fmt.Errorf("the server has not completed the login within %v: %w", connectWithin, context.DeadlineExceeded)
	}
	return c, err
}

// fault classifies an error of the database or of the network. It returns Unclear for nil.
func (p *pool) fault(err error) Fault {
	if err == nil {
		return Unclear
	}
	if f := p.database.Fault(err); f != Unclear {
		return f
	}
	if network.TLSRefused(err) || strings.Contains(err.Error(), "sql: converting argument") { // a value that has no SQL type
		return Lasting
	}
	var lost net.Error
	if errors.Is(err, driver.ErrBadConn) || errors.Is(err, sql.ErrConnDone) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, &lost) {
		return Passing
	}
	return Unclear
}

// cause returns the cause of an error, or dialect.Other for nil.
func (p *pool) cause(err error) dialect.Cause {
	if err == nil {
		return dialect.Other
	}
	if _, ok := errors.AsType[*valueError](err); ok {
		return dialect.Value
	}
	return p.dialect.Cause(err)
}

// classified returns err, made fatal if a restart can't help.
func (p *pool) classified(ctx context.Context, err error) error {
	if _, named := errors.AsType[*rowError](err); !named && p.refusesRow(err) {
		err = userdata.Of(err) // servers quote the values that they refuse
	}
	switch {
	case err == nil:
		return nil
	case !p.fault(err).lasts():
		return singleLine{err}
	case p.cause(err) != dialect.Denied:
		return operator.Fatal(singleLine{err})
	}
	rt := p.rt
	if rt == nil {
		rt = runtimeOf(ctx)
	}
	if rt == nil { // the job may have run before
		return denial{singleLine{err}}
	}
	return rt.Refused(denial{singleLine{err}}, p.worked.Load())
}

// runtimeOf returns the runtime in the context of a function of Stream.AsyncMap, and otherwise nil.
func runtimeOf(ctx context.Context) *operator.Runtime {
	rt, _ := ctx.Value((*operator.Runtime)(nil)).(*operator.Runtime)
	return rt
}

// denial is a refused login or a missing permission. It counts as operator.ErrAway, so that the
// record of a lookup does not become a dead letter.
type denial struct{ error }

func (e denial) Unwrap() []error { return []error{e.error, operator.ErrAway} }

// singleLine is an error whose text is put on one line, because drivers return several.
type singleLine struct{ error }

func (e singleLine) Unwrap() error { return e.error }

func (e singleLine) Error() string {
	lines := strings.FieldsFunc(e.error.Error(), func(r rune) bool { return r == '\n' || r == '\r' })
	for i, l := range lines {
		lines[i] = strings.TrimSpace(l)
	}
	return strings.Join(lines, " ")
}

// retry calls f until it succeeds or returns an error that is not passing, but at most for the time
// set with Patience.
func (p *pool) retry(ctx context.Context, f func() error) error {
	begun := time.Now()
	retry := backoff.Backoff{Initial: firstPause, Max: lastPause}
	for {
		err := f()
		p.report(err)
		if _, final := errors.AsType[finalError](err); final || err == nil || ctx.Err() != nil || p.fault(err) != Passing {
			return p.classified(ctx, err)
		}
		if waited := time.Since(begun); waited >= p.patience {
			return p.classified(ctx, fmt.Errorf("after %v of trying: %w", waited.Round(time.Millisecond), err))
		}
		if p.rt != nil {
			p.rt.Log.Info("a query or transaction has failed; it is tried again", "error", singleLine{err}, "for", p.patience)
		}
		// The jitter keeps two conflicting transactions from meeting again.
		if err := backoff.Sleep(ctx, backoff.Jitter(retry.Next())); err != nil {
			return err
		}
	}
}

// finalError is an error after which retry returns, whatever its fault is.
type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// report tells the runtime the outcome of the last query or transaction.
func (p *pool) report(err error) {
	switch {
	case p.rt == nil:
	case p.fault(err) == Passing:
		p.failing = true
		p.rt.Waiting(p.uid, p.server, singleLine{err})
	case p.failing:
		p.failing = false
		p.rt.Waiting(p.uid, p.server, nil)
	}
}

// texts returns the rows of a query with n columns, with retries.
func (p *pool) texts(ctx context.Context, n int, query string, args []any) (all [][]string, err error) {
	err = p.retry(ctx, func() error {
		rows, err := p.QueryContext(ctx, query, args...)
		if err != nil {
			return err
		}
		defer rows.Close()
		for all = nil; rows.Next(); {
			row, to := make([]string, n), make([]any, n)
			for i := range row {
				to[i] = &row[i]
			}
			if err := rows.Scan(to...); err != nil {
				return err
			}
			all = append(all, row)
		}
		return rows.Err()
	})
	return all, err
}

// describe returns what is known about columns of a table, with retries.
func (p *pool) describe(ctx context.Context, table string, columns []string) (all []dialect.Column, err error) {
	err = p.retry(ctx, func() (err error) {
		all, err = p.dialect.Columns(ctx, p.DB, table, columns)
		return err
	})
	return all, err
}

// transaction runs f in a transaction, with retries.
func (p *pool) transaction(ctx context.Context, f func(tx *sql.Tx) error) error {
	return p.retry(ctx, func() error { return p.transactionOnce(ctx, f) })
}

// transactionOnce runs f in a transaction. That has no time limit, because a batch can't be divided, and
// would exceed the limit again in each retry.
func (p *pool) transactionOnce(ctx context.Context, f func(tx *sql.Tx) error) error {
	// With a stricter isolation level MySQL locks the gaps between rows, and subtasks that
	// write different rows cause deadlocks.
	tx, err := p.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return err
	}
	if statement := p.dialect.DisableTimeouts(); statement != "" {
		_, err = tx.ExecContext(ctx, statement)
	}
	if err == nil {
		err = f(tx)
	}
	if err != nil {
		_ = tx.Rollback() // an error does not matter: the server rolls back when the connection ends
		return err
	}
	return tx.Commit()
}

// name quotes the name of a table, which may begin with a schema and a dot.
func name(d Database, table string) string {
	parts := strings.Split(table, ".")
	return strings.Join(names(d, parts), ".")
}

func names(d Database, all []string) []string {
	quoted := make([]string, len(all))
	for i, s := range all {
		quoted[i] = d.Quote(s)
	}
	return quoted
}
