//go:build cluster && servers

package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
)

// refuse runs a transaction with a code that the copy refuses, and returns the description of the failed job.
func (c *codeCopy) refuse(code string) string {
	c.exec("UPDATE items SET code = code + 1 WHERE id = 1; UPDATE items SET code = " + code + " WHERE id = 2")
	c.awaitFailed(c.id)
	return c.Must("describe", c.id).Stdout
}

// TestRefusedRow follows the advice for a row that the copy refuses, and that is then corrected at the source.
func TestRefusedRow(t *testing.T) {
	t.Parallel()
	begin := func(t *testing.T, flags ...string) *codeCopy {
		c := newCodeCopy(t)
		c.exec("ALTER TABLE copy.items ADD CHECK (code > 0), ALTER code TYPE int")
		c.id = c.Must(c.command([]string{"run", "-d"}, flags...)...).LastLine()
		c.await("copy.items", "(1,100)(2,200)")
		return c
	}
	t.Run("Transactions", func(t *testing.T) {
		t.Parallel()
		c := begin(t)
		printed := c.refuse("-1")
		c.exec("UPDATE items SET code = 201 WHERE id = 2")
		c.id = c.Follow(printed, advice.StartAgain(c.id), c.id, c.id+" -d").LastLine() // the job does not end
		c.await("copy.items", "(1,101)(2,201)")

		// A job that is started before the correction waits for it, and can be stopped meanwhile.
		c.refuse("1e10")
		c.id = c.Must("start", c.id, "-d").LastLine()
		c.AwaitJob(c.id, "warns", func(j *api.Job) bool {
			return slices.ContainsFunc(j.Warnings, func(w api.Event) bool { return strings.Contains(w.Text, "has corrected the row") })
		})
		c.exec("INSERT INTO parts VALUES (2, 2)")
		c.AwaitCheckpoints(c.id, 3)
		c.Must("stop", c.id)
		c.await("copy.items", "(1,101)(2,201)")
		c.await("copy.parts", "(1,1)")
		c.exec("UPDATE items SET code = 202 WHERE id = 2")
		c.Must("start", c.id, "-d", "-Dexecution.state-recovery.reload=items")
		c.await("copy.items", "(1,102)(2,202)")
		c.await("copy.parts", "(1,1)(2,2)")
	})
	t.Run("ChangeSink", func(t *testing.T) {
		t.Parallel()
		c := begin(t, "--change-sink")
		printed := c.refuse("-1")
		c.exec("UPDATE items SET code = -2 WHERE id = 2")
		c.exec("DELETE FROM items WHERE id = 2")
		c.id = c.Follow(printed, advice.ReloadTable(c.id, "items")).LastLine()
		c.await("copy.items", "(1,101)")

		// No checkpoint has a value that is out of range, and the reload does not repeat its change.
		c.exec("INSERT INTO items VALUES (2, 200)")
		printed = c.refuse("1e10")
		c.exec("UPDATE items SET code = 202 WHERE id = 2")
		c.Follow(printed, advice.ReloadTable(c.id, "items"))
		c.await("copy.items", "(1,102)(2,202)")
	})
}
