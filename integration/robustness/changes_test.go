//go:build cluster && servers

package robustness

import (
	"database/sql"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

var (
	changesSeed     = flag.Uint64("changes-seed", 1, "the first seed of TestChanges")
	changesSeeds    = flag.Uint64("changes-seeds", 1, "number of seeds of TestChanges")
	changesPostgres = flag.String("changes-postgres", "18", "major `version` of PostgreSQL from conda-forge for TestChanges")
)

// TestChanges runs an application on 20 tables of a PostgreSQL with default limits and a synchronous
// standby. The job in jobs/mirror reads them through one slot, checks the sequence of their changes,
// copies them to a second database and sums them. During the load and after it, processes are killed,
// the servers switch over, the tables are migrated, and the job is rescaled and upgraded.
//
// A seed fixes the settings and the order of the faults, but not the timing. Seed 1, which the gate
// runs, has more faults than the others; see planFaults. For a long run, use:
//
//	make changes SEEDS=20 POSTGRES=18
func TestChanges(t *testing.T) {
	t.Parallel()
	start := servers.InstallPostgres(t, *changesPostgres)
	for seed := *changesSeed; seed < *changesSeed+*changesSeeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			m := newMirror(t, servers.NewPair(t, start(t)), seed)
			load, log := m.planFaults(seed == 1)
			m.disturbLoad(load)
			m.disturbLog(log)
			m.finish()
		})
	}
}

const (
	mirrorSlots       = 3        // of each TaskManager, and also the highest parallelism
	mirrorSlot        = "mirror" // the name of the replication slot and the publication
	mirrorConnections = 6        // the most that the source may have, with its sender

	// limitedSteps are the steps of the load before the last table; see jobs/mirror. The share of each
	// fault is more than the readers can be waiting with, so each fault finds a load that moves.
	limitedSteps = 4 * (mirrorTables - 1)

	publishedChanges = "(SELECT coalesce(sum(inserts + updates + deletes), 0) FROM totals)"
)

// mirror is one run of TestChanges.
type mirror struct {
	*harness.Cluster
	rand           *rand.Rand
	pair           *servers.Pair
	source, target *sql.DB // on the primary
	app            *application
	tables         []mirrorTable
	read           int // how many of the tables the job reads
	breaking       breakingMigration
	limit          string   // the file that limits the load
	command        []string // the job's binary, and the arguments that never change
	release        int      // counts the upgrades
	migrations     int      // counts the harmless ones
	id             string   // of the job that runs now
}

// newMirror creates the tables, and starts the application, a cluster and the job.
func newMirror(t *testing.T, pair *servers.Pair, seed uint64) *mirror {
	m := &mirror{rand: rand.New(rand.NewPCG(seed, 0)), pair: pair, read: mirrorTables, Cluster: harness.NewCluster(t,
		harness.Layout{JobManagers: 2, TaskManagers: 2, Slots: mirrorSlots, Etcd: true, Settings: []string{
			"restart-strategy.exponential-delay.max-backoff=1s", "jobmanager.blocklist.failures=1000",
		}})}
	binary := harness.Binary(t, "./integration/robustness/jobs/mirror")
	m.breaking = breakingMigrations[seed%uint64(len(breakingMigrations))]
	m.connect()
	m.createTables()

	m.limit = filepath.Join(m.Dir, "limit")
	m.limitLoad(0)
	chunkRows := fmt.Sprint(20 + m.rand.IntN(21))
	m.command = []string{binary, "--", "--from", pair.Address("reader:secret"),
		"--to", targetOf(pair.Address(servers.SQLLogin)) + "&target_session_attrs=read-write",
		"--reloaded", m.tables[m.breaking.table].name, "--limit", m.limit, "--chunk-rows", chunkRows}
	settings := []string{"-p", fmt.Sprint(2 + m.rand.IntN(2)),
		"-D", "state.backend.type=" + []string{"heap", "pebble"}[m.rand.IntN(2)],
		"-D", fmt.Sprint("execution.checkpointing.num-retained=", 1+m.rand.IntN(3))}
	t.Logf("PostgreSQL %s, chunks of %s rows, %s", m.value(m.source, "current_setting('server_version')"), chunkRows, strings.Join(settings, " "))
	submit := func() {
		m.startApplication()
		m.id = m.Submit(slices.Concat(harness.FastRecovery, settings, m.program())...)
		m.await("has a slot", m.source, "EXISTS (SELECT FROM pg_replication_slots WHERE confirmed_flush_lsn IS NOT NULL)")
	}
	if pair.SyncsSlots {
		pair.SyncNewSlot(mirrorSlot, submit)
	} else {
		submit()
	}
	return m
}

