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
	if t.pool.fault(err) == NoTable {
		return nil
	}
	if err != nil {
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
	return nil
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
