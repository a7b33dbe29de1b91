package sqltable

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/weirstream/weir/connectors/internal/dialect"
	"github.com/weirstream/weir/operator"
)

// This file decides whether Transactions can replace the rows of its tables without side effects.

// replicaRole turns foreign keys off. No order of statements satisfies all kinds of them, and a cascade
// would delete the children of a row that is only replaced.
const replicaRole = "SET LOCAL session_replication_role = replica"

// readCatalogs reads the definitions of all tables, and makes their statements.
func (g *group) readCatalogs(ctx context.Context, q dialect.Querier) error {
	seen := map[string]bool{}
	for _, m := range g.members {
		c, err := g.pool.dialect.Catalog(ctx, q, m.table)
		switch {
		case err != nil:
			return fmt.Errorf("read the definition of table %s: %w", m.table, err)
		case c.Name == "":
			return operator.Fatal(fmt.Errorf("table %s does not exist, or is a view or a foreign table; create it with the columns %s",
				m.table, strings.Join(m.columns, ", ")))
		case seen[c.Name]:
			return operator.Fatal(errTwice(c.Name))
		}
		seen[c.Name] = true
		m.catalog = c
		g.makeStatements(m)
		if err := g.findUnwritten(ctx, q, m); err != nil {
			return err
		}
	}
	return nil
}

// findUnwritten sets m.unwritten. A column that is all NULL has nothing to lose, so it can be added
// before the upgrade that fills it.
func (g *group) findUnwritten(ctx context.Context, q dialect.Querier, m *member) error {
	m.unwritten = nil
	for _, c := range m.catalog.Stored {
		if slices.Contains(m.columns, c) {
			continue
		}
		filled := !slices.Contains(m.catalog.Optional, c)
		if !filled {
			rows, err := q.QueryContext(ctx, fmt.Sprintf("SELECT 1 FROM %s WHERE num_nonnulls(%s) > 0 LIMIT 1", m.only(), g.pool.database.Quote(c)))
			if err == nil {
				filled = rows.Next()
				err = errors.Join(rows.Err(), rows.Close())
			}
			if err != nil {
				m.catalog = dialect.Catalog{Name: m.catalog.Name, Inherited: m.catalog.Inherited} // so that the next try reads it again
				return fmt.Errorf("read column %s of table %s: %w", c, m.table, err)
			}
		}
		if filled {
			m.unwritten = append(m.unwritten, c)
		} else {
			g.pool.rt.Warn(g.pool.uid, fmt.Sprintf("column %s of %s has no field, so each change of a row sets it to NULL", c, m.table))
		}
	}
	return nil
}

// foreignKeysOf returns each foreign key once. From and To say whether any of members is at that end.
func foreignKeysOf(members []*member) (all []dialect.ForeignKey) {
	for _, m := range members {
		for _, k := range m.catalog.ForeignKeys {
			i := slices.IndexFunc(all, func(o dialect.ForeignKey) bool { return o.Name == k.Name && o.Table == k.Table })
			if i < 0 {
				all = append(all, k)
				continue
			}
			all[i].From = all[i].From || k.From
			all[i].To = all[i].To || k.To
		}
	}
	return all
}

// obstacles collects what is refused, so that one message has all statements to run.
type obstacles struct{ causes, statements []string }

func (o *obstacles) add(cause, statement string) {
	o.causes = append(o.causes, cause)
	o.statements = append(o.statements, statement)
}

func (o *obstacles) err() error {
	if len(o.causes) == 0 {
		return nil
	}
	return fmt.Errorf("the sink deletes changed rows and inserts them again, but %s; to change the database, run: %s",
		strings.Join(o.causes, "; "), strings.Join(o.statements, "; "))
}

// obstacles returns those in the definitions of the tables.
func (g *group) obstacles() (o obstacles) {
	for _, k := range foreignKeysOf(g.members) {
		if !k.From || !k.To {
			o.add(fmt.Sprintf("foreign key %s from %s to %s would not be kept unless the sink has both tables", k.Name, k.Table, k.Parent),
				fmt.Sprintf("ALTER TABLE %s DROP CONSTRAINT %s", k.Table, k.Name))
		}
	}
	quote := g.pool.database.Quote
	for _, m := range g.members {
		for _, t := range m.catalog.Triggers {
			o.add(fmt.Sprintf("%s %s of %s would be skipped or see false deletes", strings.ToLower(t.Kind), t.Name, t.Table),
				fmt.Sprintf("ALTER TABLE %s DISABLE %s %s", t.Table, t.Kind, t.Name))
		}
		for _, c := range m.catalog.Generated {
			if slices.Contains(m.columns, c) {
				o.add(fmt.Sprintf(`column %s of %s is generated, and its field lacks the tag sql:"-"`, c, m.table),
					fmt.Sprintf("ALTER TABLE %s ALTER COLUMN %s DROP EXPRESSION", m.catalog.Name, quote(c)))
			}
		}
		for _, c := range m.unwritten {
			o.add(fmt.Sprintf("column %s of %s would lose its values unless the rows get a field for it", c, m.table),
				fmt.Sprintf("ALTER TABLE %s DROP COLUMN %s", m.catalog.Name, quote(c)))
		}
	}
	return o
}

