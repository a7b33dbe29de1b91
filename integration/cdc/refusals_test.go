//go:build servers

package cdc

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/weirtest"
)

// testRefusedTables: a table that can't be read is refused before anything is created on the server.
func (s *server) testRefusedTables(t *testing.T) {
	for _, c := range []struct {
		want, create string
		mended       bool // by the statement in the error
	}{
		{"there is no such table", "SELECT", false},
		{"no primary key", "CREATE TABLE @ (id bigint, n bigint)", false},
		{"an invalid", "CREATE TABLE @ (id bigint NOT NULL, n bigint) PARTITION BY RANGE (id); CREATE TABLE @_rest PARTITION OF @ DEFAULT; " +
			"ALTER TABLE ONLY @ ADD PRIMARY KEY (id)", false},
		{"a deferrable one", "CREATE TABLE @ (id bigint PRIMARY KEY DEFERRABLE, n bigint)", false},
		{"would hide the TRUNCATE", plain + " PARTITION BY RANGE (id); CREATE TABLE @_rest PARTITION OF @ DEFAULT; " +
			"CREATE PUBLICATION @ FOR TABLE @ WITH (publish_via_partition_root)", true},
		{"other tables inherit from it", plain + "; CREATE TABLE @_child () INHERITS (@)", false},
		{"it is not a table", "CREATE VIEW @ AS SELECT 1 AS id, 2 AS n", false},
		{"it has no column n", "CREATE TABLE @ (id bigint PRIMARY KEY)", false},
		{"column n is generated", "CREATE TABLE @ (id bigint PRIMARY KEY, n bigint GENERATED ALWAYS AS (id) STORED)", false},
		{"it is unlogged", plain + "; ALTER TABLE @ SET UNLOGGED", true},
		{"replica identity is not the primary key", plain + "; ALTER TABLE @ REPLICA IDENTITY NOTHING", true},
		{"publication @ exists", plain + "; CREATE PUBLICATION @ FOR TABLE @ WITH (publish = 'insert')", true},
		{"publication @ exists", plain + "; CREATE PUBLICATION @ FOR TABLE @ WHERE (id > 1)", true},
		{"publication @ exists, and lacks tables", plain + "; CREATE PUBLICATION @", true},
	} {
		tb := s.table(t, c.create)
		statement := tb.run().refused(c.want)
		published := s.value(t, tb.sql("SELECT true FROM pg_publication WHERE pubname = '@'")) != ""
		if tb.slot("true") != "" || published != strings.Contains(c.create, "PUBLICATION") {
			t.Errorf("%s: there is a slot or a publication", c.create)
		}
		if c.mended {
			tb.do(statement, threeRows)
			tb.run().stop(loadedThree...)
		}
	}
}

// testRights: one error has the statements for all missing rights.
func (s *server) testRights(t *testing.T) {
	tb := s.table(t, plain, threeRows, "CREATE ROLE @ LOGIN PASSWORD 'secret'",
		"ALTER TABLE @ ENABLE ROW LEVEL SECURITY", "CREATE POLICY p ON @ USING (id = 1)")
	tb.login = tb.name + ":secret"
	tb.do(tb.run().refused("may not read it"))
	tb.run().stop(loadedThree...)
}

func (s *server) testNoCheckpoints(t *testing.T) {
	s.table(t).run(weirtest.Setting("execution.checkpointing.interval", "0")).refused("no periodic checkpoints")
}