// program returns the job's binary and arguments.
func (m *mirror) program() []string {
	var all, textKeys, full []string
	for _, tb := range m.tables[:m.read] {
		all = append(all, tb.name)
		if tb.textKey {
			textKeys = append(textKeys, tb.name)
		}
		if tb.full {
			full = append(full, tb.name)
		}
	}
	return append(slices.Clone(m.command),
		"--tables", strings.Join(all, ","), "--text-keys", strings.Join(textKeys, ","), "--full", strings.Join(full, ","))
}

// disturbLoad lets the load advance by a few chunks before each fault, and checks after it that the
// load has not ended.
func (m *mirror) disturbLoad(faults []mirrorFault) {
	for i, f := range faults {
		advanced := m.moreChanges(1)
		m.app.burst()
		m.limitLoad((i + 1) * limitedSteps / len(faults))
		m.await("has loaded more rows", m.target, advanced)
		m.checkFootprint()
		m.inject("load", f)
		if m.value(m.target, "EXISTS (SELECT FROM totals WHERE name = '"+m.tables[mirrorTables-1].name+"')") == "true" {
			m.T.Fatalf("the load has reached the last table before the job has recovered from: %s", f.name)
		}
	}
}

// disturbLog lets the load end, and injects the faults. The first ones tend to hit the part of the
// log that overlaps the load.
func (m *mirror) disturbLog(faults []mirrorFault) {
	m.app.burst()
	if err := os.Remove(m.limit); err != nil {
		m.T.Fatal(err)
	}
	m.await("has copied an update", m.target, "EXISTS (SELECT FROM totals WHERE updates > 0)")
	for _, f := range faults {
		m.app.burst()
		m.await("has copied more changes", m.target, m.moreChanges(1+m.rand.IntN(100)))
		m.checkFootprint()
		m.inject("log", f)
	}
}

// checkFootprint checks what the source takes of the server's limits. The backend of a closed
// connection takes a moment to exit, so an excess counts only if the same backends outlast a checkpoint.
func (m *mirror) checkFootprint() {
	if slots := m.value(m.source, "SELECT string_agg(slot_name, ' ') FROM pg_replication_slots WHERE slot_name <> 'standby'"); slots != mirrorSlot {
		m.T.Fatalf("the source has the slots %q, want only %s", slots, mirrorSlot)
	}
	pids := m.value(m.source, "ARRAY(SELECT pid FROM pg_stat_activity WHERE usename = 'reader')")
	excess := fmt.Sprintf(`SELECT string_agg(backend_type || ': ' || query, E'\n') FROM pg_stat_activity WHERE pid = ANY ('%s')
		HAVING count(*) > %d OR count(*) FILTER (WHERE backend_type = 'walsender') > 1`, pids, mirrorConnections)
	if m.value(m.source, excess) == "" {
		return
	}
	m.AwaitCheckpoints(m.id, 2)
	if backends := m.value(m.source, excess); backends != "" {
		m.T.Fatalf("the source has more than one sender or %d connections:\n%s", mirrorConnections, backends)
	}
}

