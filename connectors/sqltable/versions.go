package sqltable

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/connectors/internal/dialect"
	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/operator"
)

// This file makes sure that Transactions applies changes only to the state that they follow.

// version identifies the last batch in a table, whichever job has written it. Both the sink's state
// and the fence table have it. There its row has an empty job, member.versionKey as its operator, the
// subtask tableRow, and Writer as its epoch.
//
// NB: persisted.
type version struct {
	Writer     int64 // hash of the batch's job and sink; negative for a drill
	Checkpoint int64 // 0 before the first batch
}

// tableRow is the subtask number of the rows that have versions.
const tableRow = -2

// includes reports whether v is other, or a later batch of the same writer.
func (v version) includes(other version) bool {
	return v.Writer == other.Writer && v.Checkpoint >= other.Checkpoint
}

func (g *group) versionOf(b wal.Batch) version {
	writer := hashOf(cmp.Or(b.Job, g.fence.job) + "/" + cmp.Or(b.Operator, g.fence.operator))
	if g.pool.rt.Drill {
		writer = -writer
	}
	return version{writer, int64(b.Checkpoint)}
}

func (m *member) versionKey() string { return tableKey(m.catalog.Name) }

// each returns the results of f for members.
func each(members []*member, f func(*member) string) []string {
	all := make([]string, len(members))
	for i, m := range members {
		all[i] = f(m)
	}
	return all
}

// readVersions returns the versions by versionKey. suffix is the end of the query.
func (g *group) readVersions(ctx context.Context, q dialect.Querier, suffix string) (map[string]version, error) {
	query := g.fence.statement("SELECT %o, %e, %c FROM %t WHERE %j = '' AND %o = ANY (?) AND %s = ? ORDER BY %o " + suffix)
	rows, err := q.QueryContext(ctx, query, each(g.members, (*member).versionKey), tableRow)
	if err != nil {
		return nil, fmt.Errorf("read table %s: %w", g.fence.table, err)
	}
	defer rows.Close()
	all := map[string]version{}
	for rows.Next() {
		var key string
		var v version
		if err := rows.Scan(&key, &v.Writer, &v.Checkpoint); err != nil {
			return nil, err
		}
		all[key] = v
	}
	return all, rows.Err()
}

func (g *group) setVersions(ctx context.Context, tx *sql.Tx, members []*member, v version) error {
	text := g.fence.statement("UPDATE %t SET %e = ?, %c = ? WHERE %j = '' AND %o = ANY (?) AND %s = ?")
	if _, err := tx.ExecContext(ctx, text, v.Writer, v.Checkpoint, each(members, (*member).versionKey), tableRow); err != nil {
		return fmt.Errorf("write to table %s: %w", g.fence.table, err)
	}
	return nil
}

// claim checks at the start that the tables fit the state. If two jobs begin with the same empty table,
// the first to write a batch keeps it.
func (g *group) claim(ctx context.Context, tx *sql.Tx) error {
	var added []*member
	for _, m := range g.members {
		if !m.added && m.state.Version.Checkpoint > 0 {
			continue
		}
		if err := g.fence.add(ctx, tx, "", m.versionKey(), tableRow, g.versionOf(wal.Batch{}).Writer); err != nil {
			return err
		}
	}
	found, err := g.readVersions(ctx, tx, "FOR UPDATE")
	if err != nil {
		return err
	}
	for _, m := range g.members {
		v := found[m.versionKey()]
		if m.added || v.Checkpoint == 0 && m.state.Version.Checkpoint == 0 {
			m.state.Version = v
			added = append(added, m)
		}
	}
	if err := g.checkVersions(ctx, tx, g.waiting); err != nil {
		return err
	}
	return g.checkEmpty(ctx, tx, added)
}

