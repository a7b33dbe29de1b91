package sqltable

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/operator"
)

// HandlesDrills implements connector.DrillHandler.
func (*writer[T]) HandlesDrills() bool { return true }

// HandlesDrills implements connector.DrillHandler.
func (*transactionWriter) HandlesDrills() bool { return true }

// checkDrill refuses a table that, according to the fence table, the original job writes to. That
// includes the table's replicas, which a real recovery needs unchanged. It only reads.
func (t *target) checkDrill(ctx context.Context, restored []wal.Batch) error {
	spellings, err := t.spellings(ctx)
	if err != nil {
		return fmt.Errorf("find the schema of table %s: %w", t.table, err)
	}
	sinks, err := t.pool.texts(ctx, 3, t.fence.statement("SELECT %j, %o, %c FROM %t WHERE %s = ?"), []any{all})
	if err != nil && t.pool.fault(err) != NoTable {
		return fmt.Errorf("read table %s: %w", t.fence.table, err)
	}
	inState := func(row []string) bool {
		return slices.ContainsFunc(restored, func(b wal.Batch) bool { return b.Job == row[0] })
	}
	for _, row := range sinks {
		sameTable := slices.ContainsFunc(spellings, func(table string) bool { return fmt.Sprint(hashOf(table)) == row[2] })
		// The state does not name a job that has had no results, so the uid counts too.
		if sameTable && (inState(row) || row[1] == t.fence.operator) {
			return t.fence.errDrill(t.table, "job "+row[0])
		}
	}
	t.pool.warnOfDrillTable(ctx, t.table)
	return nil
}

// warnOfDrillTable warns if the table of a new drill has rows. The fence table does not know
// production's table behind a view or another search path, and the drill may use another fence table.
func (p *pool) warnOfDrillTable(ctx context.Context, table string) {
	if !p.rt.OnCopy || p.rt.Subtask > 0 {
		return
	}
	rows, err := p.texts(ctx, 1, "SELECT 1 FROM "+name(p.database, table)+" LIMIT 1", nil)
	var doubt string
	switch {
	case ctx.Err() != nil, p.fault(err) == NoTable, err == nil && len(rows) == 0:
		return
	case err != nil:
		doubt = fmt.Sprintf("which it can't read (%v)", singleLine{err})
	default:
		doubt = "which has rows already"
	}
	p.rt.Warn(p.uid, fmt.Sprintf("the drill writes to table %s, %s. If it is production's table or a view of it, cancel the drill, "+
		"and give it another table or an empty database with the program's arguments after --", table, doubt))
}

// errDrill returns the error for a drill that would write to the table of owner.
func (f *fence) errDrill(table, owner string) error {
	return operator.Fatal(fmt.Errorf("a drill must not write to table %s of %s: according to table %s it is the table of %s, "+
		"or a copy of it; give the drill another table or an empty database with the program's arguments after --",
		table, f.pool.server, f.table, owner))
}

// spellings returns the name of the table and, if the server also finds it without a schema, its other name.
func (t *target) spellings(ctx context.Context) ([]string, error) {
	query, args := t.pool.dialect.DefaultSchema(t.table[strings.LastIndexByte(t.table, '.')+1:])
	if query == "" {
		return []string{t.table}, nil
	}
	rows, err := t.pool.texts(ctx, 1, query, args)
	if err != nil {
		return nil, err
	}
	prefix := rows[0][0] + "."
	short := strings.TrimPrefix(t.table, prefix)
	if strings.Contains(short, ".") {
		return []string{t.table}, nil
	}
	return []string{short, prefix + short}, nil
}
