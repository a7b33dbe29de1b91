package postgres

import (
	"context"
	"encoding/json"

	"github.com/weirstream/weir/connectors/internal/dialect"
)

// catalogQuery returns a dialect.Catalog as JSON. It is one query, because it runs in each transaction
// of sqltable.Transactions. What a partition inherits is listed only for its parent, except for
// triggers, which can be enabled for each partition.
const catalogQuery = `WITH RECURSIVE
	tree AS (SELECT to_regclass($1)::oid AS id UNION SELECT relid FROM pg_partition_tree(to_regclass($1))),
	family AS (SELECT array_agg(id) AS ids FROM (TABLE tree UNION SELECT relid FROM pg_partition_ancestors(to_regclass($1))) f),
	columns AS (SELECT * FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum > 0 AND NOT attisdropped),
	types AS (SELECT attnum, atttypid AS id, atttypmod AS modifier FROM columns UNION ALL
		SELECT attnum, typbasetype, GREATEST(modifier, typtypmod) FROM types JOIN pg_type t ON t.oid = id WHERE typtype = 'd')
SELECT json_build_object(
	'Name', CASE WHEN relkind IN ('r', 'p') THEN relnamespace::regnamespace || '.' || quote_ident(relname) END,
	'Inherited', relkind = 'r' AND relhassubclass,
	'Stored', (SELECT json_agg(attname ORDER BY attnum) FROM columns WHERE attgenerated = ''),
	'Optional', (SELECT json_agg(attname ORDER BY attnum) FROM columns JOIN pg_type t ON t.oid = atttypid
		WHERE NOT (attnotnull OR atthasdef OR typnotnull) AND typdefault IS NULL),
	'Generated', (SELECT json_agg(attname ORDER BY attnum) FROM columns WHERE attgenerated <> ''),
	'ForeignKeys', (SELECT json_agg(json_build_object('Name', quote_ident(conname),
			'Table', (pg_identify_object('pg_class'::regclass, conrelid, 0)).identity,
			'Parent', (pg_identify_object('pg_class'::regclass, confrelid, 0)).identity,
			'From', conrelid = ANY (ids), 'To', confrelid = ANY (ids), 'Deferrable', condeferrable,
			'OnDelete', CASE confdeltype WHEN 'a' THEN 'NO ACTION' WHEN 'r' THEN 'RESTRICT' WHEN 'c' THEN 'CASCADE'
				WHEN 'n' THEN 'SET NULL' ELSE 'SET DEFAULT' END) ORDER BY k.oid)
		FROM pg_constraint k, family WHERE contype = 'f' AND conparentid = 0 AND (conrelid = ANY (ids) OR confrelid = ANY (ids))),
	'Indexes', (SELECT json_agg(json_build_object('Name', quote_ident(x.relname), 'Unique', indisunique, 'Exclusion', indisexclusion,
			'Columns', (SELECT json_agg((SELECT attname FROM pg_attribute WHERE attrelid = indrelid AND attnum = k.number) ORDER BY n)
				FROM unnest(indkey::int2[]) WITH ORDINALITY k (number, n) WHERE n <= indnkeyatts)) ORDER BY x.oid)
		FROM pg_index JOIN pg_class x ON x.oid = indexrelid
		WHERE indrelid = ANY (ARRAY(TABLE tree)) AND (indrelid = c.oid OR NOT x.relispartition)),
	'Loose', (SELECT json_agg(json_build_object('Name', attname, 'Number', typname = 'numeric',
			'Cause', CASE WHEN NOT collisdeterministic THEN 'the collation ' || quote_ident(collname) ELSE 'the type ' || format_type(id, NULL) END,
			'Remedy', 'the type text with a deterministic collation, such as "C"') ORDER BY attnum)
		FROM columns JOIN types USING (attnum) JOIN pg_type t ON t.oid = id LEFT JOIN pg_collation l ON l.oid = attcollation
		WHERE typtype <> 'd' AND (typname IN ('citext', 'bpchar') OR typname = 'numeric' AND modifier < 0 OR NOT collisdeterministic)),
	'Triggers', (SELECT json_agg(json_build_object('Kind', kind, 'Name', quote_ident(name),
			'Table', (pg_identify_object('pg_class'::regclass, id, 0)).identity) ORDER BY id, name)
		FROM (SELECT 'TRIGGER', tgname, tgrelid FROM pg_trigger WHERE tgrelid = ANY (ARRAY(TABLE tree)) AND NOT tgisinternal AND tgenabled <> 'D'
			UNION ALL SELECT 'RULE', rulename, ev_class FROM pg_rewrite WHERE ev_class = c.oid AND ev_enabled <> 'D') t (kind, name, id))
)::text FROM pg_class c WHERE c.oid = to_regclass($1)`

// Catalog implements dialect.Dialect.
func (database) Catalog(ctx context.Context, q dialect.Querier, table string) (c dialect.Catalog, err error) {
	err = readJSON(ctx, q, &c, catalogQuery, quoted(table))
	return c, err
}

// readJSON decodes the only value of a query into v. It leaves v unchanged if there is no row.
func readJSON(ctx context.Context, q dialect.Querier, v any, query string, args ...any) error {
	rows, err := q.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var text []byte
		if err := rows.Scan(&text); err != nil {
			return err
		}
		if err := json.Unmarshal(text, v); err != nil {
			return err
		}
	}
	return rows.Err()
}

// ReplacesRows implements dialect.Replacer.
func (database) ReplacesRows() {}
