package mysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/weirstream/weir/connectors/internal/dialect"
)

var _ dialect.Dialect = database{}

// Server implements dialect.Dialect, like the methods below.
func (d database) Server() string {
	c, err := mysql.ParseDSN(d.address)
	if err != nil {
		return "MySQL"
	}
	return "MySQL at " + c.Addr
}

// causes has the errors whose SQLSTATE does not tell their cause.
var causes = map[uint16]dialect.Cause{
	1213: dialect.Deadlock,

	1044: dialect.Denied, // to the database
	1142: dialect.Denied, // to a table
	1143: dialect.Denied, // to a column
	1370: dialect.Denied, // to a routine
	1130: dialect.Denied, // to this host
	1820: dialect.Denied, // the password must be changed
	1862: dialect.Denied,
	3118: dialect.Denied, // the account is locked
	4150: dialect.Denied,
	4151: dialect.Denied,

	1265: dialect.Value, // data that does not fit
	1267: dialect.Value, // a character that the column's character set lacks
	3854: dialect.Value,
	3988: dialect.Value,
	1300: dialect.Value, // invalid UTF-8
	1366: dialect.Value, // data that does not have the column's type
	1525: dialect.Value, // a text that is no time

	1153: dialect.Row, // the row is longer than max_allowed_packet
	1369: dialect.Row, // a view with CHECK OPTION
	1526: dialect.Row, // no partition for the row
	3819: dialect.Row, // a check constraint

	1062: dialect.Duplicate,
}

// argument finds the number of a value that the driver can't convert.
var argument = regexp.MustCompile(`sql: converting argument \$(\d+)`)

func (database) Cause(err error) dialect.Cause {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	if !ok {
		if errors.Is(err, mysql.ErrPktTooLarge) || argument.MatchString(err.Error()) {
			return dialect.Row
		}
		return dialect.Other
	}
	if c, known := causes[e.Number]; known {
		return c
	}
	state := string(e.SQLState[:])
	if e.Number == signalled && !strings.HasPrefix(state, "40") || strings.Contains(e.Message, "max_allowed_packet") {
		return dialect.Row
	}
	return dialect.CauseOfState(state)
}

// Parts of the server's messages.
var (
	namedColumns    = regexp.MustCompile(`[Cc]olumn (\S+)|FOREIGN KEY \((.*?)\)`)
	namedKey        = regexp.MustCompile(`for key '(?:[^']*\.)?([^']*)'$`)
	namedConstraint = regexp.MustCompile("(?i)constraint [`'](?:[^`']*\\.)?([^`']*)[`'] (?:failed|is violated)")
)

func (d database) Blame(ctx context.Context, tx *sql.Tx, table string, columns []string, err error) []string {
	message := err.Error()
	schema, name := split(table)
	var list sql.NullString // it contains the columns in quotes; it stays empty if a query fails
	if m := argument.FindStringSubmatch(message); m != nil {
		n, _ := strconv.Atoi(m[1])
		return columns[min(max(n, 1)-1, len(columns)):min(n, len(columns))]
	} else if m := namedKey.FindStringSubmatch(message); m != nil {
		_ = tx.QueryRowContext(ctx, `SELECT GROUP_CONCAT(QUOTE(COLUMN_NAME)) FROM information_schema.STATISTICS
			WHERE TABLE_SCHEMA = COALESCE(?, DATABASE()) AND TABLE_NAME = ? AND INDEX_NAME = ?`, schema, name, m[1]).Scan(&list)
	} else if m := namedConstraint.FindStringSubmatch(message); m != nil {
		_ = tx.QueryRowContext(ctx, `SELECT GROUP_CONCAT(CHECK_CLAUSE) FROM information_schema.CHECK_CONSTRAINTS
			WHERE CONSTRAINT_SCHEMA = COALESCE(?, DATABASE()) AND CONSTRAINT_NAME = ?`, schema, m[1]).Scan(&list)
	} else if m := namedColumns.FindStringSubmatch(message); m != nil {
		list.String = m[1] + m[2]
	}
	text := strings.ToLower(strings.ReplaceAll(list.String, "`", "'"))
	return slices.DeleteFunc(slices.Clone(columns), func(c string) bool { return !strings.Contains(text, "'"+strings.ToLower(c)+"'") })
}

// bits has the sizes of the integer types.
var bits = map[string]int{"tinyint": 8, "smallint": 16, "mediumint": 24, "int": 32, "bigint": 64}

