package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"net"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weirstream/weir/connectors/internal/dialect"
)

var _ dialect.Dialect = database{}

// Server implements dialect.Dialect, like the methods below.
func (d database) Server() string {
	c, err := pgconn.ParseConfig(d.address)
	if err != nil {
		return "PostgreSQL"
	}
	hosts := []string{net.JoinHostPort(c.Host, strconv.Itoa(int(c.Port)))}
	for _, f := range c.Fallbacks {
		hosts = append(hosts, net.JoinHostPort(f.Host, strconv.Itoa(int(f.Port))))
	}
	return "PostgreSQL at " + strings.Join(slices.Compact(hosts), ", ")
}

// The driver has no types for these errors.
const (
	notEncoded = "failed to encode args["
	noPlan     = "cannot find encode plan"
)

func (database) Cause(err error) dialect.Cause {
	_, connecting := errors.AsType[*pgconn.ConnectError](err)
	says := func(text string) bool { return strings.Contains(err.Error(), text) }
	e, ok := errors.AsType[*pgconn.PgError](err)
	switch {
	case connecting: // it has an error for each address
		if slices.ContainsFunc([]string{"(SQLSTATE 28", "(SQLSTATE 42501", "authentication failed", "no such user", "failed SASL auth"}, says) {
			return dialect.Denied
		}
		return dialect.Other
	case !ok && says(noPlan):
		return dialect.Row
	case !ok && says(notEncoded):
		return dialect.Value
	case !ok:
		return dialect.Other
	case e.Code == "40P01":
		return dialect.Deadlock
	case e.Routine == "ExecWithCheckOptions", // a policy of row-level security
		e.Routine == "exec_stmt_raise" && !strings.HasPrefix(e.Code, "40"):
		return dialect.Row
	case e.Code == "23505":
		return dialect.Duplicate
	case e.Code == "42501":
		return dialect.Denied
	case strings.HasPrefix(e.Code, "42") && parameter.MatchString(e.Where): // a syntax error in a tsvector or an ltree
		return dialect.Value
	}
	return dialect.CauseOfState(e.Code)
}

// parameter finds the number of a value in an error: the driver counts from 0, the server from 1.
var parameter = regexp.MustCompile(`failed to encode args\[(\d+)\]|portal parameter \$(\d+)`)

func (database) Blame(ctx context.Context, tx *sql.Tx, table string, columns []string, err error) []string {
	text := err.Error()
	e, ok := errors.AsType[*pgconn.PgError](err)
	if ok {
		text = e.Where
	}
	if m := parameter.FindStringSubmatch(text); m != nil {
		n, _ := strconv.Atoi(m[1] + m[2])
		if m[1] == "" {
			n--
		}
		if n >= 0 && n < len(columns) {
			return columns[n : n+1]
		}
	}
	relation := quoted(table)
	switch {
	case !ok:
		return nil
	case e.ColumnName != "":
		return []string{e.ColumnName}
	case e.TableName != "": // it may be a partition
		relation = pgx.Identifier{e.SchemaName, e.TableName}.Sanitize()
	}
	// A dropped column has the type 0, which is also the contypid of each constraint of a table.
	const query = `SELECT COALESCE(json_agg(attname ORDER BY attnum), '[]')::text FROM pg_attribute a
		WHERE attrelid = to_regclass($1) AND NOT attisdropped AND (
			EXISTS (SELECT FROM pg_constraint WHERE conname = $2 AND (conrelid = attrelid AND attnum = ANY (conkey) OR contypid = atttypid)) OR
			EXISTS (SELECT FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE relname = $2 AND indrelid = attrelid AND attnum = ANY (indkey)))`
	var blamed []string
	if readJSON(ctx, tx, &blamed, query, relation, e.ConstraintName) != nil {
		return nil
	}
	return blamed
}

// quoted quotes the name of a table, which may begin with a schema and a dot.
func quoted(table string) string { return pgx.Identifier(strings.Split(table, ".")).Sanitize() }

func (d database) Columns(ctx context.Context, db *sql.DB, table string, names []string) ([]dialect.Column, error) {
	// A domain is described by its base type, and an array by its elements.
	rows, err := db.QueryContext(ctx, `SELECT a.attname, a.atttypid::bigint, COALESCE(eb.typname, e.typname, b.typname), e.oid IS NOT NULL,
			GREATEST(a.atttypmod, t.typtypmod), current_setting('client_encoding') = 'UTF8' AND current_setting('server_encoding') <> 'SQL_ASCII',
			a.attnotnull AND c.relkind = 'r' AND NOT c.relhasrules AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND NOT tgisinternal)
		FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid JOIN pg_type t ON t.oid = a.atttypid
			JOIN pg_type b ON b.oid = CASE WHEN t.typtype = 'd' THEN t.typbasetype ELSE t.oid END
			LEFT JOIN pg_type e ON e.typarray = b.oid LEFT JOIN pg_type eb ON eb.oid = e.typbasetype
		WHERE a.attrelid = to_regclass($1) AND a.attnum > 0 AND NOT a.attisdropped`, quoted(table))
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	all, types := make([]dialect.Column, len(names)), pgtype.NewMap()
	for rows.Next() {
		var name, typeName string
		var oid uint32
		var modifier int64
		c := dialect.Column{NoNUL: true}
		if err := rows.Scan(&name, &oid, &typeName, &c.Array, &modifier, &c.UTF8, &c.NotNull); err != nil {
			return nil, err
		}
		describe(&c, typeName, modifier)
		// In other modes the driver does not know the types of the columns.
		if _, known := types.TypeForOID(oid); known && !strings.Contains(d.address, "default_query_exec_mode") {
			noDurations := c.Array || slices.Contains(withoutDurations, typeName)
			c.Takes = func(v reflect.Value) bool {
				if noDurations && reflect.Indirect(v).Type() == reflect.TypeFor[time.Duration]() {
					return false
				}
				return takes(types, oid, v.Interface())
			}
		}
		if i := slices.Index(names, name); i >= 0 {
			all[i] = c
		}
	}
	return all, rows.Err()
}

