//go:build servers

package cdc

import (
	"database/sql"
	"flag"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/weirtest"
)

var version = flag.String("postgres", "", "take this major `version` of PostgreSQL from conda-forge")

// server is a PostgreSQL with the test's own connections.
type server struct {
	*servers.SQL
	db *sql.DB
}

// startPlain starts a server with its default settings.
func startPlain(t testing.TB) *server {
	if *version != "" {
		return connect(t, servers.StartPostgresVersion(t, *version))
	}
	return connect(t, servers.StartPostgres(t))
}

func connect(t testing.TB, to *servers.SQL) *server {
	c, err := to.Database(servers.SQLLogin).Connector()
	if err != nil {
		t.Fatal(err)
	}
	s := &server{to, sql.OpenDB(c)}
	s.db.SetMaxIdleConns(8)
	t.Cleanup(func() { s.db.Close() })
	return s
}

// start starts a server that allows logical replication.
func start(t testing.TB) *server {
	s := startPlain(t)
	s.exec(t, "ALTER SYSTEM SET wal_level = logical", "ALTER SYSTEM SET deadlock_timeout = '20ms'")
	s.restart()
	return s
}

// restart kills the server and starts it again.
func (s *server) restart() {
	s.Kill()
	s.again()
}

func (s *server) again() {
	s.Start()
	s.db.SetMaxIdleConns(0) // they lead to the old process
	s.db.SetMaxIdleConns(8)
}

