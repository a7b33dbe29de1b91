package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/weirstream/weir/connectors/sqltable"
)

// Database returns the database with this address:
//
//	user:password@tcp(host:3306)/shop
//
// Parameters after a question mark are those of github.com/go-sql-driver/mysql, such as tls=true,
// and session variables of the server.
func Database(address string) sqltable.Database { return database{address} }

type database struct{ address string }

// Connector implements sqltable.Database, like the methods below.
func (d database) Connector() (driver.Connector, error) {
	c, err := mysql.ParseDSN(d.address)
	if err != nil {
		return nil, fmt.Errorf("%w; an address is user:password@tcp(host:3306)/database", err)
	}
	if c.DBName == "" {
		return nil, errors.New("it does not name a database; an address is user:password@tcp(host:3306)/database")
	}
	c.ParseTime, c.DialFunc = true, sqltable.Dial
	c.Logger = &mysql.NopLogger{} // the returned errors contain the same
	if c.MaxAllowedPacket == mysql.NewConfig().MaxAllowedPacket {
		c.MaxAllowedPacket = 0 // use the server's value, so that the error for a too long row names the limit
	}
	if c.Params == nil {
		c.Params = map[string]string{}
	}
	for name, value := range map[string]string{
		// If a host is lost within a transaction, its locks are held for this many seconds.
		"wait_timeout": "60",
		// Timeout for locks. The default for those of ALTER TABLE is a year.
		"innodb_lock_wait_timeout": "30",
		"lock_wait_timeout":        "30",
		// Values that do not fit into a column are refused instead of truncated.
		"sql_mode": "CONCAT(@@sql_mode, ',STRICT_ALL_TABLES')",
		// For TIMESTAMP columns. The driver writes times in c.Loc.
		"time_zone": "'+00:00'",
	} {
		if c.Params[name] == "" && (name != "time_zone" || c.Loc == time.UTC) {
			c.Params[name] = value
		}
	}
	return mysql.NewConnector(c)
}

// KeepKeys makes 0 a key like any other if one of keys is an AUTO_INCREMENT column. By default the
// server would generate a key instead, which the record with that key then overwrites. In all other
// cases 0 still asks for a generated value.
func (database) KeepKeys(ctx context.Context, db *sql.DB, table string, keys []string) (string, error) {
	schema, name := split(table)
	var column string
	err := db.QueryRowContext(ctx, `SELECT COALESCE(MAX(COLUMN_NAME), '') FROM information_schema.COLUMNS
		WHERE TABLE_SCHEMA = COALESCE(?, DATABASE()) AND TABLE_NAME = ? AND EXTRA LIKE '%auto_increment%'`, schema, name).Scan(&column)
	if err != nil || !slices.ContainsFunc(keys, func(k string) bool { return strings.EqualFold(k, column) }) {
		return "", err
	}
	return "SET sql_mode = CONCAT(@@sql_mode, ',NO_AUTO_VALUE_ON_ZERO')", nil
}

// RowByRow tells sqltable that the rows of an INSERT are applied and checked one by one.
func (database) RowByRow() bool { return true }

