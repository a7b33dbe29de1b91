//go:build cluster && servers

package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
)

// codeCopy is a cluster and a database for jobs/codes.
type codeCopy struct {
	*tableCopy
	id string
}

func newCodeCopy(t *testing.T) *codeCopy {
	c := &codeCopy{tableCopy: newTableCopy(t)}
	c.args[0] = harness.Binary(t, "./integration/cluster/jobs/codes")
	const tables = "CREATE TABLE items (id bigint PRIMARY KEY, code bigint NOT NULL); CREATE TABLE parts (id bigint PRIMARY KEY, code int NOT NULL);"
	c.exec(tables + `ALTER TABLE items REPLICA IDENTITY FULL; INSERT INTO items VALUES (1, 100), (2, 200); INSERT INTO parts VALUES (1, 1);
		CREATE SCHEMA copy; SET LOCAL search_path = copy;` + tables)
	return c
}

// command returns the arguments of weir for a verb with its flags, and the program with its own.
func (c *codeCopy) command(verb []string, flags ...string) []string {
	return slices.Concat(verb, c.args, flags)
}

// migrate changes the type of the column, and replaces a row.
func (c *codeCopy) migrate() {
	c.exec("ALTER TABLE items ALTER code TYPE text; DELETE FROM items WHERE id = 1; INSERT INTO items VALUES (3, 'A-17')")
	c.exec("ALTER TABLE copy.items ALTER code TYPE text")
}

// failAtMigration runs the job until the migration makes it fail.
func (c *codeCopy) failAtMigration(flags ...string) {
	c.id = c.Must(c.command([]string{"run", "-d"}, flags...)...).LastLine()
	c.await("copy.items", "(1,100)(2,200)")
	c.AwaitCheckpoints(c.id, 3)
	c.migrate()
	c.awaitFailed(c.id)
	cause := c.Describe(c.id).LastFailure.Cause
	if !strings.Contains(cause, "column code changed from bigint to text") && !strings.Contains(cause, "column code as text, and the job reads it as bigint") {
		c.T.Errorf("the failure does not name the column and its types: %s", cause)
	}
}

// refused returns what a command prints that must fail with this text.
func (c *codeCopy) refused(want string, args []string) string {
	c.T.Helper()
	r := c.Run(args...)
	c.T.Log(r.Stdout, r.Stderr)
	if r.Code == 0 || !strings.Contains(r.Stdout+r.Stderr, want) {
		c.T.Fatalf("want a refusal with %q: %v", want, r)
	}
	return r.Stdout + r.Stderr
}

// followFlags returns the flags of a hint as they are printed.
func (c *codeCopy) followFlags(printed string, hint advice.Hint) []string {
	c.T.Helper()
	return strings.Fields(advicetest.Command(c.T, printed, hint))
}

func (c *codeCopy) awaitEqual() {
	c.T.Helper()
	c.await("copy.items", "(2,200)(3,A-17)")
	c.await("copy.parts", "(1,1)")
}

// TestColumnType changes a column from bigint to text, and takes each way on to an equal copy.
func TestColumnType(t *testing.T) {
	t.Parallel()
	t.Run("reload", func(t *testing.T) {
		c := newCodeCopy(t)
		c.failAtMigration()
		snapshot := c.Describe(c.id).LastCheckpoint.Path
		c.refused("to load the table again", c.command([]string{"check", "-s", snapshot}, "--text"))
		start := []string{"run", "-d", "-s", snapshot}
		printed := c.refused("field Code is stored as int64", c.command(start, "--text"))
		flags := c.followFlags(printed, advice.AddReload("items"))
		c.id = c.Must(c.command(slices.Concat([]string{"upgrade", c.id, "--mode=last-state"}, flags), "--text")...).LastLine()
		c.awaitEqual()
		c.Must(c.command([]string{"upgrade", c.id}, "--text", "--suffix=")...) // another program with the same types
		c.exec("DELETE FROM items WHERE id = 2")
		c.await("copy.items", "(3,A-17)")
	})
	t.Run("written batch", func(t *testing.T) { // the last checkpoint has rows of the old type, which the target has too
		c := newCodeCopy(t)
		c.id = c.Must(c.command([]string{"run", "-d", "-Dexecution.checkpointing.interval=1h"}, "--change-sink")...).LastLine()
		harness.Until(t, "the items are copied", func() bool {
			c.Run("checkpoint", c.id)
			var n int
			return c.db.QueryRow("SELECT count(*) FROM copy.items").Scan(&n) == nil && n == 2
		})
		c.migrate()
		c.awaitFailed(c.id)
		upgrade := []string{"upgrade", c.id, "--mode=last-state", "-Dexecution.state-recovery.reload=items", "-Dexecution.checkpointing.interval=200ms"}
		c.Must(c.command(upgrade, "--change-sink", "--text")...)
		c.awaitEqual()
	})
	for name, program := range map[string][]string{
		"codec.Up": {"--text", "--old-rows", "--up"}, "AsTable": {"--text"}, "new uids": {"--text", "--old-rows", "--suffix=-new"},
	} {
		t.Run("old rows/"+name, func(t *testing.T) {
			c := newCodeCopy(t)
			c.failAtMigration("--old-rows")
			start := []string{"run", "-d", "-s", c.Describe(c.id).LastCheckpoint.Path}
			flags := []string{"-Dexecution.state-recovery.reload=items"}
			printed := c.refused("convert them with codec.Up", c.command(slices.Concat(start, flags), "--text", "--old-rows"))
			if name == "new uids" {
				flags = c.followFlags(printed, advice.RebuildViews(advice.AddReload("items", "parts"), "item-rows", "copy"))
				c.exec("TRUNCATE copy.items, copy.parts")
			}
			c.Must(c.command(slices.Concat(start, flags), program...)...)
			c.awaitEqual()
		})
	}
}