// Columns does not set NotNull: a trigger may replace NULL, and most users can't see triggers.
func (database) Columns(ctx context.Context, db *sql.DB, table string, names []string) ([]dialect.Column, error) {
	schema, name := split(table)
	rows, err := db.QueryContext(ctx, `SELECT COLUMN_NAME, DATA_TYPE, COLUMN_TYPE LIKE '%unsigned%', COALESCE(CHARACTER_SET_NAME, ''),
			COALESCE(CHARACTER_MAXIMUM_LENGTH, 0), COALESCE(CHARACTER_OCTET_LENGTH, 0), COALESCE(NUMERIC_PRECISION - NUMERIC_SCALE, 0),
			@@max_allowed_packet, @@sql_mode LIKE '%STRICT%', @@character_set_client LIKE 'utf8%', COALESCE(DATETIME_PRECISION, NUMERIC_SCALE, 0),
			@@sql_mode LIKE '%NO_ZERO_DATE%'
		FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = COALESCE(?, DATABASE()) AND TABLE_NAME = ?`, schema, name)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	all := make([]dialect.Column, len(names))
	for rows.Next() {
		var column, typeName, charset string
		var characters, octets, digits int64
		var strict, utf8, noZeroDate bool
		c := dialect.Column{Takes: takes}
		if err := rows.Scan(&column, &typeName, &c.Unsigned, &charset, &characters, &octets, &digits, &c.Bytes, &strict, &utf8, &c.Digits, &noZeroDate); err != nil {
			return nil, err
		}
		if typeName == "binary" {
			c.Padded = int(octets)
		}
		if typeName == "date" || typeName == "datetime" {
			c.FirstYear, c.LastYear = 0, 9999
			c.Time = timeColumn{date: typeName == "date", noZeroDate: strict && noZeroDate}.convert
		}
		c.Rounds = typeName == "decimal" || typeName == "datetime" || typeName == "timestamp"
		switch {
		case typeName == "date":
			c.Kind = dialect.Date
		case typeName == "json":
			c.Kind = dialect.JSON
		case !strict: // the server changes values instead of refusing them
		case bits[typeName] > 0:
			c.Kind, c.Bits, c.Finite = dialect.Integer, bits[typeName], true
		case typeName == "decimal":
			c.Kind, c.Limit, c.Finite = dialect.Number, math.Pow10(int(digits)), true
		case typeName == "float" || typeName == "double":
			c.Kind, c.Finite = dialect.Number, true
		case strings.HasSuffix(typeName, "binary") || strings.HasSuffix(typeName, "blob"):
			c.Kind, c.Bytes = dialect.Bytes, min(c.Bytes, octets)
		case utf8 && (strings.HasSuffix(typeName, "char") || strings.HasSuffix(typeName, "text")):
			c.Kind, c.UTF8, c.BMP, c.Characters = dialect.Text, true, charset == "utf8" || charset == "utf8mb3", characters
		}
		numeric := c.Kind == dialect.Integer || c.Kind == dialect.Number || typeName == "year" || typeName == "bit"
		c.NoTimes = strict && numeric || c.Kind == dialect.JSON
		if i := slices.IndexFunc(names, func(n string) bool { return strings.EqualFold(n, column) }); i >= 0 {
			all[i] = c
		}
	}
	return all, rows.Err()
}

// timeColumn is a DATE or DATETIME column.
type timeColumn struct {
	date       bool
	noZeroDate bool // the server refuses 0000-00-00
}

// convert is dialect.Column.Time. The driver refuses the year 0, and would move a date to the zone that
// the address has as loc. It reads and writes 0000-00-00 as the zero time, which is also 0001-01-01.
func (c timeColumn) convert(v any) any {
	t, ok := v.(time.Time)
	switch {
	case !ok || t.IsZero() && !c.noZeroDate:
		return v
	case c.date:
		return t.Format(time.DateOnly)
	case t.Year() == 0 || t.IsZero():
		return t.Format("2006-01-02 15:04:05.999999")
	}
	return v
}

// takes reports whether the driver converts values of the type of v. It has the types of package
// sql, which also refuses some values that the driver accepts, such as a large uint64.
func takes(v reflect.Value) bool {
	_, err := driver.DefaultParameterConverter.ConvertValue(v.Interface())
	return err == nil || !strings.HasPrefix(err.Error(), "unsupported type")
}

func (database) CompositeKeys(table string) (query string, args []any) {
	schema, name := split(table)
	return `SELECT INDEX_NAME, COLUMN_NAME FROM information_schema.STATISTICS
		WHERE TABLE_SCHEMA = COALESCE(?, DATABASE()) AND TABLE_NAME = ? AND NON_UNIQUE = 0 AND INDEX_NAME NOT IN (
			SELECT s.INDEX_NAME FROM information_schema.STATISTICS s LEFT JOIN information_schema.COLUMNS c USING (TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME)
			WHERE s.TABLE_SCHEMA = COALESCE(?, DATABASE()) AND s.TABLE_NAME = ? AND (s.NULLABLE <> '' OR c.DATA_TYPE IS NULL OR c.DATA_TYPE IN ('enum', 'set', 'bit')))
		ORDER BY INDEX_NAME <> 'PRIMARY', INDEX_NAME, SEQ_IN_INDEX`, []any{schema, name, schema, name}
}

func (database) ComparesRows() bool { return false }

func (database) Composites() bool { return false }

func (database) DefaultSchema(string) (string, []any) { return "SELECT DATABASE()", nil }

func (database) Immediate() string { return "" }

func (database) Interval(text string) (time.Duration, error) {
	return 0, fmt.Errorf("%q is not a number of nanoseconds", text)
}
