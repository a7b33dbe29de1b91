//go:build servers

package connectors

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/connectors/mysql"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

func TestMariaDB(t *testing.T)  { runSQLSuite(t, servers.StartMariaDB) }
func TestMySQL(t *testing.T)    { runSQLSuite(t, servers.StartMySQL) }
func TestPostgres(t *testing.T) { runSQLSuite(t, servers.StartPostgres) }

// connect gives a server the connections of the test.
func connect(t *testing.T, on *servers.SQL) *server {
	c, err := on.Database(servers.SQLLogin).Connector()
	if err != nil {
		t.Fatal(err)
	}
	s := &server{SQL: on, db: sql.OpenDB(c)}
	t.Cleanup(func() { _ = s.db.Close() })
	return s
}

// runSQLSuite starts a server and runs all SQL tests against it.
func runSQLSuite(t *testing.T, start func(testing.TB) *servers.SQL) {
	t.Parallel() // the suites mostly wait
	s := connect(t, start(t))
	s.exec(t, "CREATE USER reader IDENTIFIED BY 'r'")
	t.Run("zombie", s.testZombie)
	t.Run("rescale", s.testRescale)
	t.Run("older snapshot", s.testOlderSnapshot)
	t.Run("fork", s.testFork)
	t.Run("killed at commit", s.testKilledAtCommit)
	t.Run("deadlock", s.testDeadlock)
	t.Run("locked", s.testLockTimeout)
	t.Run("schema and permission changes", s.testChangesBeforeCommit)
	t.Run("lost commit", s.testLostCommit)
	t.Run("copy behind", s.testCopyBehind)
	t.Run("copy without the job", s.testCopyWithoutJob)
	t.Run("copy of a scanned table", s.testScanOnCopy)
	t.Run("drill", s.testDrill)
	t.Run("transient errors", s.testTransientErrors)
	t.Run("fatal errors", s.testFatalErrors)
	t.Run("values", s.testValues)
	t.Run("conversions", s.testConversions)
	t.Run("scan", s.testScan)
	t.Run("skip filter", s.testScanSkipFilter)
	t.Run("key types", s.testKeyTypes)
	t.Run("lookup", s.testLookup)
	t.Run("equal keys", s.testEqualKeys)
	t.Run("last record wins", s.testLastRecordWins)
	t.Run("changes in random order", s.testRandomChanges)
	t.Run("changes with odd keys", s.testKeysOfChanges)
	t.Run("changes that are refused", s.testRefusedChanges)
	t.Run("changes that are superseded", s.testSupersededChanges)
	t.Run("risks of changes", s.testRisksOfChanges)
	t.Run("parent first", s.testParentFirst)
	t.Run("freed value", s.testFreedValue)
	t.Run("lookup of NULL", s.testLookupOfNull)
	t.Run("trigger", s.testTrigger)
	t.Run("refused at write", s.testRefusedAtWrite)
	t.Run("type matrix", s.testTypeMatrix)
	t.Run("refused at commit", s.testRefusedAtCommit)
	t.Run("rival upserts", s.testRivalUpserts)
	t.Run("waiting", s.testWaiting)
	t.Run("denied reads", s.testDeniedReads)
	t.Run("dates", s.testDates)
	t.Run("copied dates", s.testCopiedDates)
	t.Run("odd dates", s.testOddDates)
	t.Run("impossible keys", s.testImpossibleKeys)
	t.Run("planned types", s.testPlannedTypes)
	t.Run("composite key", s.testCompositeKey)
	t.Run("odd names", s.testOddNames)
	t.Run("emptied", s.testEmptied)
	t.Run("changed by a lookup", s.testChangedByLookup)
	if s.Name == "postgres" {
		t.Run("blame", s.testBlame)
		t.Run("random rows", s.testRandomRows)
		t.Run("transactions", s.testTransactions)
	}
	if s.Name != "postgres" {
		t.Run("dates with loc", s.testDatesWithLoc)
		t.Run("key zero", s.testKeyZero)
		t.Run("padded key", s.testPaddedKey)
		t.Run("lookup of another type", s.testLookupOfAnotherType)
	}
	t.Run("job", s.testJob)
	if s.Name == "postgres" {
		t.Run("pooler", s.testPooler)
		t.Run("failover", s.testFailover)
	}
	if s.Name == "mysql" { // MariaDB behaves the same, but has no binary log by default
		t.Run("xa", s.testXA)
	}
}

