package dialect

import (
	"context"
	"database/sql"
)

// Querier is a transaction or a pool.
type Querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// EachRow runs a query, and calls f each time that it has stored a row in targets.
func EachRow(ctx context.Context, q Querier, query string, args, targets []any, f func()) error {
	rows, err := q.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := rows.Scan(targets...); err != nil {
			return err
		}
		f()
	}
	return rows.Err()
}

// Replacer is a Dialect that understands the statements of sqltable.Transactions.
type Replacer interface{ ReplacesRows() }

// Catalog has the parts of a table's definition that react to inserts and deletes, including those of
// its partitions. Names of columns are not quoted. Other names are as a statement needs them.
type Catalog struct {
	ForeignKeys []ForeignKey
	Indexes     []Index
	Loose       []LooseColumn

	// Only a Replacer sets the following fields.
	Name      string   // with the schema; "" if there is no such table, or it is a view or a foreign table
	Inherited bool     // other tables inherit from it, and are not its partitions
	Stored    []string // the columns that are not generated
	Optional  []string // those of them that are NULL if an INSERT omits them
	Generated []string
	Triggers  []Trigger
}

// ForeignKey is a foreign key from or to a table.
type ForeignKey struct {
	Name     string
	Table    string // the table that has the constraint
	Parent   string // the table to which it refers
	From, To bool   // the catalog is that of Table, or of Parent
	OnDelete string // such as CASCADE or NO ACTION; "" if the user may not see it

	Deferrable bool
}

// Index is an index of a table.
type Index struct {
	Name      string
	Columns   []string // "" stands for an expression, or for a prefix of a column
	Unique    bool
	Exclusion bool
}

// LooseColumn is a column in which different texts can be equal.
type LooseColumn struct {
	Name   string
	Cause  string // its type or collation, such as "the type citext"
	Remedy string // a type or collation that tells all texts apart
	Number bool   // only the zeros at the end of a fraction are ignored
}

// Trigger is an enabled trigger or rule.
type Trigger struct {
	Kind  string // TRIGGER or RULE
	Name  string
	Table string
}