// checkVersions locks the versions, and refuses a table that is neither at the version in the state nor
// at that of a batch in doubt.
func (g *group) checkVersions(ctx context.Context, tx *sql.Tx, inDoubt []wal.Batch) error {
	found, err := g.readVersions(ctx, tx, "FOR UPDATE")
	if err != nil {
		return err
	}
	for _, m := range g.members {
		v := found[m.versionKey()]
		switch {
		case m.state.Version.includes(v): // the fence reports lost batches, unless the user has accepted that
		case slices.ContainsFunc(inDoubt, func(b wal.Batch) bool { return g.versionOf(b) == v }):
		default:
			return g.errVersion(m, v)
		}
		m.state.Version = v
	}
	return nil
}

func (g *group) errVersion(m *member, found version) error {
	cause := fmt.Sprintf("has the results of a checkpoint %d that this job's state does not know: the job was restored from an older snapshot, "+
		"or another job has written to the table. Going on would mix two states. Continue from the newest snapshot of the job that wrote last", found.Checkpoint)
	if found.Checkpoint == 0 {
		cause = fmt.Sprintf("lacks the rows that were written before this job's snapshot, according to table %s. "+
			"Use the database and the fence table that have them", g.fence.table)
	}
	return operator.Fatal(fmt.Errorf("table %s %s. There is another way if no other job writes to the tables: empty them with `%s`; but %v",
		m.table, cause, g.emptying(g.members), advice.StartWithoutState(g.pool.rt.JobID, advice.HasEnded)))
}

// checkEmpty refuses rows in the tables that the sink has never written, since no change would delete them.
func (g *group) checkEmpty(ctx context.Context, tx *sql.Tx, added []*member) error {
	for _, m := range added {
		filled, err := m.hasRows(ctx, tx)
		if err != nil {
			return err
		}
		if filled {
			return operator.Fatal(fmt.Errorf("table %s is new to this sink and has rows, which no change would delete; "+
				"if nobody needs them, stop any job that writes there, also the one that is being upgraded, and then run: %s", m.table, g.emptying(added)))
		}
	}
	return nil
}

func (m *member) hasRows(ctx context.Context, tx *sql.Tx) (filled bool, _ error) {
	if err := tx.QueryRowContext(ctx, "SELECT EXISTS (SELECT FROM "+m.only()+")").Scan(&filled); err != nil {
		return false, fmt.Errorf("read table %s: %w", m.table, err)
	}
	return filled, nil
}

// emptying returns statements that empty these tables and leave the others as they are. They also reset
// the versions, so that a job which has written the rows fails instead of continuing without them.
func (g *group) emptying(members []*member) string {
	tables := each(members, (*member).only)
	empty := "TRUNCATE " + strings.Join(tables, ", ")
	if slices.ContainsFunc(foreignKeysOf(members), func(k dialect.ForeignKey) bool { return !k.From }) {
		empty = replicaRole + "; DELETE FROM " + strings.Join(tables, "; DELETE FROM ")
	}
	keys := each(members, func(m *member) string { return literal(m.versionKey()) })
	reset := g.fence.statement("UPDATE %t SET %e = 0, %c = 0 WHERE %j = '' AND %o IN")
	return fmt.Sprintf("BEGIN; %s (%s); %s; COMMIT", reset, strings.Join(keys, ", "), empty)
}

// literal returns a text as a constant of PostgreSQL, whatever standard_conforming_strings is.
func literal(text string) string {
	quoted := "'" + strings.ReplaceAll(text, "'", "''") + "'"
	if strings.Contains(text, `\`) {
		return "E" + strings.ReplaceAll(quoted, `\`, `\\`)
	}
	return quoted
}

// checkDrill keeps a drill from the tables of other jobs, and from their copies. It only reads.
func (g *group) checkDrill(ctx context.Context) error {
	if !g.pool.rt.Drill {
		return nil
	}
	var found map[string]version
	err := g.pool.retry(ctx, func() (err error) {
		found, err = g.readVersions(ctx, g.pool, "")
		return err
	})
	if err != nil && g.pool.fault(err) != NoTable {
		return err
	}
	for _, m := range g.members {
		if found[m.versionKey()].Writer > 0 {
			return g.fence.errDrill(m.table, "another job")
		}
	}
	for _, m := range g.members {
		g.pool.warnOfDrillTable(ctx, m.table)
	}
	return nil
}