// testZombie checks fencing. A replaced attempt that is still running must not commit a checkpoint
// later than the one that the job restarted from, and an attempt of the old incarnation that starts
// late must be refused.
func (s *server) testZombie(t *testing.T) {
	s.create(t, "zombie", plainColumns)
	sink, disk := sqltable.Sink[Row](s.Database(servers.SQLLogin), "zombie"), &memoryFiles{}
	dead := must(startAttempt(t, sink, disk, attemptID{"j", 1, 0, 2}))
	other := must(startAttempt(t, sink, disk, attemptID{"j", 1, 1, 2}))
	fifth := []*metapb.SubtaskSnapshot{dead.snapshot(5, row(1)), other.snapshot(5, row(2))}
	dead.snapshot(6, row(3))
	other.snapshot(6, row(4))
	successor := must(startAttempt(t, sink, disk, attemptID{"j", 2, 0, 1}, fifth...)) // with a lower parallelism
	for _, a := range []*attempt{dead, other} {
		if err := a.commit(6); err == nil || !strings.Contains(err.Error(),
			"a newer attempt of the job writes to the table: it has number 2, this one 1") {
			t.Errorf("commit of a replaced attempt: %v", err)
		}
	}
	successor.mustCommit(5)
	s.checkIDs(t, "after a restart from the fifth checkpoint", "zombie", 1, 2)
	if err := dead.commit(5); err != nil { // this batch is already in the table
		t.Error(err)
	}
	if _, err := startAttempt(t, sink, disk, attemptID{"j", 1, 2, 3}, fifth...); err == nil ||
		!strings.Contains(err.Error(), "newer attempt") {
		t.Errorf("late start of a replaced attempt: %v", err)
	}
	successor.snapshot(7, row(3), row(4))
	successor.mustCommit(7)
	s.checkIDs(t, "in the end", "zombie", 1, 2, 3, 4)
}

// testRescale checks that each prepared batch is written exactly once when the parallelism changes
// between its preparation and its commit, whatever other subtasks have written meanwhile.
func (s *server) testRescale(t *testing.T) {
	s.create(t, "rescaled", plainColumns)
	sink, disk := sqltable.Sink[Row](s.Database(servers.SQLLogin), "rescaled"), &memoryFiles{}
	var from []*metapb.SubtaskSnapshot
	var want []int64
	id, next := stream.CheckpointID(0), int64(0)
	for round, parallelism := range []int{3, 2, 4, 1, 3} {
		var all []*attempt
		for i := range parallelism {
			all = append(all, must(startAttempt(t, sink, disk, attemptID{"r", uint64(round + 1), i, parallelism}, from...)))
		}
		slices.Reverse(all) // higher subtask indexes commit first
		for _, a := range all {
			if id > 0 {
				a.mustCommit(id)
			}
		}
		for range 2 { // two checkpoints without a completion notification
			id++
			from = nil
			for _, a := range all {
				next++
				want = append(want, next)
				from = append(from, a.snapshot(id, row(next)))
			}
		}
		if round%2 == 1 { // one subtask is notified of the first of them
			all[0].mustCommit(id - 1)
		}
	}
	last := must(startAttempt(t, sink, disk, attemptID{"r", 9, 0, 1}, from...))
	last.mustCommit(id)
	last.mustCommit(id)
	s.checkIDs(t, "in the end", "rescaled", want...)
	if got := s.read(t, "SELECT subtask FROM weir_fence WHERE job = 'r'"); !slices.Equal(got,
		[]string{"-1", "0", "1", "2", "3"}) {
		t.Errorf("the fence has rows for %q", got)
	}
}

// testOlderSnapshot checks that a job that starts from an older snapshot does not write that
// snapshot's batch again, and that with Upsert its later results replace the existing rows.
func (s *server) testOlderSnapshot(t *testing.T) {
	s.create(t, "older", keyedColumns)
	sink, disk := sqltable.Sink[Row](s.Database(servers.SQLLogin), "older", sqltable.Upsert("id")), &memoryFiles{}
	first := must(startAttempt(t, sink, disk, attemptID{"old", 1, 0, 1}))
	older := first.snapshot(5, row(1), row(2))
	first.mustCommit(5)
	first.snapshot(6, Row{ID: 1, Name: "newer"}, row(3))
	first.mustCommit(6)
	second := must(startAttempt(t, sink, disk, attemptID{"new", 1, 0, 1}, older))
	second.mustCommit(5)
	if got := s.read(t, "SELECT name FROM older"); !slices.Equal(got, []string{"name 2", "name 3", "newer"}) {
		t.Errorf("the batch of the snapshot was written again: %q", got)
	}
	second.snapshot(6, Row{ID: 1, Name: "other"}, Row{ID: 1, Name: "newer"}, row(3), row(4))
	second.mustCommit(6)
	if got := s.read(t, "SELECT name FROM older"); !slices.Equal(got, []string{"name 2", "name 3", "name 4", "newer"}) {
		t.Errorf("names %q", got)
	}
}

