package mysql

import (
	"context"
	"strings"

	"github.com/weirstream/weir/connectors/internal/dialect"
)

// Catalog implements dialect.Dialect. The server hides the foreign keys of tables for which the user
// has no permission.
func (database) Catalog(ctx context.Context, q dialect.Querier, table string) (c dialect.Catalog, err error) {
	if c.Loose, err = looseColumns(ctx, q, table); err != nil {
		return c, err
	}
	if c.Indexes, err = indexes(ctx, q, table); err != nil {
		return c, err
	}
	c.ForeignKeys, err = foreignKeys(ctx, q, table)
	return c, err
}

// eachRow runs a query whose parameters are pairs of the table's schema and name. It calls f after it
// has stored a row in targets.
func eachRow(ctx context.Context, q dialect.Querier, query, table string, targets []any, f func()) error {
	schema, name := split(table)
	var args []any
	for range strings.Count(query, "?") / 2 {
		args = append(args, schema, name)
	}
	return dialect.EachRow(ctx, q, query, args, targets, f)
}

func looseColumns(ctx context.Context, q dialect.Querier, table string) (all []dialect.LooseColumn, err error) {
	const query = `SELECT COLUMN_NAME, DATA_TYPE, COLLATION_NAME, VERSION() FROM information_schema.COLUMNS
		WHERE TABLE_SCHEMA = COALESCE(?, DATABASE()) AND TABLE_NAME = ? AND COLLATION_NAME IS NOT NULL AND DATA_TYPE NOT IN ('enum', 'set')`
	var column, typeName, collation, version string
	err = eachRow(ctx, q, query, table, []any{&column, &typeName, &collation, &version}, func() {
		exact := "_0900_bin"
		if strings.Contains(version, "MariaDB") {
			exact = "_nopad_bin"
		}
		c := dialect.LooseColumn{Name: column, Remedy: "the type VARCHAR with the binary collation utf8mb4" + exact}
		switch {
		case !strings.HasSuffix(collation, "_bin"):
			c.Cause = "the collation " + collation
		case !strings.HasSuffix(collation, exact):
			c.Cause = "the collation " + collation + ", which ignores trailing spaces"
		case typeName == "char":
			c.Cause = "the type CHAR, which ignores trailing spaces"
		default:
			return
		}
		all = append(all, c)
	})
	return all, err
}

func indexes(ctx context.Context, q dialect.Querier, table string) (all []dialect.Index, err error) {
	const query = `SELECT INDEX_NAME, IF(SUB_PART IS NULL, COALESCE(COLUMN_NAME, ''), ''), NON_UNIQUE = 0 FROM information_schema.STATISTICS
		WHERE TABLE_SCHEMA = COALESCE(?, DATABASE()) AND TABLE_NAME = ? ORDER BY INDEX_NAME, SEQ_IN_INDEX`
	var name, column string
	var unique bool
	err = eachRow(ctx, q, query, table, []any{&name, &column, &unique}, func() {
		if len(all) == 0 || all[len(all)-1].Name != name {
			all = append(all, dialect.Index{Name: name, Unique: unique})
		}
		last := &all[len(all)-1]
		last.Columns = append(last.Columns, column)
	})
	return all, err
}

// foreignKeys begins with KEY_COLUMN_USAGE, because MariaDB shows it to more users than the rules.
func foreignKeys(ctx context.Context, q dialect.Querier, table string) (all []dialect.ForeignKey, err error) {
	const query = `SELECT k.CONSTRAINT_NAME, k.TABLE_NAME, k.REFERENCED_TABLE_NAME, COALESCE(r.DELETE_RULE, ''),
			k.TABLE_SCHEMA = COALESCE(?, DATABASE()) AND k.TABLE_NAME = ? AS outgoing,
			k.REFERENCED_TABLE_SCHEMA = COALESCE(?, DATABASE()) AND k.REFERENCED_TABLE_NAME = ? AS incoming
		FROM information_schema.KEY_COLUMN_USAGE k LEFT JOIN information_schema.REFERENTIAL_CONSTRAINTS r
			ON r.CONSTRAINT_SCHEMA = k.CONSTRAINT_SCHEMA AND r.TABLE_NAME = k.TABLE_NAME AND r.CONSTRAINT_NAME = k.CONSTRAINT_NAME
		WHERE k.REFERENCED_TABLE_NAME IS NOT NULL AND k.ORDINAL_POSITION = 1 HAVING outgoing OR incoming ORDER BY 1`
	var k dialect.ForeignKey
	err = eachRow(ctx, q, query, table, []any{&k.Name, &k.Table, &k.Parent, &k.OnDelete, &k.From, &k.To}, func() {
		all = append(all, k)
	})
	return all, err
}
