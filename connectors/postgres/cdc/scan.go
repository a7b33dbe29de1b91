package cdc

import (
	"context"
	"fmt"
	"strings"

	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/operator"
)

// scan queries one relation after another, on one connection.
type scan struct {
	*session
	needed lsn    // the position from which the job needs the log
	table  *table // as verified on the session's connection

	// Of the present relation.
	relation uint32
	target   *relation // that queries name: the relation, or its table
	from     string    // the clause for that
	where    string
}

// try calls f for the first chunk of a split, as session.retry does.
func (s *scan) try(ctx context.Context, of split, f func() error) error {
	relation := of.chunks[0].relation
	o := of.origin.only(relation)
	s.needed = max(o.start, of.at.end)
	attempt := func() error {
		if err := s.moveTo(ctx, o, relation); err != nil {
			return err
		}
		return f()
	}
	err := s.retry(ctx, attempt)
	if state(err) != "" && operator.IsFatal(err) { // a new connection verifies the table, and may find the cause
		return s.retry(ctx, attempt)
	}
	return err
}

// moveTo makes the only relation of o the present one.
func (s *scan) moveTo(ctx context.Context, o origin, oid uint32) error {
	if s.conn != nil && s.relation == oid {
		return nil
	}
	if s.conn == nil || s.table == nil || s.table.leaf(oid) == nil {
		c, err := s.describe(ctx, o.publication, []*config{s.named(o.tables[0].name)})
		if err != nil {
			return err
		}
		if _, _, err := s.continued(o, c, true); err != nil {
			return err
		}
		if _, err := s.verifySlot(ctx, c, s.needed); err != nil {
			return err
		}
		s.table = c.tables[0]
	}
	s.relation = oid
	if l := s.table.leaf(oid); l.readable || !s.table.partitioned() {
		s.target = &l.relation
		s.from = "ONLY " + l.quoted
		s.where = "true"
		return nil
	}
	// A grant on a table does not hold for its partitions. The constraint lets the server prune the others.
	row, err := s.row(ctx, "SELECT COALESCE(pg_get_partition_constraintdef($1), 'true')", fmt.Sprint(oid))
	if err != nil {
		return err
	}
	s.target = &relation{oid: s.table.oid, quoted: s.table.quoted}
	s.from = s.table.quoted
	s.where = fmt.Sprintf("tableoid = '%d' AND %s", oid, row[0])
	return nil
}

// begin begins a transaction, and locks the relation. The lock precedes the snapshot, to which a table that
// was truncated or rewritten later would look empty. It does not wait long for one partition while it has
// others, because the server could then abort a migration as a deadlock.
func (s *scan) begin(ctx context.Context) error {
	pause := backoff.Backoff{Initial: firstPause, Max: lastPause}
	for waited := false; ; waited = true {
		err := s.exec(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL lock_timeout = '100ms'; "+
			"LOCK TABLE "+s.from+" IN ACCESS SHARE MODE; SET LOCAL lock_timeout = 0")
		if state(err) != lockTimeout {
			if waited {
				s.waiting(nil)
			}
			return err
		}
		s.waiting(fmt.Errorf("the load waits for a lock on %s; see pg_locks", s.target.quoted))
		if err := s.exec(ctx, "ROLLBACK"); err != nil {
			return err
		}
		if err := pause.Wait(ctx); err != nil {
			return err
		}
	}
}

// selection returns a query for columns of the rows with from < key ≤ until, in the order of their keys.
func (s *scan) selection(columns []column, from, until key) (query string, args []string) {
	parameters := func(k key) string {
		all := make([]string, len(k))
		for i, c := range s.table.key {
			args = append(args, k[i])
			all[i] = fmt.Sprintf("$%d%s", len(args), c.cast)
		}
		return "(" + strings.Join(all, ", ") + ")"
	}
	keys := list(s.table.key)
	query = "SELECT " + list(columns) + " FROM " + s.from + " t WHERE " + s.where
	if from != nil {
		query += " AND (" + keys + ") > " + parameters(from)
	}
	if until != nil {
		query += " AND (" + keys + ") <= " + parameters(until)
	}
	return query + " ORDER BY " + keys, args
}
