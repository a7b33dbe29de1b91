//go:build cluster && servers

package cluster

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

// This file has the database, the application and the reader of the tests in transactions_test.go.

const (
	bankSlots = 3       // of each TaskManager, and also the highest parallelism
	bankTotal = 500_000 // cents in all accounts and deposits
)

// bankTables are the tables of both the source and the target. Each transaction adds to the history.
const bankTables = `
CREATE TABLE accounts (id bigint PRIMARY KEY, branch bigint NOT NULL, cents bigint NOT NULL);
CREATE TABLE deposits (id bigint PRIMARY KEY, account bigint NOT NULL REFERENCES accounts ON DELETE CASCADE, cents bigint NOT NULL);
CREATE TABLE owners (account bigint REFERENCES accounts, customer bigint, PRIMARY KEY (account, customer));
CREATE TABLE history (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, note text NOT NULL);`

const bankSetup = bankTables + `
ALTER TABLE history REPLICA IDENTITY FULL;
INSERT INTO accounts SELECT i, i % 40, 1000 FROM generate_series(1, 100) i;
INSERT INTO deposits SELECT i, 1 + i % 100, 1000 FROM generate_series(1, 400) i;
INSERT INTO owners SELECT 1 + i % 100, i % 7 FROM generate_series(1, 150) i;
INSERT INTO owners SELECT 2, i FROM generate_series(100, 700) i; -- more partners than one step joins
INSERT INTO history (note) VALUES ('');
CREATE PROCEDURE long_transfer(entries int, bytes int) LANGUAGE sql AS $$
	UPDATE accounts SET cents = cents - 1 WHERE id = 1;
	INSERT INTO history (note) SELECT rpad('', bytes, md5(i::text)) FROM generate_series(1, entries) i;
	INSERT INTO deposits VALUES (0, 1, 1) ON CONFLICT (id) DO UPDATE SET cents = deposits.cents + 1;
$$;
CREATE SCHEMA target;
SET LOCAL search_path = target;
CREATE TABLE branches (id bigint PRIMARY KEY, cents bigint NOT NULL, deposits bigint NOT NULL, largest bigint NOT NULL);
CREATE TABLE regions (LIKE branches INCLUDING ALL);` + bankTables

// bankScript is pgbench's transaction. It opens, moves or closes a deposit, and may move an account to
// another branch or change its owners. It locks one account and then one deposit, so there is no deadlock.
const bankScript = `
\set account random(1, 100)
\set deposit random(1, 500)
\set branch random(0, 39)
\set cents random(1, 1000)
\set kind random(1, 6)
BEGIN;
UPDATE accounts SET cents = cents - :cents WHERE id = :account;
INSERT INTO history (note) VALUES ('');
INSERT INTO deposits VALUES (:deposit, :account, :cents) ON CONFLICT (id) DO UPDATE SET account = :account, cents = deposits.cents + :cents;
\if :kind = 1
DELETE FROM deposits WHERE id = :deposit RETURNING cents AS refund \gset
UPDATE accounts SET cents = cents + :refund WHERE id = :account;
\elif :kind = 2
UPDATE accounts SET branch = :branch WHERE id = :account;
\elif :kind = 3
INSERT INTO owners VALUES (:account, :branch % 7) ON CONFLICT DO NOTHING;
DELETE FROM owners WHERE account = :account AND customer = :cents % 7;
\endif
COMMIT;
`

// bankAudit reads the target in one snapshot: its version, its total, and the wrong rows of the views.
const bankAudit = `
WITH want AS (
	SELECT branch, sum(d.cents), count(*), max(d.cents) FROM target.deposits d LEFT JOIN target.accounts a ON a.id = account GROUP BY branch
), by_region AS (
	SELECT customer % 10 AS region, sum(cents), count(*), max(cents) FROM target.deposits JOIN target.owners USING (account) GROUP BY 1
)
SELECT (SELECT count(*) FROM target.history),
	(SELECT coalesce(sum(cents), 0) FROM target.accounts) + (SELECT coalesce(sum(cents), 0) FROM target.deposits),
	(SELECT coalesce(string_agg(format('%s for %s', got, want), ', '), '')
		FROM target.branches got FULL JOIN want ON id = branch WHERE got::text IS DISTINCT FROM want::text) ||
	(SELECT coalesce(string_agg(format('%s for region %s', got, want), ', '), '')
		FROM target.regions got FULL JOIN by_region want ON id = region WHERE got::text IS DISTINCT FROM want::text)`

// bank is a database, a cluster that runs jobs/bank, and a reader that checks the job's target.
type bank struct {
	*harness.Cluster
	rand    *rand.Rand
	db      *sql.DB
	address string
	proxies [2]*servers.Proxy // of the job's source and of its sink
	program []string          // the job's binary and arguments
	id      string            // of the job that runs now
	release int               // counts the upgrades
	pgbench *harness.Command

	version atomic.Int64 // the rows of the history that the reader has seen last
	states  atomic.Int64 // the versions that it has seen
}