func (database) Quote(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

func (database) Parameter(int) string { return "?" }

// OnConflict makes the statement fail with error 1242 if the existing row has other keys. It uses a
// subquery with two rows for that. Otherwise the server would update the first row that conflicts
// in any unique key.
func (database) OnConflict(keys, rest []string) string {
	same := make([]string, len(keys))
	for i, c := range keys {
		same[i] = c + " <=> VALUES(" + c + ")"
	}
	set := []string{fmt.Sprintf("%s = IF(%s, %[1]s, (SELECT NULL UNION ALL SELECT NULL))", keys[0], strings.Join(same, " AND "))}
	for _, c := range rest {
		set = append(set, c+" = VALUES("+c+")")
	}
	return "ON DUPLICATE KEY UPDATE " + strings.Join(set, ", ")
}

// Value converts a duration to a text of digits. For the number, MariaDB would write the TIME
// 00:00:00.
func (database) Value(v any) any {
	switch d := v.(type) {
	case time.Duration:
		return strconv.FormatInt(int64(d), 10)
	case *time.Duration:
		if d != nil {
			return strconv.FormatInt(int64(*d), 10)
		}
	}
	return v
}

func (database) Text(n int) string {
	return fmt.Sprintf("VARCHAR(%d) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin", n)
}

// split returns the schema and the name of a table. Without a schema it returns nil, for the
// session's database.
func split(table string) (schema, name any) {
	if s, t, both := strings.Cut(table, "."); both {
		return s, t
	}
	return nil, table
}

// quoted quotes the name of a table, which may begin with a schema and a dot.
func (d database) quoted(table string) string {
	if schema, name, both := strings.Cut(table, "."); both {
		return d.Quote(schema) + "." + d.Quote(name)
	}
	return d.Quote(table)
}

// Keys excludes types that are compared in another order than they are sorted.
func (database) Keys(table string) (query string, args []any) {
	schema, name := split(table)
	return `SELECT MAX(s.COLUMN_NAME) FROM information_schema.STATISTICS s JOIN information_schema.COLUMNS c USING (TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME)
		WHERE s.TABLE_SCHEMA = COALESCE(?, DATABASE()) AND s.TABLE_NAME = ? AND s.NON_UNIQUE = 0
		GROUP BY s.INDEX_NAME HAVING COUNT(*) = 1 AND MAX(s.NULLABLE) = '' AND MAX(c.DATA_TYPE) NOT IN ('enum', 'set', 'bit')
		ORDER BY s.INDEX_NAME <> 'PRIMARY', 1`, []any{schema, name}
}

// Check refuses tables of engines without transactions, and keys that are not a unique key.
func (d database) Check(ctx context.Context, db *sql.DB, table string, keys []string) error {
	schema, name := split(table)
	var engine, transactions sql.Null[string]
	err := db.QueryRowContext(ctx, `SELECT t.ENGINE, e.TRANSACTIONS FROM information_schema.TABLES t LEFT JOIN information_schema.ENGINES e ON e.ENGINE = t.ENGINE
		WHERE t.TABLE_SCHEMA = COALESCE(?, DATABASE()) AND t.TABLE_NAME = ?`, schema, name).Scan(&engine, &transactions)
	if errors.Is(err, sql.ErrNoRows) {
		return nil // the next statement returns the error
	}
	if err == nil && transactions.Valid && transactions.V != "YES" {
		return fmt.Errorf("%w: it is a table of %s; ALTER TABLE %s ENGINE=InnoDB", errEngine, engine.V, d.quoted(table))
	}
	if err == nil && len(keys) > 0 {
		return d.checkKeys(ctx, db, table, keys)
	}
	return err
}

// checkKeys returns an error unless there is a unique key with exactly these columns.
func (database) checkKeys(ctx context.Context, db *sql.DB, table string, keys []string) error {
	const query = `SELECT INDEX_NAME, COALESCE(IF(SUB_PART IS NULL, COLUMN_NAME, CONCAT(COLUMN_NAME, '(', SUB_PART, ')')), '')
		FROM information_schema.STATISTICS WHERE TABLE_SCHEMA = COALESCE(?, DATABASE()) AND TABLE_NAME = ? AND NON_UNIQUE = 0
		ORDER BY INDEX_NAME <> 'PRIMARY', INDEX_NAME, SEQ_IN_INDEX`
	var index, column string
	var indexes []string
	columns := map[string][]string{}
	err := eachRow(ctx, db, query, table, []any{&index, &column}, func() {
		indexes = append(indexes, index)
		columns[index] = append(columns[index], column)
	})
	if err != nil {
		return err
	}
	var there []string
	for _, index := range slices.Compact(indexes) {
		if equal(columns[index], keys) {
			return nil
		}
		there = append(there, "("+strings.Join(columns[index], ", ")+")")
	}
	return fmt.Errorf("%w (%s), which sqltable.Upsert needs; it has %s", errKey, strings.Join(keys, ", "), cmp.Or(strings.Join(there, " and "), "none"))
}

// equal reports whether two lists have the same column names, in any order.
func equal(a, b []string) bool {
	fold := func(all []string) []string {
		folded := make([]string, len(all))
		for i, name := range all {
			folded[i] = strings.ToLower(name)
		}
		slices.Sort(folded)
		return folded
	}
	return slices.Equal(fold(a), fold(b))
}

var (
	errEngine = errors.New("the table has no transactions")
	errKey    = errors.New("the table has no unique key")
)

// signalled is the number of an error that a trigger raises by SIGNAL, with a SQLSTATE of its own.
const signalled = 1644

// faults has the errors whose SQLSTATE does not classify them. Most have HY000; before the login
// there is none.
var faults = map[uint16]sqltable.Fault{
	// Conflicts with other sessions.
	1020: sqltable.Passing, // the row was changed after this transaction had begun
	1205: sqltable.Passing, // a lock was not available
	1206: sqltable.Passing, // too many locks
	1216: sqltable.Passing, // a foreign key: another sink may be about to write the referenced row
	1452: sqltable.Passing, // the same
	1412: sqltable.Passing, // the table was altered meanwhile
	1615: sqltable.Passing, // the same
	1637: sqltable.Passing, // too many transactions
	3100: sqltable.Passing, // a commit that group replication has refused

	// Limits that all connections share.
	1021: sqltable.Passing, // the disk is full
	1037: sqltable.Passing, // memory
	1038: sqltable.Passing,
	1041: sqltable.Passing,
	1040: sqltable.Passing, // too many connections
	1114: sqltable.Passing, // no room for the table
	1135: sqltable.Passing, // no thread for a connection
	1203: sqltable.Passing, // too many connections of the user
	1226: sqltable.Passing, // another limit of the user
	1461: sqltable.Passing, // too many prepared statements

	// Interventions.
	1290: sqltable.Passing, // read-only, such as a replica that will become the primary
	1836: sqltable.Passing,
	1317: sqltable.Passing, // the query was killed
	1927: sqltable.Passing, // the connection was killed
	1969: sqltable.Passing, // the query has taken too long
	3024: sqltable.Passing,
	9001: sqltable.Passing, // ProxySQL finds no server

	// Logins.
	1130: sqltable.Lasting, // this host has no access
	1251: sqltable.Lasting, // the server requires another authentication method
	1820: sqltable.Lasting, // the password must be changed
	1862: sqltable.Lasting,
	3118: sqltable.Lasting, // the account is locked
	4151: sqltable.Lasting,
	4150: sqltable.Lasting,
	3159: sqltable.Lasting, // the server requires TLS

	// Session variables in the address.
	1193: sqltable.Lasting, // unknown variable
	1228: sqltable.Lasting, // not a session variable
	1229: sqltable.Lasting,
	1238: sqltable.Lasting, // read-only variable
	1298: sqltable.Lasting, // no such time zone

	// Data and tables.
	1153: sqltable.Lasting, // the row is longer than max_allowed_packet
	1242: sqltable.Taken,   // see OnConflict
	1265: sqltable.Lasting, // data that does not fit
	1267: sqltable.Lasting, // texts of two collations
	1348: sqltable.Lasting, // a column of a view that can't be written
	1364: sqltable.Lasting, // no value, and no default
	1366: sqltable.Lasting, // data that does not have the column's type
	1393: sqltable.Lasting, // a view of several tables
	1394: sqltable.Lasting,
	1442: sqltable.Lasting, // a trigger that changes its own table
	1449: sqltable.Lasting, // a view or trigger whose definer does not exist
	1471: sqltable.Lasting, // a view that can't be written
	1526: sqltable.Lasting, // no partition for the row
	1665: sqltable.Lasting, // binlog_format=STATEMENT
	1906: sqltable.Lasting, // a generated column
	3105: sqltable.Lasting,
	3819: sqltable.Lasting, // a check constraint
}

func (database) Fault(err error) sqltable.Fault {
	var e *mysql.MySQLError
	switch {
	case errors.As(err, &e):
		if f, known := faults[e.Number]; known {
			return f
		}
		if strings.Contains(e.Message, "max_allowed_packet") { // its number 1105 stands for any error
			return sqltable.Lasting
		}
		fault := sqltable.FaultOfState(string(e.SQLState[:]))
		if fault == sqltable.Unclear && e.Number == signalled {
			return sqltable.Lasting
		}
		return fault
	case errors.Is(err, mysql.ErrInvalidConn):
		return sqltable.Passing
	}
	for _, lasting := range []error{
		errEngine, errKey, mysql.ErrPktTooLarge,
		// The server has another version or configuration than the address expects.
		mysql.ErrNoTLS, mysql.ErrOldProtocol, mysql.ErrUnknownPlugin, mysql.ErrNativePassword, mysql.ErrOldPassword, mysql.ErrCleartextPassword,
	} {
		if errors.Is(err, lasting) {
			return sqltable.Lasting
		}
	}
	return sqltable.Unclear
}
