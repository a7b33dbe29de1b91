//go:build cluster

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/exit"
)

// TestStartAfterImport types the commands that weir snapshot import ends with: for a savepoint that
// it has written, and for one that needs no import. Each result must be published once.
func TestStartAfterImport(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	const records, keys, gift = 20_000, 1000, 1000
	job, program := harness.Numbering{Output: filepath.Join(c.Dir, "output"), N: records}, harness.Trouble(t)
	table, imported := filepath.Join(c.Dir, "counts.jsonl"), filepath.Join(c.Dir, "imported")
	if err := os.WriteFile(table, fmt.Appendf(nil, `{"key":0,"value":%d}`+"\n", gift), 0o600); err != nil {
		t.Fatal(err)
	}
	slow := job.Args(100)
	written := c.Must(append([]string{"snapshot", "import", table, imported, program, "--operator", "count", "--state", "n"}, slow...)...)
	id := c.Follow(written.Stderr, advice.RunWritten(imported, append([]string{program}, slow[1:]...)...), "weir run", "weir run -d").LastLine()
	c.AwaitJob(id, "runs", harness.IsRunning)
	stopped := c.Must("stop", id, "-p", filepath.Join(c.Dir, "savepoints")).LastLine()

	refused := c.Run(append([]string{"snapshot", "import", stopped, filepath.Join(c.Dir, "unused"), program}, slow...)...)
	fast := exit.Quote(append([]string{"-d", program}, job.Args(400_000)...)...)
	c.AwaitFinished(c.Follow(refused.Stderr, advice.RunFrom(stopped), "PROGRAM", fast).LastLine())

	var want []string
	for v := range records {
		if v%keys == 0 {
			v += gift * keys
		}
		want = append(want, fmt.Sprintln(v))
	}
	slices.Sort(want)
	if got := harness.Published(t, job.Output); !slices.Equal(got, want) {
		t.Errorf("%d lines are published, which are not the %d expected", len(got), len(want))
	}
}