// If the driver has no conversion for a value with a method String, it sends that text. These types
// of the server refuse the text of every time.Time, or of every time.Duration.
var (
	withoutTimes     = []string{"bool", "uuid", "inet", "bit", "int2", "int4", "int8", "numeric", "float4", "float8", "interval"}
	withoutDurations = []string{"bool", "uuid", "inet", "bit", "date", "timestamp", "timestamptz"}
)

// describe sets the fields of c that follow from its type.
func describe(c *dialect.Column, typeName string, modifier int64) {
	const header = 4 // the server adds this to a modifier; a lower one means that there is none
	c.NoTimes = slices.Contains(withoutTimes, typeName)
	c.FirstYear, c.LastYear = firstYear, lastYearOfDates
	switch typeName {
	case "bytea":
		c.Kind = dialect.Bytes
		c.Escapes = !c.Array
	case "text", "citext", "varchar", "bpchar":
		c.Blanks = typeName == "bpchar"
		if c.Kind = dialect.Text; c.UTF8 {
			c.Characters = max(0, modifier-header)
		}
	case "int2", "int4", "int8":
		c.Kind, c.Bits = dialect.Integer, 8*int(typeName[3]-'0')
	case "numeric":
		if c.Kind = dialect.Number; modifier >= header {
			precision, scale := (modifier-header)>>16, ((modifier-header)&0x7ff^0x400)-0x400
			c.Limit = math.Pow10(int(precision - scale))
			c.Rounds, c.Digits = true, int(scale)
		}
	case "timestamp", "timestamptz":
		c.Rounds, c.Digits = modifier >= 0, int(modifier) // the driver cuts off what is finer than the default
		c.LastYear, c.Time = lastYearOfTimestamps, withEra
	case "date":
		c.Kind, c.Time = dialect.Date, withEra
	case "daterange", "datemultirange":
		c.Kind = dialect.Date
	case "json", "jsonb":
		c.Kind, c.JSONB = dialect.JSON, typeName == "jsonb"
	case "uuid":
		c.Kind = dialect.UUID
	}
}

// takes reports whether the driver has a conversion from the type of v to a type of the server.
func takes(types *pgtype.Map, oid uint32, v any) bool {
	return types.PlanEncode(oid, pgtype.BinaryFormatCode, v) != nil || types.PlanEncode(oid, pgtype.TextFormatCode, v) != nil
}

func (database) CompositeKeys(table string) (query string, args []any) {
	return `SELECT index::text, attname FROM (
			SELECT i.indexrelid AS index, i.indisprimary, k.n, a.attname, bool_and(COALESCE(a.attnotnull, FALSE)) OVER (PARTITION BY i.indexrelid) AS usable
			FROM pg_index i CROSS JOIN unnest(i.indkey::int2[]) WITH ORDINALITY k (attnum, n)
				LEFT JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum
			WHERE i.indrelid = to_regclass($1) AND i.indisunique AND i.indisvalid AND i.indpred IS NULL AND k.n <= i.indnkeyatts
		) keys WHERE usable ORDER BY indisprimary DESC, keys.index, n`, []any{quoted(table)}
}

func (database) ComparesRows() bool { return true }

func (database) Composites() bool { return true }

func (database) DefaultSchema(table string) (string, []any) {
	return `SELECT COALESCE(max(n.nspname::text), '') FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE c.oid = to_regclass($1)`, []any{quoted(table)}
}

func (database) Immediate() string { return "SET CONSTRAINTS ALL IMMEDIATE" }

// Interval takes a day for 24 hours, as the server does when it compares intervals.
func (database) Interval(text string) (time.Duration, error) {
	var v pgtype.Interval
	if strings.HasSuffix(text, "infinity") {
		return 0, fmt.Errorf("the interval %q is too long for a time.Duration", text)
	}
	if err := v.Scan(text); err != nil {
		return 0, fmt.Errorf("%q is neither a number of nanoseconds nor an interval in the IntervalStyle postgres; "+
			"if the server has another style, add IntervalStyle=postgres to the address", text)
	}
	const day = 24 * 3600 * 1e6 // in microseconds
	if v.Months != 0 {
		return 0, fmt.Errorf("the interval %q has months, which have no fixed duration", text)
	}
	if math.Abs(float64(v.Days)*day+float64(v.Microseconds)) >= math.MaxInt64/1000 {
		return 0, fmt.Errorf("the interval %q is too long for a time.Duration", text)
	}
	return time.Duration(int64(v.Days)*day+v.Microseconds) * time.Microsecond, nil
}
