//go:build servers

package cdc

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/weirtest"
)

// TestNewerServers has the tests that need PostgreSQL 17 or 18.
func TestNewerServers(t *testing.T) {
	t.Parallel()
	start18 := servers.InstallPostgres(t, "18")
	for name, test := range map[string]func(*server, *testing.T){
		"awaited slots":       (*server).testAwaitedSlots,
		"awaited at shutdown": (*server).testAwaitedAtShutdown,
		"timeouts":            (*server).testTimeouts,
		"upgrade":             (*server).testUpgrade,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := logical(t, start18(t))
			t.Run("18", func(t *testing.T) { test(s, t) }) // its clean-up needs the server
		})
	}
}

// logical restarts a server so that it allows logical replication.
func logical(t *testing.T, plain *servers.SQL) *server {
	s := connect(t, plain)
	s.exec(t, "ALTER SYSTEM SET wal_level = logical")
	s.restart()
	return s
}

// testTimeouts sets each timeout for the server, the database and the role, and makes each connection of
// the source outlast them.
func (s *server) testTimeouts(t *testing.T) {
	tb := s.table(t, "CREATE TABLE @ (id bigint PRIMARY KEY, n bigint, ballast text)", "INSERT INTO @ SELECT generate_series(1, 50), 0",
		reader, "GRANT SELECT ON @ TO @", "CREATE PUBLICATION @ FOR TABLE @")
	tb.login = tb.name + ":secret"
	for _, kind := range []string{"transaction", "statement", "lock", "idle_session", "idle_in_transaction_session"} {
		set := " SET " + kind + "_timeout = "
		tb.do("ALTER ROLE weir"+set+"0", "ALTER SYSTEM"+set+"'1s'", "ALTER DATABASE weir"+set+"'1s'", "ALTER ROLE @"+set+"'1s'")
	}
	s.restart()
	const ended = "SELECT sessions_fatal + sessions_killed FROM pg_stat_database WHERE datname = 'weir'"
	outlast := func(since, condition string) {
		t.Helper()
		query := tb.sql("EXISTS (SELECT FROM pg_stat_activity WHERE usename = '@' AND " + condition + " AND now() - " + since + " > '1.5s')")
		until(t, condition, func() bool { return s.value(t, query) == "true" || s.value(t, ended) != "0" })
		if s.value(t, ended) != "0" {
			t.Fatalf("the server has ended a session while the test waited for %s", condition)
		}
	}

	older, err := s.db.Begin()
	if err == nil {
		_, err = older.Exec("SELECT pg_current_xact_id()")
	}
	if err != nil {
		t.Fatal(err)
	}
	defer older.Rollback() // if the test fails before the commit
	v := &valve[change]{Source: sourceOf[int64, row](tb, cdc.ChunkRows(10))}
	j := runSource(tb, weir.Source[change](v))
	outlast("xact_start", "wait_event = 'transactionid'") // the creation of the slot
	if err := older.Commit(); err != nil {
		t.Fatal(err)
	}
	outlast("state_change", "state = 'idle' AND query LIKE '%pg_logical_emit_message%'") // the load
	v.pass(t, j.Job, 50)
	v.allow(unlimited)
	tb.catchUp(j.Job)
	v.allow(0)
	tb.do("INSERT INTO @ SELECT i, 0, repeat('x', 1 << 16) FROM generate_series(51, 550) i")
	const blocked = "wait_event = 'WalSenderWriteData'"
	s.await(t, "EXISTS (SELECT FROM pg_stat_activity WHERE "+blocked+")")
	now := "'" + s.value(t, "now()") + "'"
	outlast(now, blocked+" AND backend_start < "+now) // the statistics do not count senders
	v.allow(unlimited)
	tb.catchUp(j.Job)
	if _, r := j.Stop(); len(j.got) != 550 || r.Restarts > 0 {
		t.Errorf("%d changes after %d restarts", len(j.got), r.Restarts)
	}
}

// testUpgrade takes tables from PostgreSQL 17 to the server, with the statements of the warning and the
// steps of the manual.
func (s *server) testUpgrade(t *testing.T) {
	const (
		warning   = "PostgreSQL 18"
		generated = " ADD twice bigint GENERATED ALWAYS AS (2 * n) STORED"
	)
	old := logical(t, servers.StartPostgresVersion(t, "17"))
	p := newShop(&table{server: old, t: t, name: "shop", login: servers.SQLLogin}, "a", "b", "c", "p")
	p.do(create("a", "b", "c"), partitioned, "INSERT INTO @_p VALUES (1, 0)", `CREATE PUBLICATION "An ""other"" one" FOR TABLE @_p`,
		"ALTER TABLE @_a REPLICA IDENTITY FULL", "ALTER TABLE @_b"+generated, "ALTER TABLE @_p"+generated, "ALTER TABLE @_c ADD gone int GENERATED ALWAYS AS (1) STORED",
		"ALTER TABLE @_c DROP gone, REPLICA IDENTITY FULL")
	p.start(unlimited).finish()
	if got := p.monitor.warned(warning); len(got) > 0 {
		t.Errorf("no table has both FULL and a generated column, and the source warns: %q", got)
	}
	p.catchUp(p.start(unlimited).job)
	p.do("ALTER TABLE @_a" + generated)
	p.monitor.awaitWarning(t, "table shop_a: after an upgrade to "+warning)
	p.do("ALTER TABLE @_p0 REPLICA IDENTITY FULL")
	p.monitor.awaitWarning(t, "table shop_a, shop_p: after an upgrade to "+warning)
	p.finish().start(unlimited).finish()
	statements := statementsOf(p.monitor.awaitWarning(t, warning))

	p.do("SELECT pg_drop_replication_slot('@')")
	old.UpgradeTo(s.SQL)
	s.db.SetMaxIdleConns(0) // they lead to the old process
	p.server = s
	updates := []string{"UPDATE @_a SET n = n + 1", "DELETE FROM @_p"}
	for _, update := range updates {
		if _, err := s.db.Exec(p.sql(update)); !strings.Contains(fmt.Sprint(err), "42P10") {
			t.Errorf("%s after the upgrade: %v", update, err)
		}
	}
	p.do("UPDATE @_b SET n = 0", "UPDATE @_c SET n = 0")
	p.do(statements...)
	p.do(updates...)
	p.start(unlimited, weirtest.Setting("execution.state-recovery.reload", "shop"))
	p.catchUp(p.job)

	p.do("ALTER TABLE @_c ADD virtual int GENERATED ALWAYS AS (1) VIRTUAL")
	p.do(statementsOf(p.monitor.awaitWarning(t, "column virtual is a virtual generated one"))...)
	p.do("UPDATE @_c SET n = 1")
	if got := p.finish().monitor.warned(warning); len(got) > 0 {
		t.Errorf("the source warns after the upgrade: %q", got)
	}
}
