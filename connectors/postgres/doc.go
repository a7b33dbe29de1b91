// Package postgres connects package sqltable, which has the sources, sinks and lookups, to
// databases of PostgreSQL.
//
//	shop := postgres.Database("postgres://weir:secret@db:5432/shop?sslmode=verify-full")
//	totals.To("totals", sqltable.Sink[Total](shop, "totals", sqltable.Upsert("user_id")))
//
// The address has the form of libpq. Parameters follow a question mark: sslmode, search_path, or
// any session setting. To find the primary among several hosts, write
// db1,db2/shop?target_session_attrs=read-write. Addresses are never logged, because they contain a
// password. The server needs no settings, and package sqltable lists the permissions.
//
// # Settings of its sessions
//
// idle_in_transaction_session_timeout is a minute: if a host is lost within a transaction, its
// locks are held for that time. lock_timeout is half a minute, so that waiting for a lock ends with
// an error. The address can set other values. Both are also set in each transaction, because a
// pooler such as PgBouncer refuses or ignores session settings. A sink turns
// statement_timeout and transaction_timeout off in its transactions, unless the address sets them.
//
// PgBouncer needs the pool_mode session or transaction. In place of search_path in the address,
// write the schema in front of the table, or use ALTER ROLE.
// default_query_exec_mode=cache_statement needs PgBouncer 1.21 with max_prepared_statements.
//
// # Values
//
//   - Names are case-sensitive: a column that was created as "UserID" needs the tag sql:"UserID".
//   - A column of integers refuses a fraction. Texts and jsonb can't contain \u0000.
//   - A time.Time has all years of the server; its year 0 is 1 BC. Only a string holds infinity.
//   - A slice is an array. Slices, maps and structs can be written to json and jsonb.
//   - A time.Duration is an interval, or nanoseconds in a bigint, unless default_query_exec_mode is
//     exec or simple_protocol. A day is read as 24 hours, and an interval with months is refused.
//
// The package is tested with PostgreSQL 15 and PgBouncer 1.18.
package postgres
