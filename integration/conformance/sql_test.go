package conformance

import (
	"database/sql"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/mysql"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/integration/servers"
)

// dialect is a kind of database server.
type dialect struct {
	name     string // of its package
	start    func(testing.TB) *servers.SQL
	database func(address string) sqltable.Database
	// Statements with the user's name, and for alterUser the password.
	createUser []string
	alterUser  string
}

var dialects = []dialect{
	{"postgres", servers.StartPostgres, postgres.Database, []string{"CREATE USER %s SUPERUSER"}, "ALTER USER %s PASSWORD '%s'"},
	{"mysql", servers.StartMariaDB, mysql.Database, []string{"CREATE USER %s", "GRANT ALL ON weir.* TO %s"}, "ALTER USER %s IDENTIFIED BY '%s'"},
}

func sqlAdapters(owner *testing.T) (all []adapter) {
	for _, d := range dialects {
		start := shared(owner, d.start)
		if d.name == "postgres" {
			all = append(all, transactionsAdapter(start))
		}
		for _, mode := range []string{"insert", "upsert", "changes", "scan"} {
			all = append(all, adapter{
				name: d.name + "-" + mode, covers: []string{"sqltable", d.name}, replaces: mode == "upsert" || mode == "changes",
				deletes: mode == "changes", bounded: mode == "scan", tied: mode == "scan", exclusive: mode != "scan",
				open: func(t *testing.T, id string) *system { return openSQL(t, d, start(t), id, mode) },
			})
		}
	}
	return all
}

var loopbackAddress = regexp.MustCompile(`127\.0\.0\.1:\d+`)

func openSQL(t *testing.T, d dialect, server *servers.SQL, user, mode string) *system {
	connector, err := server.Database(servers.SQLLogin).Connector()
	check(t, err)
	admin := sql.OpenDB(connector)
	t.Cleanup(func() { admin.Close() })
	exec := func(statement string, args ...any) {
		_, err := admin.Exec(fmt.Sprintf(statement, args...))
		// In MySQL a backup locks each row of the fence table that it scans, also those that the sinks of
		// other runs are writing. The server then rolls back the statement or the sink's transaction.
		for err != nil && strings.Contains(err.Error(), "Deadlock found") {
			_, err = admin.Exec(fmt.Sprintf(statement, args...))
		}
		check(t, err)
	}
	for _, statement := range d.createUser {
		exec(statement, user)
	}
	proxy, _ := server.Far(t, servers.SQLLogin)
	database := func(b build) sqltable.Database {
		return d.database(loopbackAddress.ReplaceAllString(server.Address(user+":"+b.password), proxy.Address()))
	}
	key, opts := " PRIMARY KEY", []sqltable.SinkOption{sqltable.Upsert("id")}
	if mode == "insert" {
		key, opts = "", nil
	}
	amounts := []string{"amount", "cents"}
	if mode == "transactions" {
		amounts = amounts[:1]
	}
	s := &system{
		proxy:       proxy,
		setPassword: func(password string) { exec(d.alterUser, user, password) },
		create: func(table string) {
			exec("CREATE TABLE %s (id BIGINT NOT NULL%s, %s BIGINT)", table, key, strings.Join(amounts, " BIGINT, "))
		},
	}
	if mode == "scan" {
		s.add = func(table string, records []record) {
			var rows []string
			for _, r := range records {
				rows = append(rows, fmt.Sprintf("(%d, %d)", r.ID, r.Amount))
			}
			exec("INSERT INTO %s (id, amount) VALUES %s", table, strings.Join(rows, ", "))
		}
		s.read = func(b build) *weir.Stream[record] {
			db, rows := database(b), sqltable.SplitRows(50)
			return b.fromEither(sqltable.Scan[record](db, b.target, rows), sqltable.Scan[reordered](db, b.target, rows))
		}
		return s
	}
	s.write = func(b build, in *weir.Stream[record]) {
		if mode == "transactions" {
			b.transactionsToEither(in, database(b))
			return
		}
		if mode == "changes" {
			b.changesToEither(in, sqltable.ChangeSink[int64, record](database(b), b.target, opts...),
				sqltable.ChangeSink[int64, renamed](database(b), b.target, opts...))
			return
		}
		b.toEither(in, sqltable.Sink[record](database(b), b.target, opts...), sqltable.Sink[renamed](database(b), b.target, opts...))
	}
	s.backUp = func(table string) func() { return backUpTable(exec, user, table) }
	s.empty = func(table string) func() {
		exec("CREATE TABLE %s_removed AS SELECT * FROM %[1]s", table)
		exec("TRUNCATE %s", table)
		return func() {
			exec("INSERT INTO %s SELECT * FROM %[1]s_removed", table)
			exec("DROP TABLE %s_removed", table)
		}
	}
	s.published = func(table string) ([]record, error) { return selectAll(admin, table, amounts) }
	return s
}

// backUpTable is system.backUp. It includes the rows of the run id in the fence table, which all runs share,
// and the rows that the sinks of changes have there for the table.
func backUpTable(exec func(string, ...any), id, table string) (restore func()) {
	fence := fmt.Sprintf("weir_fence WHERE LEFT(operator, %d) = '%s_' OR operator IN ('public.%s', 'weir.%[3]s')", len(id)+1, id, table)
	exec("CREATE TABLE %s_rows AS SELECT * FROM %[1]s", table)
	exec("CREATE TABLE %s_fence AS SELECT * FROM %s", table, fence)
	return func() {
		exec("DELETE FROM %s", table)
		exec("DELETE FROM %s", fence)
		exec("INSERT INTO %s SELECT * FROM %[1]s_rows", table)
		exec("INSERT INTO weir_fence SELECT * FROM %s_fence", table)
		exec("DROP TABLE %s_rows, %[1]s_fence", table)
	}
}

func selectAll(db *sql.DB, table string, amounts []string) (all []record, err error) {
	rows, err := db.Query("SELECT id, COALESCE(" + strings.Join(amounts, ", ") + ", 0) FROM " + table)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var r record
		if err := rows.Scan(&r.ID, &r.Amount); err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, rows.Err()
}
