package servers

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Pair is a PostgreSQL server with a synchronous standby. Both allow logical replication, and have
// the default limits of connections, slots and senders.
type Pair struct {
	Primary, Standby *SQL
	// SyncsSlots reports whether the standby keeps copies of failover slots, which needs version 17.
	SyncsSlots bool

	t testing.TB
}

// createStandbySlot creates the physical slot from which the other server reads.
const createStandbySlot = "SELECT pg_create_physical_replication_slot('standby', true)"

// NewPair restarts a PostgreSQL server, and gives it a standby. Both have the settings for both roles.
func NewPair(t testing.TB, primary *SQL) *Pair {
	t.Helper()
	p := &Pair{Primary: primary, t: t}
	p.SyncsSlots = primary.check("current_setting('server_version_num')::int >= 170000") == nil
	primary.mustExec(createStandbySlot)
	primary.set("wal_level = logical", "hot_standby_feedback = on", "primary_slot_name = standby")
	primary.ShutDown()
	primary.Start()
	p.Standby, _ = primary.Replica(t)
	p.configure(p.Primary, p.Standby)
	p.configure(p.Standby, p.Primary)
	p.AwaitStandby()
	return p
}

// configure lets s wait for other while it is the primary, and follow other while it is the standby.
func (p *Pair) configure(s, other *SQL) {
	settings := []string{
		fmt.Sprintf("primary_conninfo = '%s&application_name=standby'", other.Address(SQLLogin)),
		"synchronous_standby_names = standby",
		"wal_retrieve_retry_interval = '100ms'", // commits would wait for 5 s after each restart
	}
	if p.SyncsSlots {
		settings = append(settings, "sync_replication_slots = on")
	}
	s.set(settings...)
	if s == p.Primary {
		p.holdSlotsBack(s)
	}
}

// holdSlotsBack lets the failover slots of s send only what its standby has.
func (p *Pair) holdSlotsBack(s *SQL) {
	if p.SyncsSlots {
		s.set("synchronized_standby_slots = standby")
	}
}

// Address returns a connection string with both hosts for a login, user:password.
func (p *Pair) Address(login string) string {
	return strings.Replace(p.Primary.Address(login), "/weir?", fmt.Sprintf(",127.0.0.1:%d/weir?", p.Standby.port), 1)
}

// AwaitStandby waits until the standby is synchronous, and the primary has its feedback.
func (p *Pair) AwaitStandby() {
	p.t.Helper()
	p.Primary.awaitTrue(`EXISTS (SELECT FROM pg_stat_replication JOIN pg_replication_slots ON pid = active_pid
		WHERE sync_state = 'sync' AND slot_name = 'standby' AND xmin IS NOT NULL)`)
}

// SyncNewSlot calls create, which makes a client create a failover slot, and waits until the standby
// has a usable copy. A standby can't use a slot that begins before its own position until the client
// has advanced it. So the standby replays nothing until it has seen the slot. Writers must not
// start before create.
func (p *Pair) SyncNewSlot(slot string, create func()) {
	p.t.Helper()
	p.Standby.server.await(p.pauseReplay)
	create()
	p.awaitCopy(slot, "catalog_xmin IS NOT NULL")
	p.Standby.mustExec("SELECT pg_wal_replay_resume()")
	p.AwaitSynced(slot)
}

// pauseReplay pauses the standby, provided that its feedback is current. A new slot inherits the xmin
// of that feedback.
func (p *Pair) pauseReplay() error {
	p.Standby.mustExec("SELECT pg_wal_replay_pause()", "SELECT pg_reload_conf()") // a reload sends feedback
	p.Standby.awaitTrue("pg_get_wal_replay_pause_state() = 'paused'")
	err := p.Primary.check("(SELECT age(xmin) = 0 FROM pg_replication_slots WHERE slot_name = 'standby')")
	if err != nil {
		p.Standby.mustExec("SELECT pg_wal_replay_resume()")
	}
	return err
}

