//go:build cluster && servers

package released

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

// TestReleasedSlot stops a released job that reads a table of PostgreSQL, within the load and after it.
// The current program must continue on the same slot, and yield each row and each change once. These
// snapshots are not archived, because they are of no use without their server.
func TestReleasedSlot(t *testing.T) {
	t.Parallel()
	skipUnlessServed(t)
	const rows = 10_000
	old := releasedBinary(t, Newest(), changeFeed)
	today := harness.Binary(t, changeFeed)
	server := servers.StartPostgres(t)
	execute(t, server, "ALTER SYSTEM SET wal_level = logical")
	server.Kill()
	server.Start()
	execute(t, server, "CREATE TABLE accounts (id bigint PRIMARY KEY, balance bigint NOT NULL)")
	execute(t, server, fmt.Sprintf("INSERT INTO accounts SELECT generate_series(1, %d), 0", rows))
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	for balance, x := range []struct {
		slot, pause string
		before      int // lines that the released job publishes at least
	}{{"loading", "20ms", 1}, {"loaded", "0s", rows}} {
		out := filepath.Join(c.Dir, x.slot)
		args := []string{"--", "--database", server.Address(servers.SQLLogin), "--slot", x.slot, "--out", out}
		id := c.Submit(slices.Concat(harness.FastRecovery, []string{"-p", "1", old}, args, []string{"--pause", x.pause})...)
		awaitLines(t, out, x.before)
		// The first row has been read. Its change is published only when the load is over.
		execute(t, server, "UPDATE accounts SET balance = balance + 1 WHERE id = 1")
		if x.before == rows {
			awaitLines(t, out, rows+1)
		}
		path := c.Must("stop", id, "-p", filepath.Join(c.Dir, "savepoints")).LastLine()
		if n := len(harness.Published(t, out)); (n < rows) != (x.before < rows) {
			t.Fatalf("%s: the released job has published %d lines", x.slot, n)
		}
		id = c.Submit(slices.Concat(harness.FastRecovery, []string{"-p", "2", "-s", path, today}, args)...)
		awaitLines(t, out, rows+1)
		execute(t, server, "UPDATE accounts SET balance = balance + 1 WHERE id > 1")
		awaitLines(t, out, 2*rows)
		c.Must("stop", id, "-p", filepath.Join(c.Dir, "savepoints"))
		var want []string
		for i := range rows {
			want = append(want, fmt.Sprintln(i+1, balance), fmt.Sprintln(i+1, balance+1))
		}
		slices.Sort(want)
		if d := cmp.Diff(want, harness.Published(t, out)); d != "" {
			t.Errorf("%s: results differ (-want +got):\n%.2000s", x.slot, d)
		}
	}
}

// execute runs a statement on a connection of its own.
func execute(t *testing.T, server *servers.SQL, statement string) {
	t.Helper()
	connector, err := server.Database(servers.SQLLogin).Connector()
	if err != nil {
		t.Fatal(err)
	}
	db := sql.OpenDB(connector)
	defer db.Close()
	if _, err := db.Exec(statement); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
}

// awaitLines waits until a file sink has published at least n lines in dir.
func awaitLines(t *testing.T, dir string, n int) {
	t.Helper()
	harness.Until(t, fmt.Sprintf("%s has %d lines", dir, n), func() bool {
		_, err := os.Stat(dir)
		return err == nil && len(harness.Published(t, dir)) >= n
	})
}
