// Package dialect declares what package sqltable needs to know about PostgreSQL and MySQL beyond
// the public interface sqltable.Database. Packages postgres and mysql implement it.
//
// The package has no state and no goroutines.
package dialect

import (
	"context"
	"database/sql"
	"reflect"
	"time"
)

// Dialect is implemented by a sqltable.Database. Names of tables and columns are not quoted.
type Dialect interface {
	// Server describes the server for messages, without the login.
	Server() string
	// Cause returns the cause of an error of the server or the driver.
	Cause(err error) Cause
	// Blame returns those of columns for which the server has refused a statement with one row, as
	// far as it can tell. tx is usable again.
	Blame(ctx context.Context, tx *sql.Tx, table string, columns []string, err error) []string
	// Catalog describes a table, as far as the user may see it.
	Catalog(ctx context.Context, q Querier, table string) (Catalog, error)
	// Columns describes the named columns. It needs no permission to read the table. A column that
	// does not exist has the zero value.
	Columns(ctx context.Context, db *sql.DB, table string, names []string) ([]Column, error)
	// CompositeKeys is like sqltable.Database.Keys for keys of several columns. The query returns the
	// name of the key and a column, in the order of the key's columns.
	CompositeKeys(table string) (query string, args []any)
	// ComparesRows reports whether the server uses an index for (a, b) > (?, ?).
	ComparesRows() bool
	// Composites reports whether the driver converts slices, maps and structs.
	Composites() bool
	// Counting calls count, which reads Layouts and counts their first rows in tx. Unless patient is set, it
	// may give up waiting for a lock of another session. It then reports that, and tx remains usable.
	Counting(ctx context.Context, tx *sql.Tx, patient bool, count func() error) (blocked bool, _ error)
	// DefaultSchema returns a query for the schema in which the server finds a table that is named
	// without one, or "".
	DefaultSchema(table string) (query string, args []any)
	// Hazards finds what may change the rows of a table without an error.
	Hazards(ctx context.Context, q Querier, table string) (Hazards, error)
	// Immediate returns a statement after which a transaction defers no constraint, or "".
	Immediate() string
	// Interval converts the text of an interval.
	Interval(text string) (time.Duration, error)
	// Layout returns the parts of a table that the user can count cheaply.
	Layout(ctx context.Context, q Querier, table string) (Layout, error)
	// DisableTimeouts returns a statement that lifts the server's time limits for a transaction, or
	// "".
	DisableTimeouts() string
}

// Cause is what an error is about.
type Cause uint8

// Values of Cause.
const (
	Other     Cause = iota
	Denied          // the login is refused, or a permission is missing
	Deadlock        // the server has aborted the transaction to end a deadlock
	Value           // a column can't hold a value
	Row             // a constraint or a trigger refuses a row, or a value has the wrong Go type
	Duplicate       // the table has another row with the same value of a unique key
)

// CauseOfState returns the cause for a SQLSTATE.
func CauseOfState(state string) Cause {
	switch state[:min(2, len(state))] {
	case "28":
		return Denied
	case "22":
		return Value
	case "21", "23", "27", "44", "54": // cardinality, constraints, views with CHECK OPTION, limits
		return Row
	case "02", "09", "20", "2F", "38", "39", "45", "P0": // raised by a trigger or function
		return Row
	}
	return Other
}

// Kind is a group of column types.
type Kind uint8

// Values of Kind.
const (
	Unknown Kind = iota
	Bytes
	Text
	Integer
	Number // with fractions
	Date
	JSON
	UUID
)

// Column describes what a column is certain to refuse. Zero values mean that nothing is known.
type Column struct {
	Kind    Kind // of the elements, for an array or a range of dates
	Array   bool
	NotNull bool // NULL is refused, and no trigger can replace it

	UTF8  bool // texts must be valid UTF-8
	NoNUL bool // texts can't contain U+0000
	// JSONB is set if the server decodes the escapes of JSON, and so refuses \u0000 and lone surrogates.
	JSONB      bool
	BMP        bool  // texts can't contain characters above U+FFFF
	Characters int64 // maximum length of a text, without trailing spaces
	Bytes      int64 // maximum length in bytes
	Blanks     bool  // shorter texts are stored with spaces up to Characters
	Padded     int   // shorter values are stored with zero bytes up to this length

	Bits     int // of an Integer
	Unsigned bool
	Limit    float64 // the magnitude of a Number is at most this
	Finite   bool    // NaN and infinities are refused

	// Rounds is set if numbers, or the seconds of times, are rounded to Digits after the point.
	Rounds bool
	Digits int

	// FirstYear and LastYear bound the times that the driver writes exactly, or that the column holds.
	FirstYear, LastYear int
	// Time replaces a time in UTC, or a text, that the driver or the server would misread. It returns
	// other values as they are.
	Time func(v any) any

	// Escapes is set if the server takes a string for the text form of bytes.
	Escapes bool

	// NoTimes is set if the server refuses the text that the driver sends for a time.Time.
	NoTimes bool

	// Takes reports whether the driver converts values of the type of v for this column.
	Takes func(v reflect.Value) bool
}
