//go:build cluster && servers

package cluster

import (
	"regexp"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

// TestMissingStandbySlot: weir describe names the slot that PostgreSQL waits for, until its statements are run.
func TestMissingStandbySlot(t *testing.T) {
	t.Parallel()
	server := servers.StartPostgresVersion(t, "18")
	exec := func(statements ...string) {
		t.Helper()
		if err := servers.Exec(server.Database(servers.SQLLogin), statements...); err != nil {
			t.Fatal(err)
		}
	}
	exec("ALTER SYSTEM SET wal_level = logical", "ALTER SYSTEM SET synchronized_standby_slots = absent",
		"CREATE TABLE customers (id bigint PRIMARY KEY, country varchar(2) NOT NULL)", "CREATE TABLE copies (LIKE customers INCLUDING ALL)")
	server.ShutDown()
	server.Start()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2, Settings: []string{"execution.checkpointing.interval=200ms"}})
	program := harness.Binary(t, "./integration/cluster/jobs/tablecopy")
	id := c.Must("run", "-d", program, "--", "--database", server.Address(servers.SQLLogin), "--slot", "copy").LastLine()

	var shown string
	harness.Until(t, "describe names the slot", func() bool {
		shown = c.Must("describe", id).Stdout
		return strings.Contains(shown, "slot absent does not exist")
	})
	t.Log(shown)
	statements := regexp.MustCompile(`(ALTER SYSTEM .*?); (SELECT \S+\))`).FindStringSubmatch(strings.Join(strings.Fields(shown), " "))
	if statements == nil {
		t.Fatal("describe prints no statements")
	}
	exec(statements[1:]...)
	c.AwaitJob(id, "no longer waits", func(j *api.Job) bool { return harness.IsRunning(j) && len(j.Waits) == 0 })
}