// limitLoad lets the job take only the first steps of its load.
func (m *mirror) limitLoad(steps int) {
	f, err := os.OpenFile(m.limit, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		m.T.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(int64(steps)); err != nil {
		m.T.Fatal(err)
	}
}

// moreChanges returns the condition that the job has published n more changes than now.
func (m *mirror) moreChanges(n int) string {
	return fmt.Sprintf("%s >= %s + %d", publishedChanges, m.value(m.target, publishedChanges), n)
}

// finish stops the application, stops the job when it has read all changes, and compares the databases.
func (m *mirror) finish() {
	m.await("has copied an update of each table", m.target, fmt.Sprintf("SELECT count(*) = %d FROM totals WHERE updates > 0", len(m.tables)))
	m.app.stop()
	end := m.value(m.source, "pg_logical_emit_message(true, 'test', '')")
	m.await("has confirmed "+end, m.source, "EXISTS (SELECT FROM pg_replication_slots WHERE confirmed_flush_lsn >= '"+end+"')")
	m.await("has one sender", m.source, "SELECT count(*) = 1 FROM pg_stat_replication WHERE usename = 'reader'")
	m.checkFootprint()
	defer m.compare() // it also explains why the next wait has failed
	// The slot's position shows neither the end of a sweep nor that a new partition was found.
	for _, tb := range []mirrorTable{m.tables[m.breaking.table], m.tables[partitionedTable]} {
		rows := m.value(m.source, "SELECT count(*) FROM "+tb.name)
		m.await("has "+rows+" rows of "+tb.name, m.target, "SELECT count(*) = "+rows+" FROM copies WHERE name = '"+tb.name+"'")
	}
	m.Must("stop", m.id, "-p", filepath.Join(m.Dir, "savepoints"))
}

// compare checks the copy and the totals of each table.
func (m *mirror) compare() {
	const rows = `SELECT string_agg((id, amount, version, label)::text, ' ' ORDER BY id::text COLLATE "C") FROM `
	for _, tb := range m.tables {
		own := " WHERE name = '" + tb.name + "'"
		got := strings.Fields(m.value(m.target, rows+"copies"+own))
		want := strings.Fields(m.value(m.source, rows+tb.name))
		if !slices.Equal(got, want) {
			m.T.Errorf("the copy of %s lacks the rows %v, and has the wrong rows %v", tb.name, lacking(got, want), lacking(want, got))
		}
		total := m.value(m.target, "SELECT (amount, inserts - deletes) FROM totals"+own)
		if want := m.value(m.source, "SELECT (sum(amount), count(*)) FROM "+tb.name); total != want {
			m.T.Errorf("the job's sum and count of %s are %s, want %s", tb.name, total, want)
		}
	}
	m.T.Log(m.value(m.target, "SELECT format('%s inserts, %s updates and %s deletes', sum(inserts), sum(updates), sum(deletes)) FROM totals"))
}

// lacking returns the first few of the rows of want that got lacks.
func lacking(got, want []string) []string {
	rows := slices.DeleteFunc(slices.Clone(want), func(row string) bool { return slices.Contains(got, row) })
	return rows[:min(len(rows), 10)]
}

// targetOf returns the address of the database that the job writes, given that of the one that it reads.
func targetOf(source string) string { return strings.Replace(source, "/weir?", "/target?", 1) }

// connect opens both databases of the primary.
func (m *mirror) connect() {
	address := m.pair.Primary.Address(servers.SQLLogin)
	m.source = m.open(address)
	m.source.SetMaxIdleConns(appWriters + 1)
	m.target = m.open(targetOf(address))
}

func (m *mirror) open(address string) *sql.DB {
	c, err := postgres.Database(address).Connector()
	if err != nil {
		m.T.Fatal(err)
	}
	db := sql.OpenDB(c)
	m.T.Cleanup(func() { db.Close() })
	return db
}

func (m *mirror) exec(db *sql.DB, statements ...string) {
	m.T.Helper()
	for _, text := range statements {
		if _, err := db.Exec(text); err != nil {
			m.T.Fatalf("%s: %v", text, err)
		}
	}
}

// value returns the result of an expression or a query as text.
func (m *mirror) value(db *sql.DB, expression string) string {
	m.T.Helper()
	var v sql.NullString
	if err := db.QueryRow("SELECT (" + expression + ")::text").Scan(&v); err != nil {
		m.T.Fatalf("%s: %v", expression, err)
	}
	return v.String
}

// await waits until a condition in SQL holds. The test fails if the job ends first.
func (m *mirror) await(description string, db *sql.DB, condition string) {
	m.T.Helper()
	polls := 0
	harness.Until(m.T, "job "+m.id+" "+description, func() bool {
		if polls++; polls%10 == 0 { // the job's status costs much more than the query
			m.AwaitJob(m.id, description, func(j *api.Job) bool { return !api.Terminal(j.State) })
		}
		return m.value(db, condition) == "true"
	})
}