// testTraceless: what changes rows or hides changes without a trace in the log stops the job.
func (s *server) testTraceless(t *testing.T) {
	const exchange = "ALTER TABLE @ RENAME n TO x; ALTER TABLE @ RENAME id TO n; ALTER TABLE @ RENAME x TO id; "
	for _, c := range []struct{ name, do, want string }{
		{"truncate", "TRUNCATE @", "it was emptied with TRUNCATE"},
		{"rewrite", "ALTER TABLE @ ALTER n TYPE bigint USING n + 1", "column n changed and the table was rewritten"},
		{"rewrite_with_default", "ALTER TABLE @ ALTER id TYPE bigint USING id + 1", "column id changed and the table was rewritten"},
		{"type", "ALTER TABLE @ ALTER n TYPE numeric", "the type of column n changed from bigint to numeric, so"},
		{"enum_type", "ALTER TABLE @ ALTER mood DROP DEFAULT, ALTER mood TYPE text", "the type of column mood changed from @_mood to text, so"},
		{"key_type", "ALTER TABLE @ ALTER id TYPE numeric", "the type of key column id changed from bigint to numeric, so"},
		{"column", "ALTER TABLE @ DROP n, ADD n bigint DEFAULT 0", "column n (bigint) was replaced by another column of that name (bigint), so"},
		{"exchanged", full + "; " + exchange + "UPDATE @ SET id = 5; " + exchange, "has the names of columns id and n exchanged"},
		{"key", "ALTER TABLE @ DROP CONSTRAINT @_pkey, ADD PRIMARY KEY (n)", "the primary key changed from (id) to (n), so"},
		{"table", "ALTER TABLE @ RENAME TO @_old; CREATE TABLE @ (LIKE @_old INCLUDING ALL)", "the table's OID changed"},
		{"child", "CREATE TABLE @_child () INHERITS (@)", "another table inherits from it"},
		{"label", "ALTER TYPE @_mood RENAME VALUE 'glad' TO 'sad'", `of column mood changed from "glad" to "sad"`},
		{"identity", "CREATE UNIQUE INDEX @_n ON @ (n); ALTER TABLE @ REPLICA IDENTITY USING INDEX @_n; UPDATE @ SET id = 2", "lacks the old values of key column id"},
		{"unpublished", "ALTER PUBLICATION @ DROP TABLE @; DELETE FROM @; ALTER PUBLICATION @ ADD TABLE @", "the publication changed"},
		{"filtered", "ALTER PUBLICATION @ SET (publish = 'insert'); DELETE FROM @; ALTER PUBLICATION @ SET (publish = 'insert, update, delete, truncate')", "the publication changed"},
		{"younger_publication", "DROP PUBLICATION @; DELETE FROM @; CREATE PUBLICATION @ FOR TABLE @", "the publication "},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			tb := s.table(t, "CREATE TYPE @_mood AS ENUM ('glad')",
				"CREATE TABLE @ (id bigserial PRIMARY KEY, n bigint NOT NULL, mood @_mood DEFAULT 'glad')", "INSERT INTO @ VALUES (1, 10)")
			j := runSource(tb, sourceOf[int64, struct {
				N    int64
				Mood string
			}](tb))
			tb.catchUp(j.Job)
			tb.do(c.do)
			j.refused(c.want)
		})
	}
}

// testTakenSlot: a job without state does not take an existing slot. After the statements in the error it loads the table.
func (s *server) testTakenSlot(t *testing.T) {
	tb := s.table(t)
	savepoint := tb.run().stop(loadedThree...)
	statements := tb.run().refused("replication slot @ exists, and the job's state does not know it")
	tb.do("SELECT pg_drop_replication_slot('@')")
	tb.run(weirtest.From(savepoint)).refused("replication slot @ does not exist")
	if tb.slot("true") != "" {
		t.Error("the slot was created again")
	}
	tb.do("SELECT pg_create_logical_replication_slot('@', 'pgoutput')")
	tb.run(weirtest.From(savepoint)).refused("is behind replication slot @")
	tb.do(statements)
	tb.run().stop(loadedThree...)
}

// testBehind: a savepoint retains no log. A copy of the slot does.
func (s *server) testBehind(t *testing.T) {
	tb := s.table(t)
	j := tb.run()
	tb.catchUp(j.Job)
	tb.do("SELECT pg_copy_logical_replication_slot('@', '@_copy')")
	savepoint := j.Savepoint()
	tb.do("DELETE FROM @ WHERE id = 1")
	j.stop(append(loadedThree, "delete 1")...)
	tb.run(weirtest.From(savepoint)).refused("is behind replication slot @")

	j = runSource(tb, cdc.Table[int64, row](s.Database(tb.login), tb.name, tb.name+"_copy"), weirtest.From(savepoint))
	j.AwaitCaptured("table-print", 1)
	j.Cancel()
	if got := fmt.Sprint(texts(j.got)); got != "[delete 1]" {
		t.Errorf("with the copy of the slot: %s", got)
	}
}

