//go:build cluster

package cluster

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

const endingJob = "./integration/cluster/jobs/ending"

// TestRescaleWarnsOfEndOfInput rescales a job while one subtask of an operator has ended. The command
// must name the operator with its own EndOfInput, and not the one with AtEnd.
func TestRescaleWarnsOfEndOfInput(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	out := t.TempDir()
	id := c.Submit("-p", "2", "-D", "taskmanager.network.memory.buffer-debloat.target=0", harness.Binary(t, endingJob), "--", "--lag", "--out", out)
	c.AwaitJob(id, "has published the counts", func(*api.Job) bool { return len(harness.Published(t, out)) == 100 })
	text := c.Must("rescale", id, "-p", "1").Stderr
	if strings.Count(text, "warning:") != 1 || !strings.Contains(text, `warning: some subtasks of "own" had ended`) {
		t.Errorf("the rescale has printed:\n%s", text)
	}
	c.Must("wait", id)
	if lines := harness.Published(t, out); len(lines) != 100 {
		t.Errorf("%d counts for 100 keys", len(lines))
	}
}

// TestDrainWarnsOfOpenWindows drains a job with windows of processing time, and does it again with the
// setting that the command has named.
func TestDrainWarnsOfOpenWindows(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	out := t.TempDir()
	drain := func(flags ...string) string {
		id := c.Submit(append(flags, "-p", "2", harness.Binary(t, endingJob), "--", "--clock", "--out", out)...)
		c.AwaitCheckpoints(id, 4) // each key has had a record long before
		return c.Must("stop", "--drain", id, "-p", filepath.Join(c.Dir, "savepoints")).Stderr
	}
	text := drain()
	_, rest, ok := strings.Cut(text, `warning: "count" has dropped 100 open windows of processing time at the end of its input; a job with the setting `)
	if !ok || len(harness.Published(t, out)) > 0 {
		t.Fatalf("the drain has printed:\n%s", text)
	}
	if text = drain("-D", strings.Fields(rest)[0]); strings.Contains(text, "warning") || len(harness.Published(t, out)) != 100 {
		t.Errorf("with the setting, the drain has %d results, and has printed:\n%s", len(harness.Published(t, out)), text)
	}
}