// newBank starts all but the job and pgbench.
func newBank(t *testing.T, seed uint64, layout harness.Layout) *bank {
	server := servers.StartPostgres(t)
	database := server.Database(servers.SQLLogin)
	if err := servers.Exec(database, "ALTER SYSTEM SET wal_level = logical", "ALTER SYSTEM SET track_commit_timestamp = on"); err != nil {
		t.Fatal(err)
	}
	server.ShutDown()
	server.Start()
	connector, err := database.Connector()
	if err != nil {
		t.Fatal(err)
	}
	b := &bank{Cluster: harness.NewCluster(t, layout), rand: rand.New(rand.NewPCG(seed, 0)),
		db: sql.OpenDB(connector), address: server.Address(servers.SQLLogin)}
	t.Cleanup(func() { b.db.Close() })
	b.exec(bankSetup)

	direct, err := url.Parse(b.address)
	if err != nil {
		t.Fatal(err)
	}
	b.program = []string{harness.Binary(t, "./integration/cluster/jobs/bank"), "--", "--delays", b.Dir}
	for i, name := range []string{"--from", "--to"} {
		b.proxies[i] = servers.NewProxy(t, direct.Host)
		b.program = append(b.program, name, strings.Replace(b.address, direct.Host, b.proxies[i].Address(), 1))
	}

	var reader sync.WaitGroup
	reader.Go(func() {
		if err := b.audit(t.Context()); t.Context().Err() == nil {
			t.Error(err)
		}
	})
	t.Cleanup(reader.Wait)
	return b
}

// audit checks the target again and again, until it is wrong or ctx is done.
func (b *bank) audit(ctx context.Context) error {
	ticker := time.NewTicker(20 * time.Millisecond) // a tenth of the shortest checkpoint interval
	defer ticker.Stop()
	for {
		var version, total int64
		var wrong string
		if err := b.db.QueryRowContext(ctx, bankAudit).Scan(&version, &total, &wrong); err != nil {
			return fmt.Errorf("read the target: %w", err)
		}
		switch last := b.version.Load(); {
		case version < last:
			return fmt.Errorf("the target has gone back from version %d to %d", last, version)
		case total != min(version, 1)*bankTotal: // the target is empty until the load is published
			return fmt.Errorf("version %d of the target has the total %d", version, total)
		case wrong != "":
			return fmt.Errorf("in version %d of the target, the views have %s", version, wrong)
		case version > last:
			b.version.Store(version)
			b.states.Add(1)
		}
		<-ticker.C
	}
}

// startPgbench starts rate transactions a second.
func (b *bank) startPgbench(rate int) {
	script := filepath.Join(b.Dir, "transfer.sql")
	b.write(script, bankScript)
	cmd := exec.CommandContext(b.T.Context(), "pgbench", "--no-vacuum", "--client=4", "--time=3600", "--file="+script,
		fmt.Sprint("--rate=", rate), fmt.Sprint("--random-seed=", b.rand.Uint32()), b.address)
	b.pgbench = harness.BeginProgram(b.T, b.Dir, cmd, "pgbench")
}

func (b *bank) submit(flags ...string) {
	b.T.Log(strings.Join(flags, " "))
	b.id = b.Submit(slices.Concat(flags, b.program)...)
}

// await waits until a condition holds. The test ends if the job does, or if the reader finds a fault.
func (b *bank) await(description string, holds func() bool) {
	b.T.Helper()
	polls := 0
	harness.Until(b.T, description, func() bool {
		if b.T.Failed() {
			b.T.FailNow()
		}
		polls++
		if polls%10 == 0 { // the job's status costs much more than the condition
			b.AwaitJob(b.id, description, func(j *api.Job) bool { return !api.Terminal(j.State) })
		}
		return holds()
	})
}

// awaitVersion waits until the target is ahead of the present source by that many rows of the history.
func (b *bank) awaitVersion(ahead int64) {
	b.T.Helper()
	want := b.number("SELECT count(*) FROM history") + ahead
	b.await(fmt.Sprint("the target has version ", want), func() bool { return b.version.Load() >= want })
}

// finish stops pgbench, and checks that the target becomes equal to the source.
func (b *bank) finish() {
	b.pgbench.Signal(os.Kill)
	if r := b.pgbench.Await(); strings.Contains(r.Stderr, "error") {
		b.T.Fatalf("pgbench: %v", r)
	}
	b.await("pgbench's sessions have ended", func() bool {
		return b.number("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'") == 0
	})
	b.awaitVersion(0)
	for _, table := range []string{"accounts", "deposits", "history", "owners"} {
		const differences = "SELECT count(*) FROM ((TABLE %s EXCEPT TABLE target.%[1]s) UNION ALL (TABLE target.%[1]s EXCEPT TABLE %[1]s)) AS rows"
		if n := b.number(fmt.Sprintf(differences, table)); n > 0 {
			b.T.Errorf("%d rows of %s differ from the source", n, table)
		}
	}
	b.T.Logf("the reader has checked %d states; pgbench has committed %d transactions",
		b.states.Load(), b.number("SELECT count(*) - 1 FROM history WHERE note = ''"))
}

func (b *bank) exec(statements string) {
	b.T.Helper()
	if _, err := b.db.Exec(statements); err != nil {
		b.T.Fatalf("%s: %v", statements, err)
	}
}

func (b *bank) number(query string) (n int64) {
	b.T.Helper()
	if err := b.db.QueryRow(query).Scan(&n); err != nil {
		b.T.Fatalf("%s: %v", query, err)
	}
	return n
}

func (b *bank) write(path, text string) {
	b.T.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		b.T.Fatal(err)
	}
}