func (s *server) exec(t testing.TB, statements ...string) {
	t.Helper()
	for _, text := range statements {
		if _, err := s.db.Exec(text); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
}

// set changes a setting of the server until the test ends, and waits until new sessions have it.
func (s *server) set(t *testing.T, name, value string) (reset func()) {
	t.Helper()
	s.exec(t, fmt.Sprintf("ALTER SYSTEM SET %s = '%s'", name, value), "SELECT pg_reload_conf()")
	s.await(t, fmt.Sprintf("current_setting('%s') = '%s'", name, value))
	reset = func() { s.exec(t, "ALTER SYSTEM RESET "+name, "SELECT pg_reload_conf()") }
	t.Cleanup(reset)
	return reset
}

// value returns the result of an expression as text.
func (s *server) value(t testing.TB, expression string) string {
	t.Helper()
	var v sql.NullString
	if err := s.db.QueryRow("SELECT (" + expression + ")::text").Scan(&v); err != nil {
		t.Fatalf("%s: %v", expression, err)
	}
	return v.String
}

// await waits until a condition in SQL holds.
func (s *server) await(t testing.TB, condition string) {
	t.Helper()
	until(t, condition, func() bool { return s.value(t, condition) == "true" })
}

func until(t testing.TB, what string, done func() bool) {
	t.Helper()
	tick, deadline := time.NewTicker(5*time.Millisecond), time.After(2*time.Minute)
	defer tick.Stop()
	for !done() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

// row is the row of most tables in these tests.
type row struct {
	ID, N int64
}

type change = weir.Change[int64, row]

// table is a table of one test. Its slot has the same name.
type table struct {
	*server
	t     *testing.T
	name  string
	login string
}

var tables sync.Map // the names that are taken

// table creates a table with statements in which @ stands for its name. Without any it has the rows 1 to 3.
func (s *server) table(t *testing.T, statements ...string) *table {
	t.Helper()
	tb := &table{server: s, t: t, login: servers.SQLLogin}
	for i, taken := 0, true; taken; i++ {
		tb.name = fmt.Sprint("t", i)
		_, taken = tables.LoadOrStore(tb.name, true)
	}
	if len(statements) == 0 {
		statements = []string{plain, threeRows}
	}
	tb.do(statements...)
	t.Cleanup(func() { // slots are few
		tb.awaitReleased()
		tb.do("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name IN ('@', '@_copy')")
	})
	return tb
}

const (
	plain     = "CREATE TABLE @ (id bigint PRIMARY KEY, n bigint NOT NULL)"
	full      = "ALTER TABLE @ REPLICA IDENTITY FULL"
	threeRows = "INSERT INTO @ (id, n) VALUES (1, 10), (2, 20), (3, 30)"
)

var loadedThree = []string{"insert 1 {1 10}", "insert 2 {2 20}", "insert 3 {3 30}"}

func (tb *table) sql(text string) string { return strings.ReplaceAll(text, "@", tb.name) }

func (tb *table) do(statements ...string) {
	tb.t.Helper()
	for _, text := range statements {
		tb.exec(tb.t, tb.sql(text))
	}
}

func (tb *table) awaitReleased() {
	tb.t.Helper()
	tb.await(tb.t, tb.sql("NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name IN ('@', '@_copy') AND active)"))
}

// slot returns a column of the table's slot.
func (tb *table) slot(expression string) string {
	tb.t.Helper()
	return tb.value(tb.t, tb.sql("SELECT "+expression+" FROM pg_replication_slots WHERE slot_name = '@'"))
}

// catchUp waits until all retained checkpoints of j contain what has been committed.
func (tb *table) catchUp(j *weirtest.Job) {
	tb.t.Helper()
	until(tb.t, "the stream", func() bool {
		j.AwaitCheckpoint(1)
		return tb.value(tb.t, tb.sql("SELECT true FROM pg_replication_slots JOIN pg_stat_replication ON pid = active_pid WHERE slot_name = '@'")) == "true"
	})
	end := tb.value(tb.t, "pg_logical_emit_message(true, 'test', '')")
	until(tb.t, "the confirmation of "+end, func() bool {
		j.AwaitCheckpoint(1)
		return tb.slot("confirmed_flush_lsn >= '"+end+"'") == "true"
	})
}

// job captures the changes of a table.
type job[K comparable, V any] struct {
	*weirtest.Job
	tb  *table
	got []weir.Change[K, V]
}

func sourceOf[K comparable, V any](tb *table, opts ...cdc.Option) weir.Source[weir.Change[K, V]] {
	return cdc.Table[K, V](tb.Database(tb.login), tb.name, tb.name, opts...)
}

// run starts a job for a table with the columns of row.
func (tb *table) run(opts ...weirtest.Option) *job[int64, row] {
	tb.t.Helper()
	return runSource(tb, sourceOf[int64, row](tb), opts...)
}

func runSource[K comparable, V any](tb *table, source weir.Source[weir.Change[K, V]], opts ...weirtest.Option) *job[K, V] {
	tb.t.Helper()
	j := &job[K, V]{tb: tb}
	j.Job = weirtest.Run(tb.t, func(env *weir.Env) error {
		env.From("table", source).Print()
		return nil
	}, append([]weirtest.Option{weirtest.Capture("table-print", &j.got), weirtest.Setting("parallelism.default", "1")}, opts...)...)
	return j
}

// stop stops the job when it has caught up, and checks all that it has emitted.
func (j *job[K, V]) stop(want ...string) *weirtest.Savepoint {
	j.tb.t.Helper()
	j.tb.catchUp(j.Job)
	s, _ := j.Stop()
	if got := texts(j.got); !slices.Equal(got, want) {
		j.tb.t.Errorf("the source has emitted\n%q, want\n%q", got, want)
	}
	j.tb.awaitReleased()
	return s
}

func texts[K comparable, V any](changes []weir.Change[K, V]) (all []string) {
	for _, c := range changes {
		text := fmt.Sprint(c.Kind, " ", c.Key)
		if c.Kind != weir.Delete {
			text += fmt.Sprint(" ", c.Row)
		}
		if c.Old != nil {
			text += fmt.Sprint(" was ", *c.Old)
		}
		all = append(all, text)
	}
	return all
}

// refused checks that the job fails permanently, with an error that contains want. It returns the
// statement at the end of the error's first line.
func (j *job[K, V]) refused(want string) (statement string) {
	j.tb.t.Helper()
	cause := j.WaitFailed()
	if want = j.tb.sql(want); !strings.Contains(cause, want) {
		j.tb.t.Fatalf("the job has failed with %q, want %q", cause, want)
	}
	j.tb.awaitReleased()
	cause, _, _ = strings.Cut(cause, "\n")
	return cause[strings.LastIndex(cause, ": ")+2:]
}

// valve lets a source emit only so many records. Checkpoints pass it, so a test decides where they fall.
type valve[T any] struct {
	weir.Source[T]
	mu   sync.Mutex
	left int
}

const unlimited = math.MaxInt

func (v *valve[T]) UnwrapConnector() any { return v.Source }

func (v *valve[T]) allow(n int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.left = n
}

// pass waits until n more records were emitted.
func (v *valve[T]) pass(t *testing.T, j *weirtest.Job, n int) {
	t.Helper()
	v.allow(n)
	until(t, "records", func() bool {
		j.AwaitCheckpoint(1)
		v.mu.Lock()
		defer v.mu.Unlock()
		return v.left == 0
	})
}

// wholeReader has the optional methods of the source's reader.
type wholeReader[T any] interface {
	operator.Reader[T]
	operator.Preparer
	operator.Committer
	Loaded() bool
	PhaseResult() []byte
	NextPhase()
}

type valveReader[T any] struct {
	wholeReader[T]
	v *valve[T]
}

func (v *valve[T]) NewReader(c *operator.SourceContext) (operator.Reader[T], error) {
	r, err := v.Source.NewReader(c)
	if err != nil {
		return nil, err
	}
	return valveReader[T]{r.(wholeReader[T]), v}, nil
}

func (r valveReader[T]) Poll(b *stream.Batch[T]) (operator.Polled, error) {
	r.v.mu.Lock()
	defer r.v.mu.Unlock()
	part := stream.Batch[T]{Values: b.Values[:0:min(cap(b.Values), r.v.left)]}
	p, err := r.wholeReader.Poll(&part)
	b.Values = b.Values[:len(part.Values)]
	if r.v.left -= len(part.Values); r.v.left == 0 && p.Status == operator.PollMore {
		p = operator.Polled{Status: operator.PollWait, Wake: 2 * time.Millisecond}
	}
	return p, err
}

// logged keeps the log of the jobs that are run with it.
type logged struct {
	testing.TB
	mu   sync.Mutex
	text strings.Builder
}

func (l *logged) Output() io.Writer { return l }

func (l *logged) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logged) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), text)
}