// AwaitSynced waits until the standby has a copy of a failover slot that outlasts a promotion.
func (p *Pair) AwaitSynced(slot string) {
	p.t.Helper()
	p.awaitCopy(slot, "synced AND NOT temporary AND invalidation_reason IS NULL")
}

// awaitCopy waits until the standby's copy of a slot meets a condition. It does what the servers
// would do within 30 s: it logs a point to which the slot can advance, and wakes the worker that copies.
func (p *Pair) awaitCopy(slot, condition string) {
	p.t.Helper()
	p.Standby.server.await(func() error {
		p.Primary.mustExec("SELECT pg_log_standby_snapshot()")
		p.Standby.mustExec("SELECT pg_reload_conf()")
		return p.Standby.check(fmt.Sprintf("EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '%s' AND %s)", slot, condition))
	})
}

// SwitchOver shuts the primary down, promotes the standby, and starts the old primary as its standby.
func (p *Pair) SwitchOver() {
	p.t.Helper()
	p.Standby.mustExec(createStandbySlot)
	p.holdSlotsBack(p.Standby)
	p.AwaitStandby()
	p.Primary.ShutDown()
	p.promote()
	p.Standby.demote()
	p.Standby.Start()
	p.AwaitStandby()
}

// Disconnect lets the primary continue without the standby, which has all commits so far and gets
// no later one.
func (p *Pair) Disconnect() {
	p.t.Helper()
	p.Primary.mustExec("CREATE TABLE disconnected ()") // its commit waits for the standby
	p.Standby.set("primary_conninfo = ''", "synchronous_standby_names = ''")
	p.Primary.set("synchronous_standby_names = ''")
	if p.SyncsSlots {
		p.Primary.set("synchronized_standby_slots = ''")
	}
	p.Standby.awaitTrue("NOT EXISTS (SELECT FROM pg_stat_wal_receiver)")
}

// FailOver kills the primary after Disconnect, and promotes the standby.
func (p *Pair) FailOver() {
	p.t.Helper()
	p.Primary.Kill()
	p.promote()
}

func (p *Pair) promote() {
	p.Standby.Promote()
	p.Primary, p.Standby = p.Standby, p.Primary
}

// demote makes a standby of a server that was shut down. Like pg_rewind it removes the slots, because
// a standby does not copy a slot whose name is taken.
func (s *SQL) demote() {
	s.t.Helper()
	data := s.command[slices.Index(s.command, "-D")+1]
	slots, _ := filepath.Glob(filepath.Join(data, "pg_replslot", "*")) // the pattern is valid
	for _, slot := range slots {
		if err := os.RemoveAll(slot); err != nil {
			s.t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(data, "standby.signal"), nil, 0o666); err != nil {
		s.t.Fatal(err)
	}
}

// set changes settings of a PostgreSQL server, each given as "name = value".
func (s *SQL) set(settings ...string) {
	s.t.Helper()
	var statements []string
	for _, setting := range settings {
		statements = append(statements, "ALTER SYSTEM SET "+setting)
	}
	s.mustExec(append(statements, "SELECT pg_reload_conf()")...)
}

func (s *SQL) mustExec(statements ...string) {
	s.t.Helper()
	if err := Exec(s.Database(SQLLogin), statements...); err != nil {
		s.t.Fatal(err)
	}
}

// awaitTrue waits until a condition in SQL holds.
func (s *SQL) awaitTrue(condition string) {
	s.t.Helper()
	s.server.await(func() error { return s.check(condition) })
}

// check returns an error unless a condition in SQL holds.
func (s *SQL) check(condition string) error {
	c, err := s.Database(SQLLogin).Connector()
	if err != nil {
		return err
	}
	db := sql.OpenDB(c)
	defer db.Close()
	if err := db.QueryRow("SELECT 1 WHERE " + condition).Scan(new(int)); err != nil {
		return fmt.Errorf("check %s: %w", condition, err)
	}
	return nil
}