// checkDefinitions checks the tables and the permissions at the start.
func (g *group) checkDefinitions(ctx context.Context, tx *sql.Tx) error {
	if err := g.suspendConstraints(ctx, tx); err != nil {
		return err
	}
	for _, m := range g.members {
		if _, err := tx.ExecContext(ctx, m.target.insert.nothing()+"; "+m.target.insert.removalOf(len(m.keys)).nothing()); err != nil {
			return fmt.Errorf("write to table %s, for which the sink needs SELECT, INSERT and DELETE: %w", m.table, err)
		}
		if !slices.ContainsFunc(m.catalog.Indexes, func(x dialect.Index) bool { return slices.Contains(m.keys, x.Columns[0]) }) {
			g.pool.rt.Warn(g.pool.uid, fmt.Sprintf("table %s has no index for its key, so each transaction reads all its rows; run: CREATE INDEX ON %s (%s)",
				m.table, m.catalog.Name, strings.Join(m.target.remove.names, ", ")))
		}
	}
	return nil
}

// lockDefinitions keeps the definitions of these tables as they are until tx ends, and reads all
// catalogs again if one of them has changed.
func (g *group) lockDefinitions(ctx context.Context, tx *sql.Tx, members []*member) error {
	// Each statement runs once and for few rows, so compiling it would not pay.
	text := "SET LOCAL jit = off; LOCK TABLE " + strings.Join(each(members, (*member).only), ", ") + " IN ROW EXCLUSIVE MODE"
	if _, err := tx.ExecContext(ctx, text); err != nil {
		return fmt.Errorf("lock the definitions of the tables: %w", err)
	}
	for _, m := range members {
		c, err := g.pool.dialect.Catalog(ctx, tx, m.table)
		if err != nil {
			return fmt.Errorf("read the definition of table %s: %w", m.table, err)
		}
		if !reflect.DeepEqual(c, m.catalog) {
			return g.readCatalogs(ctx, tx)
		}
	}
	return nil
}

// suspendConstraints prepares tx for replacing rows, or returns all obstacles.
func (g *group) suspendConstraints(ctx context.Context, tx *sql.Tx) error {
	var user, database string
	var temporary bool
	const query = "SELECT quote_ident(current_user), quote_ident(current_database()), has_database_privilege(current_database(), 'TEMPORARY')"
	if err := tx.QueryRowContext(ctx, query).Scan(&user, &database, &temporary); err != nil {
		return err
	}
	o := g.obstacles()
	inTables := len(o.causes) > 0
	if !temporary {
		o.add("a large transaction needs a temporary table", fmt.Sprintf("GRANT TEMPORARY ON DATABASE %s TO %s", database, user))
	}
	var err error
	keys := slices.DeleteFunc(foreignKeysOf(g.members), func(k dialect.ForeignKey) bool { return !k.From || !k.To })
	immediate := slices.IndexFunc(keys, func(k dialect.ForeignKey) bool { return !k.Deferrable || k.OnDelete != "NO ACTION" })
	switch {
	case immediate >= 0:
		_, err = tx.ExecContext(ctx, replicaRole)
	case len(keys) > 0:
		_, err = tx.ExecContext(ctx, "SET CONSTRAINTS ALL DEFERRED")
	}
	if immediate >= 0 && g.pool.cause(err) == dialect.Denied {
		k := keys[immediate]
		o.add(fmt.Sprintf("foreign key %s of %s must be off meanwhile, which needs a permission or, before PostgreSQL 15, a superuser", k.Name, k.Table),
			"GRANT SET ON PARAMETER session_replication_role TO "+user)
	}
	switch {
	case inTables:
		return operator.Fatal(o.err())
	case len(o.causes) > 0:
		return g.pool.rt.Refused(o.err(), g.pool.worked.Load())
	}
	return err
}
