//go:build servers

package cdc

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/integration/servers"
)

const awaitedSetting = "synchronized_standby_slots"

// testAwaitedSlots: the source names each kind of slot that makes the server hold back the log, and
// continues after the printed statements.
func (s *server) testAwaitedSlots(t *testing.T) {
	tb := s.table(t, plain, "CREATE ROLE @ LOGIN REPLICATION PASSWORD 'secret'", "GRANT SELECT ON @ TO @",
		"CREATE PUBLICATION @ FOR TABLE @", "ALTER ROLE @ SET client_min_messages = error")
	tb.login = tb.name + ":secret"
	s.set(t, awaitedSetting, "absent")
	source, m := withMonitor(sourceOf[int64, row](tb))
	j := runSource(tb, source)
	m.awaitWait(t, "slot absent does not exist") // from the start

	tb.do("SELECT pg_create_physical_replication_slot('invalid', true)")
	reset := s.set(t, "idle_replication_slot_timeout", "1s")
	until(t, "the invalidation", func() bool {
		tb.do("CHECKPOINT")
		return s.value(t, "SELECT invalidation_reason FROM pg_replication_slots WHERE slot_name = 'invalid'") != ""
	})
	reset()
	tb.do("SELECT pg_create_physical_replication_slot('idle', true)", "SELECT pg_create_physical_replication_slot('unused')",
		"SELECT pg_create_logical_replication_slot('logical', 'pgoutput')")
	s.hangingStandby(t, "hung")

	var want []string
	for i, c := range []struct{ setting, want string }{
		{`Invalid`, "slot invalid is invalidated"},
		{`idle`, "slot idle has no standby connected"},
		{`"unused" ,absent`, "slot unused has no standby connected, and slot absent does not exist"},
		{`logical`, "slot logical is not a physical one"},
		{`hung`, "slot hung does not advance"},
	} {
		s.set(t, awaitedSetting, c.setting)
		tb.do(fmt.Sprintf("INSERT INTO @ VALUES (%d, 0)", i))
		want = append(want, fmt.Sprintf("insert %d {%[1]d 0}", i))
		tb.do(statementsOf(m.awaitWait(t, c.want))...)
		m.awaitWait(t, "")
		j.AwaitCaptured("table-print", len(want))
	}
	j.stop(want...)
}

// hangingStandby creates a physical slot, and connects a client to it that confirms nothing.
func (s *server) hangingStandby(t *testing.T, slot string) {
	from := s.value(t, "SELECT lsn FROM pg_create_physical_replication_slot('"+slot+"', true)")
	conn, err := pgconn.Connect(t.Context(), s.Address(servers.SQLLogin)+"&replication=true&wal_sender_timeout=0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Conn().Close() })
	conn.Exec(t.Context(), "START_REPLICATION SLOT "+slot+" PHYSICAL "+from)
	s.await(t, "SELECT active FROM pg_replication_slots WHERE slot_name = '"+slot+"'")
}

// testAwaitedAtShutdown: a server that shuts down ends a sender that waits for a slot with an error. The job continues.
func (s *server) testAwaitedAtShutdown(t *testing.T) {
	tb := s.table(t, plain, threeRows, "SELECT pg_create_physical_replication_slot('down', true)")
	j := tb.run()
	tb.catchUp(j.Job)
	for i, slot := range []string{"absent", "down"} {
		reset := s.set(t, awaitedSetting, slot)
		tb.do(fmt.Sprint("DELETE FROM @ WHERE id = ", i+1))
		s.await(t, "EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'WaitForStandbyConfirmation')")
		s.ShutDown()
		s.again()
		reset()
		tb.catchUp(j.Job)
	}
	if _, r := j.Stop(); r.Restarts > 0 || len(j.got) != 5 {
		t.Errorf("%q after %d restarts", texts(j.got), r.Restarts)
	}
}

// testAwaitedAfterFailover: a standby has the setting of its primary, but not the slot that it names.
// The printed statement keeps the slots that work.
func (r *replicated) testAwaitedAfterFailover() {
	r.source.allow(unlimited)
	source, m := withMonitor(weir.Source[change](r.source))
	j := runSource(r.table, source)
	r.catchUp(j.Job)
	r.pair.AwaitSynced(r.name)
	r.exec(r.t, "ALTER SYSTEM SET "+awaitedSetting+" = 'absent, standby'", "SELECT pg_reload_conf()")
	wait := m.awaitWait(r.t, "slot absent does not exist")
	r.do(statementsOf(wait)...)
	m.awaitWait(r.t, "")
	if got := r.value(r.t, "current_setting('"+awaitedSetting+"')"); got != "standby" || strings.Contains(wait, "slot standby") {
		r.t.Errorf("the setting is %q after the statements in %q", got, wait)
	}

	r.pair.Disconnect()
	connect(r.t, r.pair.Standby).exec(r.t, "ALTER SYSTEM SET "+awaitedSetting+" = standby", "SELECT pg_reload_conf()")
	r.failOver()
	r.do("DELETE FROM @ WHERE id = 1")
	r.do(statementsOf(m.awaitWait(r.t, "slot standby does not exist"))...)
	j.stop(r.loadAnd("delete 1")...)
}
