package postgres

import (
	"context"
	"database/sql"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weirstream/weir/connectors/internal/dialect"
)

// layoutQuery returns a dialect.Layout as JSON. A permission for a table does not extend to its
// partitions, so those are selected by their bounds if necessary. For a hash that would read the
// whole table. Row-level security shows other rows to each user, so the name then has the user.
const layoutQuery = `WITH
	root AS (SELECT oid, relkind, relnamespace::regnamespace || '.' || quote_ident(relname) AS name FROM pg_class WHERE oid = to_regclass($1)),
	leaves AS (SELECT c.*, pg_get_partition_constraintdef(c.oid) AS bounds FROM pg_partition_tree(to_regclass($1)) JOIN pg_class c ON c.oid = relid
		WHERE level > 0 AND relkind = 'r' ORDER BY relpages DESC, c.oid LIMIT $2::int + 1),
	parts (bounds, source) AS (
		SELECT '', CASE WHEN relkind = 'r' THEN 'ONLY ' ELSE '' END || name FROM root WHERE (SELECT count(*) FROM leaves) <= $2::int
		UNION ALL SELECT bounds, CASE
			WHEN has_schema_privilege(relnamespace, 'USAGE') AND has_any_column_privilege(leaves.oid, 'SELECT')
				THEN relnamespace::regnamespace || '.' || quote_ident(relname)
			WHEN strpos(bounds, 'satisfies_hash_partition(') = 0 THEN name || ' WHERE ' || bounds END
		FROM leaves, root WHERE bounds IS NOT NULL)
SELECT json_build_object(
	'Name', name || CASE WHEN row_security_active(oid) THEN ' as ' || current_user ELSE '' END,
	'Partitioned', relkind = 'p',
	'Parts', (SELECT json_agg(json_build_object('Bounds', bounds, 'From', source)) FROM parts WHERE source IS NOT NULL)
)::text FROM root`

// Layout implements dialect.Dialect, like the methods below.
func (database) Layout(ctx context.Context, q dialect.Querier, table string) (l dialect.Layout, err error) {
	err = readJSON(ctx, q, &l, layoutQuery, quoted(table), dialect.MaxPartitions)
	return l, err
}

// Counting makes the server count in an index. A sequential scan would read all dead rows and empty pages
// before the first live row each time, and a reload leaves as many of those as the table has rows. For a
// table without an index, the planner's penalty would then trigger JIT compilation.
func (database) Counting(ctx context.Context, tx *sql.Tx, patient bool, count func() error) (blocked bool, _ error) {
	begin := "SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL jit = off"
	end := "SET LOCAL enable_seqscan = DEFAULT; SET LOCAL enable_bitmapscan = DEFAULT"
	if !patient { // the limit is well below deadlock_timeout, after which the server may abort the other session
		begin = "SAVEPOINT counts; " + copySetting("lock_timeout", savedTimeout) + "; SET LOCAL lock_timeout = '100ms'; " + begin
		end = "RELEASE counts; " + copySetting(savedTimeout, "lock_timeout") + "; " + end
	}
	if _, err := tx.ExecContext(ctx, begin); err != nil {
		return false, err
	}
	err := count()
	e, ok := errors.AsType[*pgconn.PgError](err)
	blocked = !patient && ok && e.Code == "55P03"
	if blocked {
		end = "ROLLBACK TO counts; RELEASE counts"
	} else if err != nil {
		return false, err
	}
	_, err = tx.ExecContext(ctx, end)
	return blocked, err
}

// savedTimeout is the setting that keeps the transaction's lock_timeout during a count.
const savedTimeout = "weir.lock_timeout"

// copySetting returns a statement that copies the value of a setting, until the transaction ends.
func copySetting(from, to string) string {
	return "SELECT set_config('" + to + "', current_setting('" + from + "'), TRUE)"
}

// hazardsQuery returns a dialect.Hazards as JSON. A DELETE finds a row only if the policies for both
// SELECT and DELETE allow it. A policy that hides a row from an upsert causes an error instead.
const hazardsQuery = `WITH
	tree AS (SELECT to_regclass($1)::oid AS id UNION SELECT relid FROM pg_partition_tree(to_regclass($1))),
	policies AS (SELECT polcmd::text, polpermissive, pg_get_expr(polqual, polrelid) AS condition FROM pg_policy WHERE polrelid = to_regclass($1)
		AND EXISTS (SELECT FROM unnest(polroles) r WHERE CASE WHEN r = 0 THEN TRUE ELSE pg_has_role(r, 'USAGE') END)),
	blockers (name) AS (
		SELECT 'row-level security' FROM unnest(ARRAY['r', 'd']) command WHERE row_security_active(to_regclass($1)) AND (
			NOT EXISTS (SELECT FROM policies WHERE polcmd IN (command, '*') AND polpermissive AND condition = 'true') OR
			EXISTS (SELECT FROM policies WHERE polcmd IN (command, '*') AND NOT polpermissive AND condition <> 'true'))
		UNION SELECT 'rule ' || quote_ident(rulename) FROM pg_rewrite
			WHERE ev_class = to_regclass($1) AND ev_type = '4' AND is_instead AND ev_enabled IN ('O', 'A')
		UNION SELECT 'trigger ' || quote_ident(tgname) FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
			WHERE tgrelid IN (TABLE tree) AND tgenabled IN ('O', 'A') AND prosrc ~* 'return[[:space:]]+null'
				AND tgtype & 11 = 11) -- the bits of BEFORE DELETE FOR EACH ROW
SELECT json_build_object(
	'Unlogged', (SELECT json_agg(relnamespace::regnamespace || '.' || quote_ident(relname) ORDER BY oid) FROM pg_class
		WHERE oid IN (TABLE tree) AND relkind = 'r' AND relpersistence = 'u'),
	'DeleteBlockers', (SELECT json_agg(name ORDER BY name) FROM blockers)
)::text`

func (database) Hazards(ctx context.Context, q dialect.Querier, table string) (h dialect.Hazards, err error) {
	err = readJSON(ctx, q, &h, hazardsQuery, quoted(table))
	return h, err
}

// DisableTimeouts leaves a limit alone that the address sets. transaction_timeout exists since
// version 17.
func (d database) DisableTimeouts() string {
	var lifted []string
	for _, name := range []string{"statement_timeout", "transaction_timeout"} {
		if !strings.Contains(d.address, name) {
			lifted = append(lifted, "SELECT set_config('"+name+"', '0', TRUE) WHERE current_setting('"+name+"', TRUE) <> '0'")
		}
	}
	return strings.Join(lifted, "; ")
}
