package conformance

import (
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/operator"
)

// This file has the adapter of the sink of whole transactions. Its source is the generator, and each
// record is a transaction of two changes. Unlike a replication slot, that source can go back, as the
// steps of a recovery need.

func transactionsAdapter(start func(*testing.T) *servers.SQL) adapter {
	return adapter{
		name: "postgres-transactions", covers: []string{"sqltable", "postgres"},
		replaces: true, deletes: true, exclusive: true, transactions: true,
		without: except(
			because("a sink without state refuses a table that has rows", "uid-dropped", "stateless", "uid-from-savepoint", "same-job-id"),
			because("the sink refuses another table in place of its own, which would lack the earlier rows", "target", "fork"),
			because("the sink refuses a snapshot that is older than its table", "older-savepoint")),
		open: func(t *testing.T, id string) *system { return openSQL(t, dialects[0], start(t), id, "transactions") },
	}
}

// transactionsToEither declares the sink with the program's type of rows. Both types have the same
// columns, because the sink refuses a table with a column that it does not write.
func (b build) transactionsToEither(in *weir.Stream[record], db sqltable.Database) {
	if b.otherType {
		b.toTransactions(in, db, func(r record) reordered { return reordered{r.Amount, r.ID} })
	} else {
		b.toTransactions(in, db, record.record)
	}
}

// toTransactions declares the sink with rows of type V, in the subtask of in.
func (b build) toTransactions[V any](in *weir.Stream[record], db sqltable.Database, row func(record) V) {
	target := sqltable.Into[int64, V](b.target, "id")
	changes := asChanges(in, row, weir.Parallelism(1))
	b.to(changes.Map("rows", target.Write, weir.Parallelism(1)), sqltable.Transactions(db, target))
}

// autocommit is a source in which each record is a transaction.
type autocommit[T any] struct{ operator.Source[T] }

func (s autocommit[T]) UnwrapConnector() any { return s.Source }

func (autocommit[T]) ReportsCommits() bool { return true }

func (s autocommit[T]) NewReader(c *operator.SourceContext) (operator.Reader[T], error) {
	r, err := s.Source.NewReader(c)
	return autocommitReader[T]{wrappedReader[T]{r}}, err
}

type autocommitReader[T any] struct{ wrappedReader[T] }

func (autocommitReader[T]) AtSourceCommit() bool { return true }