// testRetainedCheckpoints: while a checkpoint is retained, the slot does not pass it. So a restore can fall
// back to it, and a new job that is rolled back has confirmed nothing.
func (s *server) testRetainedCheckpoints(t *testing.T) {
	tb := s.table(t)
	savepoint := tb.run().stop(loadedThree...)
	tb.do("DELETE FROM @ WHERE id = 1")
	before := tb.slot("confirmed_flush_lsn")
	v := &valve[change]{Source: sourceOf[int64, row](tb)}
	j := runSource(tb, weir.Source[change](v), weirtest.From(savepoint), weirtest.Setting("execution.checkpointing.num-retained", "1000"))
	j.AwaitCheckpoint(1)
	v.pass(t, j.Job, 1)
	j.AwaitCheckpoint(10)
	j.Cancel()
	tb.awaitReleased()
	// The first checkpoint, which is before the delete, may have confirmed the log of other tables.
	if changes := s.value(t, tb.sql("SELECT count(*) > 0 FROM pg_logical_slot_peek_binary_changes('@', NULL, NULL, 'proto_version', '1', 'publication_names', '@')")); changes != "true" {
		t.Errorf("the slot has moved from %s to %s, beyond the delete", before, tb.slot("confirmed_flush_lsn"))
	}
}

// testSecondJob: a second job from a savepoint does not get the slot of the first.
func (s *server) testSecondJob(t *testing.T) {
	tb := s.table(t)
	first := tb.run()
	tb.catchUp(first.Job)
	second := tb.run(weirtest.From(first.Savepoint())) // the table is quiet
	if cause := second.WaitFailed(); !strings.Contains(cause, "another job uses the slot") || len(second.got) > 0 {
		t.Errorf("the second job has emitted %d changes, and failed with %q", len(second.got), cause)
	}
	tb.do("DELETE FROM @ WHERE id = 1")
	first.stop(append(loadedThree, "delete 1")...)
}

func (s *server) testInvalidatedSlot(t *testing.T) {
	tb := s.table(t)
	savepoint := tb.run().stop(loadedThree...)
	s.set(t, "max_slot_wal_keep_size", "0")
	until(t, "the loss of the slot", func() bool {
		tb.do("UPDATE @ SET n = n + 1", "SELECT pg_switch_wal()", "CHECKPOINT")
		return tb.slot("wal_status") == "lost"
	})
	tb.run(weirtest.From(savepoint)).refused("the server has invalidated replication slot @")
}

// testRestoredDisk: a snapshot of the disk keeps the timeline and the slot, but its log takes another course.
func (s *server) testRestoredDisk(t *testing.T) {
	tb := s.table(t)
	savepoint := tb.run().stop(loadedThree...)
	s.ShutDown()
	restore := s.Backup()
	s.again()
	tb.do("CREATE TABLE @_other AS SELECT generate_series(1, 10000)", "DELETE FROM @ WHERE id = 1")
	savepoint = tb.run(weirtest.From(savepoint)).stop("delete 1")
	s.Kill()
	restore()
	s.again()
	tb.run(weirtest.From(savepoint)).refused("the server's log ends at")
	tb.do("DELETE FROM @ WHERE id = 2", "CREATE TABLE @_other AS SELECT generate_series(1, 50000)")
	for range 2 { // the first job leaves the slot as it is
		tb.run(weirtest.From(savepoint)).refused("the server's log differs from the one that the job has read")
	}
}

