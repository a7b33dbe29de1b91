package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/weirstream/weir/connectors/internal/dialect"
)

// Layout implements dialect.Dialect, like the methods below. A partition keeps its name when it is
// reorganized, so its bounds include what else decides on its rows.
func (d database) Layout(ctx context.Context, q dialect.Querier, table string) (l dialect.Layout, _ error) {
	const query = `SELECT DISTINCT TABLE_SCHEMA, TABLE_NAME, COALESCE(PARTITION_ORDINAL_POSITION, 0) AS place, COALESCE(PARTITION_NAME, ''),
			COALESCE(PARTITION_METHOD, ''), COALESCE(PARTITION_EXPRESSION, ''), COALESCE(PARTITION_DESCRIPTION, '')
		FROM information_schema.PARTITIONS WHERE TABLE_SCHEMA = COALESCE(?, DATABASE()) AND TABLE_NAME = ? ORDER BY place`
	type partition struct{ name, values string }
	var all []partition
	var p partition
	var schema, name, method, expression string
	var place int
	err := eachRow(ctx, q, query, table, []any{&schema, &name, &place, &p.name, &method, &expression, &p.values}, func() {
		l.Name = schema + "." + name
		if p.name != "" {
			all = append(all, p)
		}
	})
	l.Partitioned = len(all) > 0
	l.Parts = []dialect.Part{{From: d.quoted(table)}}
	for i := max(0, len(all)-dialect.MaxPartitions); i < len(all); i++ {
		p, others := all[i], ""
		switch {
		case strings.HasPrefix(method, "RANGE") && i > 0:
			others = all[i-1].values
		case strings.HasPrefix(method, "RANGE"):
		case !strings.HasPrefix(method, "LIST") || p.values == "DEFAULT":
			others = fmt.Sprint(i, all)
		}
		l.Parts = append(l.Parts, dialect.Part{
			Bounds: strings.Join([]string{method, expression, p.values, others}, "\n"),
			From:   d.quoted(table) + " PARTITION (" + d.Quote(p.name) + ")",
		})
	}
	return l, err
}

// Counting always waits, because a lock of a partition is one of its table.
func (database) Counting(_ context.Context, _ *sql.Tx, _ bool, count func() error) (blocked bool, _ error) {
	return false, count()
}

// Hazards finds none: Check refuses the engines that lose rows, and a trigger can't skip a delete.
func (database) Hazards(context.Context, dialect.Querier, string) (dialect.Hazards, error) {
	return dialect.Hazards{}, nil
}

// DisableTimeouts returns a comment that only MariaDB executes. MySQL limits only the time of a
// SELECT.
func (d database) DisableTimeouts() string {
	if strings.Contains(d.address, "max_statement_time") {
		return ""
	}
	return "/*M!100101 SET max_statement_time = 0 */"
}
