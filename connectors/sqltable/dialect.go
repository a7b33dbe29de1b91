package sqltable

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/weirstream/weir/connectors/internal/dialect"
)

// dialectOf returns the dialect of a database.
func dialectOf(d Database) dialect.Dialect {
	if known, ok := d.(dialect.Dialect); ok {
		return known
	}
	return unknownDialect{}
}

// unknownDialect is the dialect of a Database that a program has implemented itself. Its values
// are only checked by the server.
type unknownDialect struct{}

func (unknownDialect) Server() string                       { return "the database" }
func (unknownDialect) Cause(error) dialect.Cause            { return dialect.Other }
func (unknownDialect) CompositeKeys(string) (string, []any) { return "", nil }
func (unknownDialect) ComparesRows() bool                   { return false }
func (unknownDialect) Composites() bool                     { return true }
func (unknownDialect) DefaultSchema(string) (string, []any) { return "", nil }
func (unknownDialect) Immediate() string                    { return "" }
func (unknownDialect) DisableTimeouts() string              { return "" }

func (unknownDialect) Blame(context.Context, *sql.Tx, string, []string, error) []string { return nil }

func (unknownDialect) Catalog(context.Context, dialect.Querier, string) (dialect.Catalog, error) {
	return dialect.Catalog{}, nil
}

func (unknownDialect) Columns(_ context.Context, _ *sql.DB, _ string, names []string) ([]dialect.Column, error) {
	return make([]dialect.Column, len(names)), nil
}

func (unknownDialect) Counting(_ context.Context, _ *sql.Tx, _ bool, count func() error) (bool, error) {
	return false, count()
}

func (unknownDialect) Hazards(context.Context, dialect.Querier, string) (dialect.Hazards, error) {
	return dialect.Hazards{}, nil
}

func (unknownDialect) Layout(context.Context, dialect.Querier, string) (dialect.Layout, error) {
	return dialect.Layout{}, nil
}

func (unknownDialect) Interval(text string) (time.Duration, error) {
	return 0, fmt.Errorf("%q is not a number of nanoseconds", text)
}