// testRestoredDuringLoad: the rows that the job has loaded are not those that the restored server has had.
func (s *server) testRestoredDuringLoad(t *testing.T) {
	tb := s.table(t)
	v := &valve[change]{Source: sourceOf[int64, row](tb)}
	j := runSource(tb, weir.Source[change](v))
	s.await(t, tb.sql("EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '@' AND confirmed_flush_lsn IS NOT NULL)"))
	j.AwaitCheckpoint(2)
	savepoint, _ := j.Stop()
	s.ShutDown()
	restore := s.Backup()
	s.again()
	tb.do("UPDATE @ SET n = 0")
	j = runSource(tb, weir.Source[change](v), weirtest.From(savepoint))
	v.pass(t, j.Job, 1)
	savepoint, _ = j.Stop()
	s.Kill()
	restore()
	s.again()
	tb.run(weirtest.From(savepoint)).refused("the server's log differs from the one that the job has read")
}

// testUndoneLoad: what a restore does not undo could keep a row that is deleted during the load.
func (s *server) testUndoneLoad(t *testing.T) {
	tb := s.table(t)
	tb.run(weirtest.Setting("execution.checkpointing.mode", "AT_LEAST_ONCE")).refused("set execution.checkpointing.mode to EXACTLY_ONCE")
	var savepoint []weirtest.Option
	for _, warns := range []bool{false, true} {
		log := &logged{TB: t}
		j := weirtest.Run(log, func(env *weir.Env) error {
			env.From("table", weir.Source[change](&valve[change]{Source: sourceOf[int64, row](tb)})).Print()
			return nil
		}, savepoint...)
		j.AwaitCheckpoint(2)
		saved, _ := j.Stop()
		if savepoint = []weirtest.Option{weirtest.From(saved)}; log.has("does not commit with checkpoints") != warns {
			t.Errorf("a warning about the sink is wanted: %t", warns)
		}
	}
}

// testReload: after each kind of break, the statements in the error and a new load make the changes amount to the table.
func (s *server) testReload(t *testing.T) {
	tb := s.table(t)
	run := func(opts ...weirtest.Option) *job[int64, row] {
		j := &job[int64, row]{tb: tb}
		j.Job = weirtest.Run(t, func(env *weir.Env) error {
			weir.WithOldRows("old", env.From("table", sourceOf[int64, row](tb))).Print()
			return nil
		}, append(opts, weirtest.Capture("old-print", &j.got), weirtest.Setting("parallelism.default", "1"))...)
		return j
	}
	savepoint := run().stop(loadedThree...)
	for _, c := range []struct {
		do, cause string
		want      []string
	}{
		{"DELETE FROM @ WHERE id > 1; SELECT pg_drop_replication_slot('@')", "does not exist", []string{"delete 2 was {2 20}", "delete 3 was {3 30}", "update 1 {1 10} was {1 10}"}},
		{"TRUNCATE @; INSERT INTO @ VALUES (4, 40)", "TRUNCATE", []string{"delete 1 was {1 10}", "insert 4 {4 40}"}},
	} {
		tb.do(c.do)
		tb.do(run(weirtest.From(savepoint)).refused(c.cause))
		j := run(weirtest.From(savepoint), weirtest.Setting("execution.state-recovery.reload", "table"))
		j.AwaitCaptured("old-print", len(c.want))
		tb.catchUp(j.Job)
		savepoint, _ = j.Stop()
		if got := slices.Sorted(slices.Values(texts(j.got))); !slices.Equal(got, c.want) {
			t.Errorf("after %s: got %q, want %q", c.do, got, c.want)
		}
		tb.awaitReleased()
	}
}

// testOtherServer: a replica is refused, also after its promotion with a new slot of the same name.
func (s *server) testOtherServer(t *testing.T) {
	tb := s.table(t)
	savepoint := tb.run().stop(loadedThree...)
	replica, _ := s.Replica(t)
	source := cdc.Table[int64, row](replica.Database(servers.SQLLogin), tb.name, tb.name)
	runSource(tb, source).refused("the server is a standby")
	replica.Promote()
	connect(t, replica).exec(t, tb.sql("SELECT pg_create_logical_replication_slot('@', 'pgoutput')"))
	runSource(tb, source, weirtest.From(savepoint)).refused("is behind replication slot @")
}
