//go:build servers

package connectors

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Row is the row type of most tables in these tests.
type Row struct {
	ID   int64
	Name string
	Note *string
}

func row(id int64) Row { return Row{ID: id, Name: fmt.Sprint("name ", id)} }

// server is a database server that all subtests of a suite share.
type server struct {
	*servers.SQL
	db *sql.DB // the test's own connections
}

// Column definitions for Row, without and with a primary key.
const (
	plainColumns = "id BIGINT NOT NULL, name VARCHAR(40) NOT NULL, note LONGTEXT"
	keyedColumns = "id BIGINT NOT NULL PRIMARY KEY, name VARCHAR(40) NOT NULL, note LONGTEXT"
)

// restart kills the server and starts it again.
func (s *server) restart() {
	s.Kill()
	s.Start()
	for s.db.Ping() != nil { // use up the pooled connections to the killed process
	}
}

// exec runs statements that are written for MySQL, and translates them for PostgreSQL.
func (s *server) exec(t *testing.T, statements ...string) {
	t.Helper()
	for _, text := range statements {
		if s.Name == "postgres" {
			text = strings.NewReplacer("LONGTEXT", "TEXT", "IDENTIFIED BY", "PASSWORD").Replace(text)
		}
		if _, err := s.db.ExecContext(t.Context(), text); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
}

// create creates an empty table, replacing any table of that name.
func (s *server) create(t *testing.T, name, columns string) {
	t.Helper()
	s.exec(t, "DROP TABLE IF EXISTS "+name, "CREATE TABLE "+name+" ("+columns+")")
}

// read returns the only column of a query as text, sorted.
func (s *server) read(t *testing.T, query string) (all []string) {
	t.Helper()
	rows, err := s.db.QueryContext(t.Context(), query)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	defer rows.Close()
	for rows.Next() {
		var v string
		if err := rows.Scan(&v); err != nil {
			t.Fatal(err)
		}
		all = append(all, v)
	}
	if err := rows.Err(); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	slices.Sort(all)
	return all
}

// checkIDs checks that a table has exactly the rows with these ids. when describes the moment for
// the error message.
func (s *server) checkIDs(t *testing.T, when, table string, ids ...int64) {
	t.Helper()
	want := make([]string, len(ids))
	for i, id := range ids {
		want[i] = fmt.Sprint(id)
	}
	slices.Sort(want)
	if got := s.read(t, "SELECT id FROM "+table); !slices.Equal(got, want) {
		t.Errorf("%s the table has %q, want %q", when, got, want)
	}
}

// await repeats a query that returns a number until done accepts that number.
func (s *server) await(t *testing.T, query string, done func(n int) bool) {
	t.Helper()
	tick := time.NewTicker(150 * time.Millisecond) // InnoDB refreshes its statistics only after 100 ms without a query
	defer tick.Stop()
	for {
		var n int
		if err := s.db.QueryRowContext(t.Context(), query).Scan(&n); err != nil {
			t.Fatalf("%s: %v", query, err)
		}
		if done(n) {
			return
		}
		select {
		case <-tick.C:
		case <-t.Context().Done():
			t.Fatalf("%s is %d", query, n)
		}
	}
}

// countTransactions returns a query for the number of other sessions' open transactions or, if
// waiting is set, of those that wait for a lock.
func (s *server) countTransactions(waiting bool) string {
	switch {
	case s.Name == "postgres" && waiting:
		return "SELECT COUNT(*) FROM pg_locks WHERE NOT granted"
	case s.Name == "postgres":
		return "SELECT COUNT(*) FROM pg_stat_activity WHERE state LIKE 'idle in transaction%' OR state = 'active' AND pid <> pg_backend_pid()"
	case waiting:
		return "SELECT COUNT(*) FROM information_schema.INNODB_TRX WHERE trx_state = 'LOCK WAIT'"
	}
	return "SELECT COUNT(*) FROM information_schema.INNODB_TRX"
}

// attempt is a sink subtask that the test drives directly. This lets a test continue an attempt
// that has already been replaced.
type attempt struct {
	t       *testing.T
	w       operator.Writer[Row]
	setup   *operator.Setup
	log     *bytes.Buffer
	monitor *sqlMonitor
}

// attemptID identifies an attempt.
type attemptID struct {
	job         string
	incarnation uint64
	subtask     int
	parallelism int
}

// startAttempt opens an attempt, restored from the given subtask snapshots if there are any.
func startAttempt(t *testing.T, sink operator.Sink[Row], disk *memoryFiles, at attemptID, from ...*metapb.SubtaskSnapshot) (*attempt, error) {
	a, err := newAttempt(t, sink, disk, at, from...)
	if err != nil {
		return a, err
	}
	return a, a.w.(operator.Opener).Open()
}

// newAttempt is like startAttempt, but does not open the writer.
func newAttempt(t *testing.T, sink operator.Sink[Row], disk *memoryFiles, at attemptID, from ...*metapb.SubtaskSnapshot) (*attempt, error) {
	a := &attempt{t: t, log: &bytes.Buffer{}, monitor: &sqlMonitor{}}
	var types *codec.Types
	if w, ok := sink.(*whole); ok {
		types = w.types
	}
	plan := operator.PlanSetupIn("out", operator.KeyInfo{}, types)
	if _, err := sink.NewWriter(plan); err != nil {
		return a, err
	}
	o := operator.SetupOptions{UID: "out", Types: types, Declared: plan.Declared(), OwnedStore: disk, Runtime: &operator.Runtime{
		Context: t.Context(), Log: slog.New(slog.NewTextHandler(a.log, nil)), Now: time.Now,
		JobID: at.job, Incarnation: at.incarnation, Subtask: at.subtask, Parallelism: at.parallelism,
		Restored: len(from) > 0, Monitor: a.monitor,
	}}
	for _, s := range from {
		o.States, o.Owned = append(o.States, s.OperatorStates...), append(o.Owned, s.Owned...)
	}
	a.setup = operator.NewSetup(o)
	var err error
	if a.w, err = sink.NewWriter(a.setup); err == nil {
		err = a.setup.Err()
	}
	if err != nil {
		return a, err
	}
	t.Cleanup(func() {
		if err := a.w.(operator.Closer).Close(); err != nil {
			t.Error(err)
		}
	})
	return a, nil
}

func must(a *attempt, err error) *attempt {
	if err != nil {
		a.t.Helper()
		a.t.Fatal(err)
	}
	return a
}

// snapshot writes rows, and then returns the subtask's snapshot for checkpoint id.
func (a *attempt) snapshot(id stream.CheckpointID, rows ...Row) *metapb.SubtaskSnapshot {
	a.t.Helper()
	for _, r := range rows {
		if err := a.w.Write(r); err != nil {
			a.t.Fatal(err)
		}
	}
	if err := a.w.(operator.Preparer).Prepare(id); err != nil {
		a.t.Fatal(err)
	}
	s := &metapb.SubtaskSnapshot{}
	a.setup.Snapshot(s)
	return proto.CloneOf(s)
}

// publish writes a row and commits it as checkpoint 1. It returns the first error.
func (a *attempt) publish(r Row) error {
	if err := a.w.Write(r); err != nil {
		return err
	}
	a.snapshot(1)
	return a.commit(1)
}

// commit notifies the sink that checkpoint id has completed.
func (a *attempt) commit(id stream.CheckpointID) error { return a.w.(operator.Committer).Commit(id) }

// mustCommit is like commit, but fails the test on an error.
func (a *attempt) mustCommit(id stream.CheckpointID) {
	a.t.Helper()
	if err := a.commit(id); err != nil {
		a.t.Fatal(err)
	}
}

// memoryFiles is an in-memory store for the task-owned files of a job.
type memoryFiles struct{ all sync.Map }

func (f *memoryFiles) Put(_ context.Context, name string, b []byte) error {
	f.all.Store(name, bytes.Clone(b))
	return nil
}

func (f *memoryFiles) Get(_ context.Context, o *metapb.OwnedFile) ([]byte, error) {
	if b, ok := f.all.Load(o.Name); ok {
		return b.([]byte), nil
	}
	return nil, operator.ErrNotOwned
}

func (f *memoryFiles) Delete(_ context.Context, names ...string) error {
	for _, name := range names {
		f.all.Delete(name)
	}
	return nil
}

func (f *memoryFiles) List(_ context.Context, prefix string) (names []string, _ error) {
	for name := range f.all.Range {
		if strings.HasPrefix(name.(string), prefix) {
			names = append(names, name.(string))
		}
	}
	return names, nil
}
