//go:build servers

package cdc

import (
	"database/sql"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/weirtest"
)

// testInvisibleCommit: a commit that waits for a standby is logged before the slot's start, and not
// visible yet. The load must wait for it.
func (s *server) testInvisibleCommit(t *testing.T) {
	tb := s.table(t, plain)
	reset := s.set(t, "synchronous_standby_names", "absent")
	begin := func() (tx *sql.Tx, awaited string) {
		tx, err := s.db.Begin()
		if err == nil {
			err = tx.QueryRow("SELECT pg_current_xact_id()::text, set_config('synchronous_commit', 'local', true)").Scan(&awaited, new(string))
		}
		if err != nil {
			t.Fatal(err)
		}
		return tx, "EXISTS (SELECT FROM pg_locks WHERE NOT granted AND transactionid::text = '" + awaited + "')"
	}
	commit := func(tx *sql.Tx) {
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
	}
	a, awaitsA := begin()
	j := tb.run()
	s.await(t, awaitsA)
	b, awaitsB := begin()
	commit(a)
	s.await(t, awaitsB)
	inserted := make(chan error)
	go func() {
		_, err := s.db.Exec(tb.sql(threeRows))
		inserted <- err
	}()
	s.await(t, "EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep')")
	commit(b)
	// The source either waits, or has wrongly finished its load.
	s.await(t, "EXISTS (SELECT FROM pg_stat_activity WHERE application_name = 'weir' AND (query LIKE '%pg_snapshot_xmin%' OR query LIKE 'START_REPLICATION%'))")
	reset()
	if err := <-inserted; err != nil {
		t.Fatal(err)
	}
	j.stop(loadedThree...)
}

// testAnyStandby: beside a healthy standby the source does not block commits, although the setting matches it.
func (s *server) testAnyStandby(t *testing.T) {
	tb := s.table(t)
	v := &valve[change]{Source: sourceOf[int64, row](tb), left: 3}
	j := runSource(tb, weir.Source[change](v))
	tb.catchUp(j.Job) // it comes first among the candidates
	s.Replica(t)
	s.set(t, "synchronous_standby_names", "*")
	s.await(t, "EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = 'sync' AND application_name <> 'weir')")
	tb.do("DELETE FROM @ WHERE id = 1", "DELETE FROM @ WHERE id = 2") // the job takes neither
	s.await(t, "SELECT flush_lsn IS NULL FROM pg_stat_replication WHERE application_name = 'weir'")
	v.allow(unlimited)
	savepoint := j.stop(append(loadedThree, "delete 1", "delete 2")...)

	log := &logged{TB: t}
	weirtest.Run(log, func(env *weir.Env) error {
		env.From("table", sourceOf[int64, row](tb)).Print()
		return nil
	}, weirtest.From(savepoint), weirtest.Capture("table-print", new([]change)))
	until(t, "the warning", func() bool { return log.has("list the real standbys by name") })
}

// testQuietTable: the slot of a table without changes lets go of the log of other tables.
func (s *server) testQuietTable(t *testing.T) {
	tb := s.table(t)
	j := tb.run()
	tb.catchUp(j.Job)
	tb.do("CREATE TABLE @_other AS SELECT generate_series(1, 10000)")
	end := s.value(t, "pg_current_wal_lsn()")
	until(t, "the release of the log", func() bool {
		tb.do("CHECKPOINT") // it logs a point from which decoding can restart, as the server does every 15 s
		tb.catchUp(j.Job)
		return tb.slot("restart_lsn >= '"+end+"'") == "true"
	})
	j.stop(loadedThree...)
}

// testRetained: the gauge has what the slot retains, in one subtask.
func (s *server) testRetained(t *testing.T) {
	tb := s.table(t, plain, "SELECT pg_create_logical_replication_slot('@', 'pgoutput')", "INSERT INTO @ SELECT i, 0 FROM generate_series(1, 10000) i")
	var gauges []*operator.Gauge
	var readers []operator.Reader[change]
	for subtask := range 2 {
		rt := &operator.Runtime{Context: t.Context(), Subtask: subtask, Gauges: func(g *operator.Gauge) {
			if g.Name() == "weir.retained-log-bytes" {
				gauges = append(gauges, g)
			}
		}}
		r, err := sourceOf[int64, row](tb).NewReader(&operator.SourceContext{Runtime: rt})
		if err != nil || r.Start(nil, func() {}) != nil {
			t.Fatal("the reader does not start: ", err)
		}
		defer r.Close()
		readers = append(readers, r)
	}
	if len(gauges) != 1 {
		t.Fatalf("%v", gauges)
	}
	until(t, "the gauge", func() bool { return readers[0].(operator.Preparer).Prepare(1) == nil && gauges[0].Value() > 500000 })
}

// testBackPressure: a job that takes nothing keeps its stream alive, and does not block a shutdown.
func (s *server) testBackPressure(t *testing.T) {
	tb := s.table(t, "CREATE TABLE @ (id bigint PRIMARY KEY, n bigint, ballast text)")
	v := &valve[change]{Source: sourceOf[int64, row](tb)}
	j := runSource(tb, weir.Source[change](v))
	tb.catchUp(j.Job)
	tb.do("INSERT INTO @ SELECT i, 0, repeat('x', 1 << 16) FROM generate_series(1, 500) i")
	s.await(t, "EXISTS (SELECT FROM pg_stat_activity WHERE wait_event ILIKE 'WalSenderWriteData')")
	for range 2 {
		now := s.value(t, "now()")
		s.await(t, "SELECT reply_time > '"+now+"' FROM pg_stat_replication WHERE application_name = 'weir'")
	}
	s.ShutDown()
	s.again()
	v.allow(unlimited)
	tb.catchUp(j.Job)
	s.ShutDown() // now with a job that has read everything
	s.again()
	tb.catchUp(j.Job)
	if _, r := j.Stop(); len(j.got) != 500 {
		t.Errorf("%d changes after %d restarts", len(j.got), r.Restarts)
	}
}
