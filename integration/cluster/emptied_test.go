//go:build cluster && servers

package cluster

import (
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
)

// TestEmptiedTarget follows the warning of an emptied copy, with a folder for savepoints and without one.
func TestEmptiedTarget(t *testing.T) {
	t.Parallel()
	const emptied = "lost most or all rows of table copies"
	warns := func(j *api.Job) bool {
		for _, w := range j.Warnings {
			if strings.Contains(w.Text, emptied) {
				return true
			}
		}
		return false
	}
	c := newTableCopy(t)
	c.exec("CREATE TABLE other_0 (LIKE customers INCLUDING ALL); ALTER TABLE other_0 REPLICA IDENTITY FULL")
	c.args = append(c.args, "--others", "1")
	id := c.onSlot("shop", "run", "-d").LastLine()
	c.copies()
	for _, ending := range []advice.Ending{advice.ByStop, advice.ByCancel} {
		c.exec("TRUNCATE copies")
		c.AwaitJob(id, "warns", warns)
		if ending == advice.ByCancel {
			c.Must("stop", id)
			id = c.Must("start", id, "-d", "-Dexecution.checkpointing.savepoint-dir=").LastLine()
			c.AwaitJob(id, "warns again", warns)
		}
		id = c.Follow(c.Must("describe", id).Stdout, advice.RestartWithReload(id, ending, "customers")).LastLine()
		c.await("copies", "(1,DE)")
		if j := c.AwaitCheckpoints(id, 3); warns(j) {
			t.Errorf("the copy is whole, and the job has the warnings %+v", j.Warnings)
		}
	}
}