// testFork checks that a job that is started from a savepoint, with another table, does not take
// a batch away from the savepoint's job, and writes it only once itself.
func (s *server) testFork(t *testing.T) {
	s.create(t, "production", plainColumns)
	s.create(t, "trial", plainColumns)
	d, disk := s.Database(servers.SQLLogin), &memoryFiles{}
	production := must(startAttempt(t, sqltable.Sink[Row](d, "production"), disk, attemptID{"production", 1, 0, 1}))
	production.snapshot(1, row(1))
	savepoint := production.snapshot(2, row(2))
	production.mustCommit(1)
	for i := range uint64(2) {
		trial := must(startAttempt(t, sqltable.Sink[Row](d, "trial"), disk, attemptID{"trial", i + 1, 0, 1}, savepoint))
		trial.mustCommit(2)
		trial.mustCommit(2)
	}
	production.mustCommit(2)
	s.checkIDs(t, "in production", "production", 1, 2)
	s.checkIDs(t, "in the trial", "trial", 2)
}

// hookedDatabase wraps a database, so that its commit function runs in place of each commit.
type hookedDatabase struct {
	sqltable.Database
	commit func(commit func() error) error
}

func (w hookedDatabase) Connector() (driver.Connector, error) {
	c, err := w.Database.Connector()
	return hookedConnector{c, w.commit}, err
}

type hookedConnector struct {
	driver.Connector
	commit func(commit func() error) error
}

func (w hookedConnector) Connect(ctx context.Context) (driver.Conn, error) {
	c, err := w.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return hookedConn{c, c.(driver.ExecerContext), c.(driver.QueryerContext), c.(driver.NamedValueChecker), w.commit}, nil
}

type hookedConn struct {
	driver.Conn
	driver.ExecerContext
	driver.QueryerContext
	driver.NamedValueChecker
	commit func(commit func() error) error
}

func (w hookedConn) BeginTx(ctx context.Context, o driver.TxOptions) (driver.Tx, error) {
	tx, err := w.Conn.(driver.ConnBeginTx).BeginTx(ctx, o)
	return hookedTx{tx, w.commit}, err
}

type hookedTx struct {
	driver.Tx
	commit func(commit func() error) error
}

func (w hookedTx) Commit() error { return w.commit(w.Tx.Commit) }

// testKilledAtCommit checks that each batch is written once if the server is killed before a
// commit, after a commit whose response is lost, and during a commit.
func (s *server) testKilledAtCommit(t *testing.T) {
	s.create(t, "killed", plainColumns)
	var fault func(commit func() error) error
	d := hookedDatabase{s.Database(servers.SQLLogin), func(commit func() error) error {
		if f := fault; f != nil {
			fault = nil
			return f(commit)
		}
		return commit()
	}}
	a := must(startAttempt(t, sqltable.Sink[Row](d, "killed"), &memoryFiles{}, attemptID{"killed", 1, 0, 1}))
	for i, f := range []func(commit func() error) error{
		func(commit func() error) error {
			s.restart()
			return commit()
		},
		func(commit func() error) error {
			err := commit()
			s.restart()
			return cmp.Or(err, driver.ErrBadConn)
		},
		func(commit func() error) error {
			done := make(chan error)
			go func() { done <- commit() }()
			s.restart()
			return <-done
		},
	} {
		a.snapshot(stream.CheckpointID(i+1), row(int64(i)))
		fault = f
		a.mustCommit(stream.CheckpointID(i + 1))
	}
	s.checkIDs(t, "after commits at which the server was killed", "killed", 0, 1, 2)
	if n := strings.Count(a.log.String(), "tried again"); n < 2 || fault != nil {
		t.Errorf("%d transactions were tried again: %s", n, a.log)
	}
}

