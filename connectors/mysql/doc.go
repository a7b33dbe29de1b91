// Package mysql connects package sqltable, which has the sources, sinks and lookups, to databases
// of MySQL and MariaDB.
//
//	shop := mysql.Database("weir:secret@tcp(db:3306)/shop")
//	totals.To("totals", sqltable.Sink[Total](shop, "totals", sqltable.Upsert("user_id")))
//
// The address has the form of github.com/go-sql-driver/mysql. Parameters follow a question mark:
// tls=true, or any session variable. Addresses are never logged, because they contain a password.
//
// # Settings of the server
//
// Tables must use InnoDB, which is checked. binlog_format must be ROW or MIXED, as it is by
// default, because sinks write with READ COMMITTED to avoid deadlocks. max_allowed_packet must be
// longer than the longest row. Package sqltable lists the permissions.
//
// # Settings of its sessions
//
// wait_timeout is a minute: if a host is lost within a transaction, its locks are held for that
// time. innodb_lock_wait_timeout and lock_wait_timeout are half a minute, so that waiting for a
// lock ends with an error. sql_mode is strict: values that do not fit are refused. time_zone is
// UTC, so that DATETIME and TIMESTAMP columns have the same times. The address can set each of them
// to another value. An upsert by an AUTO_INCREMENT column adds NO_AUTO_VALUE_ON_ZERO to sql_mode,
// so that 0 is a key like any other. A sink turns MariaDB's max_statement_time off, unless the
// address sets it.
//
// A proxy that shares sessions must keep these variables for each client. For ProxySQL, keep
// mysql-set_query_lock_on_hostgroup on, make the primary's group the default_hostgroup of Weir's
// user, and send none of its queries to another group. Proxies are not tested.
//
// # Values
//
//   - An upsert fails the job if the record has the value of another row in a second unique key,
//     because the server would change that row.
//   - The server rounds a fraction in a column of integers: 1.5 becomes 2 in a BIGINT.
//   - Slices, maps and structs need the methods of driver.Valuer and sql.Scanner, except for []byte
//     and time.Time.
//   - The zero time.Time is 0000-00-00. If sql_mode forbids that date, it is written as 0001-01-01.
//   - A time.Duration is a number of nanoseconds for a BIGINT. A TIME column refuses it.
//   - A lookup of the number 12 finds the texts "12" and "012", but not "12ab". The server can't
//     use the index of a text column for a number, so use a string key there.
//
// The package is tested with MariaDB 10.11 and MySQL 8.0.29.
package mysql