// testDeadlock checks that the sink retries a transaction that the server aborts to resolve a
// deadlock. PostgreSQL aborts the transaction that finds the cycle, and each looks only once in a
// wait. So a third transaction holds the sink up until its rival waits, and the sink closes the
// cycle.
func (s *server) testDeadlock(t *testing.T) {
	s.create(t, "deadlock", keyedColumns)
	a := must(startAttempt(t, sqltable.Sink[Row](s.Database(servers.SQLLogin), "deadlock", sqltable.Upsert("id")),
		&memoryFiles{}, attemptID{"deadlock", 1, 0, 1}))
	a.snapshot(1, row(1), row(2), row(3))
	a.mustCommit(1)
	a.snapshot(2, Row{ID: 1, Name: "a"}, Row{ID: 2, Name: "b"}, Row{ID: 3, Name: "c"})
	do := func(tx *sql.Tx, text string) {
		if _, err := tx.ExecContext(t.Context(), text); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
	begin := func() *sql.Tx {
		tx, err := s.db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		return tx
	}
	rival, blocker := begin(), begin()
	if s.Name == "postgres" {
		do(rival, "SET LOCAL deadlock_timeout = '1h'")
	}
	for id := range 50 { // InnoDB aborts the transaction with fewer changes
		do(rival, fmt.Sprintf("INSERT INTO deadlock (id, name) VALUES (%d, 'x')", 100+id))
	}
	do(blocker, "UPDATE deadlock SET name = 'x' WHERE id = 2")
	do(rival, "UPDATE deadlock SET name = 'x' WHERE id = 3")
	done, rivalDone := make(chan error), make(chan error)
	go func() { done <- a.commit(2) }()
	s.await(t, s.countTransactions(true), func(n int) bool { return n > 0 })
	go func() {
		do(rival, "UPDATE deadlock SET name = 'x' WHERE id = 1")
		rivalDone <- rival.Commit()
	}()
	s.await(t, s.countTransactions(true), func(n int) bool { return n > 1 })
	if err := blocker.Rollback(); err != nil {
		t.Fatal(err)
	}
	if err := <-rivalDone; err != nil {
		t.Error(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if log := strings.ToLower(a.log.String()); !strings.Contains(log, "deadlock") || !strings.Contains(log, "tried again") {
		t.Errorf("the sink's transaction was not aborted: %s", log)
	}
	if got := s.read(t, "SELECT name FROM deadlock WHERE id < 100"); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("names %q", got)
	}
}

// testLockTimeout checks that the sink waits for a locked row only as long as its patience allows,
// fails with a non-fatal error, and writes the batch once the lock is released.
func (s *server) testLockTimeout(t *testing.T) {
	s.create(t, "locked", keyedColumns)
	d := mysql.Database(s.Address(servers.SQLLogin) + "?innodb_lock_wait_timeout=1")
	if s.Name == "postgres" {
		d = postgres.Database(s.Address(servers.SQLLogin) + "&lock_timeout=100")
	}
	a := must(startAttempt(t, sqltable.Sink[Row](d, "locked", sqltable.Upsert("id"),
		sqltable.Patience(time.Millisecond)), &memoryFiles{}, attemptID{"locked", 1, 0, 1}))
	a.snapshot(1, row(1))
	a.mustCommit(1)
	a.snapshot(2, Row{ID: 1, Name: "new"})
	tx, err := s.db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.ExecContext(t.Context(), "UPDATE locked SET name = 'theirs'"); err != nil {
		t.Error(err)
	}
	if err := a.commit(2); err == nil || operator.IsFatal(err) || !strings.Contains(err.Error(), "of trying") ||
		!strings.Contains(err.Error(), "lock") {
		t.Errorf("a row that is locked: %v", err)
	}
	if err := tx.Rollback(); err != nil {
		t.Error(err)
	}
	a.mustCommit(2)
	if got := s.read(t, "SELECT name FROM locked"); !slices.Equal(got, []string{"new"}) {
		t.Errorf("names %q", got)
	}
}

// testChangesBeforeCommit removes a column, a permission or the password between a checkpoint and
// its commit. The commit must fail with a one-line error, which is fatal only for the column. Once the change is undone, the next
// attempt must write that checkpoint's batch.
func (s *server) testChangesBeforeCommit(t *testing.T) {
	s.create(t, "changed", plainColumns)
	s.exec(t, "CREATE USER writer IDENTIFIED BY 'w'", "GRANT ALL ON changed TO writer", "GRANT ALL ON weir_fence TO writer")
	proxy, d := s.Far(t, "writer:w")
	sink, disk := sqltable.Sink[Row](d, "changed"), &memoryFiles{}
	var from []*metapb.SubtaskSnapshot
	var want []int64
	for i, x := range []struct{ cause, fix, want string }{
		{"ALTER TABLE changed DROP COLUMN note", "ALTER TABLE changed ADD COLUMN note LONGTEXT", "note"},
		{"REVOKE INSERT ON changed FROM writer", "GRANT INSERT ON changed TO writer", "denied"},
		{"ALTER USER writer IDENTIFIED BY 'other'", "ALTER USER writer IDENTIFIED BY 'w'", "writer"},
	} {
		id := stream.CheckpointID(i + 1)
		a := must(startAttempt(t, sink, disk, attemptID{"changed", uint64(id), 0, 1}, from...))
		a.mustCommit(id - 1)
		from = []*metapb.SubtaskSnapshot{a.snapshot(id, row(int64(id)))}
		want = append(want, int64(id))
		s.exec(t, x.cause)
		proxy.Cut(true) // existing sessions would keep their access
		proxy.Heal()
		if err := a.commit(id); err == nil || operator.IsFatal(err) != (i == 0) || !strings.Contains(err.Error(), x.want) ||
			strings.Contains(err.Error(), "\n") {
			t.Errorf("after %s: %v", x.cause, err)
		}
		s.exec(t, x.fix)
	}
	must(startAttempt(t, sink, disk, attemptID{"changed", 9, 0, 1}, from...)).mustCommit(stream.CheckpointID(len(want)))
	s.checkIDs(t, "after changes", "changed", want...)
}

// testFatalErrors checks that each mistake of a user gives a fatal error of one clear line.
func (s *server) testFatalErrors(t *testing.T) {
	s.create(t, "strict", "id BIGINT NOT NULL PRIMARY KEY, name VARCHAR(40) NOT NULL, note VARCHAR(5)")
	s.exec(t, "GRANT SELECT ON strict TO reader")
	d, long, id := s.Database(servers.SQLLogin), strings.Repeat("x", 50), int64(10)
	type option = sqltable.SinkOption
	type mistake struct {
		name  string
		db    sqltable.Database
		table string
		cols  []string
		opts  []option
		row   []any
		wants []string
	}
	mistakes := []mistake{
		{"no table", d, "nowhere", []string{"id"}, nil, nil, []string{"write to table nowhere: ", "nowhere"}},
		{"no column", d, "strict", []string{"id", "nmae"}, nil, nil, []string{"write to table strict: ", "nmae"}},
		{"no such key", d, "strict", []string{"id", "name"}, []option{sqltable.Upsert("id", "name")}, nil,
			[]string{"write to table strict: ", "ON CONFLICT"}},
		{"password", s.Database("weir:guess"), "strict", []string{"id"}, nil, nil,
			[]string{"write to table strict: ", "weir"}},
		{"permission", s.Database("reader:r"), "strict", []string{"id"}, nil, nil,
			[]string{"write to table strict: ", "denied"}},
		{"fence", d, "strict", []string{"id", "name"}, []option{sqltable.FenceTable("no.where")}, nil,
			[]string{"no.where", "let it SELECT, INSERT and UPDATE there", "CREATE TABLE IF NOT EXISTS"}},
		{"null", d, "strict", []string{"id", "name"}, nil, []any{id, nil},
			[]string{"write to table strict: ", "column name"}},
		{"twice", d, "strict", []string{"id", "name"}, nil, []any{int64(1), "again"},
			[]string{"write to table strict: ", "uplicate"}},
		{"long", d, "strict", []string{"id", "name", "note"}, nil, []any{id, "a", long},
			[]string{"write to table strict: ", "too long"}},
		{"type", d, "strict", []string{"id", "name"}, nil, []any{"ten", "a"}, []string{"write to table strict: ", "column id", "ten"}},
		{"no value", d, "strict", []string{"id", "name"}, nil, []any{[]int{1}, "a"},
			[]string{"write to table strict: ", "[]int"}},
		{"too great", d, "strict", []string{"id", "name"}, nil, []any{uint64(1 << 63), "a"},
			[]string{"write to table strict: "}},
		{"other key", d, "twofold", []string{"id", "name"}, []option{sqltable.Upsert("id")}, []any{int64(2), "one"},
			[]string{"write to table twofold: ", "uplicate"}},
		{"year", d, "strict", []string{"id", "name"}, nil, []any{id, time.UnixMilli(1 << 62)},
			[]string{"write to table strict: ", "outside of the column's years"}},
	}
	s.create(t, "twofold", "id BIGINT NOT NULL PRIMARY KEY, name VARCHAR(40) UNIQUE")
	s.exec(t, "INSERT INTO strict (id, name) VALUES (1, 'one')", "INSERT INTO twofold (id, name) VALUES (1, 'one')")
	for name, x := range s.badConnections() {
		mistakes = append(mistakes, mistakes[0])
		last := &mistakes[len(mistakes)-1]
		last.name, last.db, last.wants = name, x.db, []string{"write to table nowhere: ", x.want}
	}
	if s.Name != "postgres" { // MySQL upserts on any unique key, and limits the packet size
		mistakes[2].wants = []string{"write to table strict: ", "no unique key (id, name)", "it has (id)"}
		other := slices.IndexFunc(mistakes, func(m mistake) bool { return m.name == "other key" })
		mistakes[other].wants = []string{"write to table twofold: ",
			"other values in id, and the same in another unique key"}
		s.exec(t, "CREATE TABLE untransacted (id BIGINT) ENGINE=MyISAM")
		mistakes = append(mistakes, mistakes[0], mistakes[0])
		engine, packet := &mistakes[len(mistakes)-2], &mistakes[len(mistakes)-1]
		engine.name, engine.table, engine.wants = "engine", "untransacted",
			[]string{"no transactions", "ALTER TABLE `untransacted` ENGINE=InnoDB"}
		s.create(t, "roomy", "id BIGINT, name LONGTEXT")
		packet.name, packet.table, packet.cols, packet.row = "packet", "roomy", []string{"id", "name"},
			[]any{id, strings.Repeat("x", 17<<20)}
		packet.wants = []string{"write to table roomy: ", "packet"}
	}
	for _, x := range mistakes {
		t.Run(x.name, func(t *testing.T) {
			a, err := startAttempt(t, sqltable.RowSink(x.db, x.table, x.cols,
				func(dst []any, _ Row) []any { return append(dst, x.row...) }, x.opts...), &memoryFiles{},
				attemptID{"m", 1, 0, 1})
			if err == nil {
				err = a.publish(row(1))
			}
			t.Logf("%.500v", err)
			if !operator.IsFatal(err) || strings.Contains(err.Error(), "\n") {
				t.Errorf("want a fatal error of one line: %q", err)
			}
			for _, want := range x.wants {
				if err != nil && !strings.Contains(err.Error(), want) {
					t.Errorf("%q does not contain %q", err, want)
				}
			}
		})
	}
	s.checkIDs(t, "after mistakes", "strict", 1)
	s.checkIDs(t, "after mistakes", "twofold", 1)
	if _, err := startAttempt(t, sqltable.Sink[Row](nil, "x"), &memoryFiles{}, attemptID{}); err == nil ||
		!strings.Contains(err.Error(), "the database is nil") {
		t.Errorf("without a database: %v", err)
	}
}

// badConnection is a database that can't be connected to, and the text expected in the error.
type badConnection struct {
	db   sqltable.Database
	want string
}

// badConnections returns addresses of this server that can't work: with the wrong protocol, or with
// TLS although the server lacks it or has an untrusted certificate.
func (s *server) badConnections() map[string]badConnection {
	switch s.Name {
	case "postgres":
		secret := strings.Replace(s.Address(servers.SQLLogin), "sslmode=disable", "sslmode=require", 1)
		return map[string]badConnection{"no TLS": {postgres.Database(secret), "server refused TLS connection"}}
	case "mysql":
		return map[string]badConnection{"certificate": {mysql.Database(s.Address(servers.SQLLogin) + "?tls=true"),
			"tls: failed to verify certificate"}}
	}
	_, rest, _ := strings.Cut(s.Address(servers.SQLLogin), "tcp(")
	address, _, _ := strings.Cut(rest, ")")
	return map[string]badConnection{
		"no TLS": {mysql.Database(s.Address(servers.SQLLogin) + "?tls=true"), "does not support TLS"},
		"PostgreSQL": {postgres.Database("postgres://" + servers.SQLLogin + "@" + address + "/weir?sslmode=disable"),
			"failed to connect"},
	}
}
