//go:build cluster && servers

package repair

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
)

// TestSkipInFlight skips a record that an unaligned checkpoint has stored. The skip is first applied
// by a program with another record type and parallelism. That program would not fail at the record, so
// only the skip keeps it from the output.
func TestSkipInFlight(t *testing.T) {
	t.Parallel()
	const n, bad = 2000, 1500
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 2})
	program, out := harness.Binary(t, "./integration/repair/backlog"), harness.Folder(t)
	fast := filepath.Join(harness.Folder(t), "fast")
	args := []string{program, "--", "--out", out, "--fast", fast, "--n", strconv.Itoa(n), "--bad", strconv.Itoa(bad)}
	id := c.Submit(slices.Concat(harness.FastRecovery, []string{"-p", "1",
		"-D", "execution.checkpointing.aligned-checkpoint-timeout=0s",
		"-D", "taskmanager.network.memory.buffer-debloat.target=0"}, args)...)
	c.AwaitCheckpoints(id, 3)
	if err := os.WriteFile(fast, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p := c.AwaitJob(id, "names a record", func(j *api.Job) bool { return j.Poison != nil }).Poison
	described, content := c.Must("describe", id), fmt.Sprintf(`{"ID":%d}`, bad)
	checkText(t, described, "from orders to slow, in flight in checkpoint", content,
		`drops it only on its way to "slow"; "orders" and the operators before it have processed it`)

	c.Must("cancel", id)
	c.Follow(described.Stdout, advice.SkipRecord(id, p.ID))
	c.Must(slices.Concat([]string{"upgrade", id, "--mode", "last-state", "-p", "2"}, args, []string{"--second"})...)
	c.AwaitFinished(slices.MaxFunc(c.List(), func(a, b *api.Job) int { return a.SubmittedAt.Compare(b.SubmittedAt) }).ID)

	got := strings.Fields(strings.Join(harness.Published(t, out), "\n"))
	if slices.Sort(got); len(got) != n-1 || len(slices.Compact(slices.Clone(got))) != n-1 || slices.Contains(got, strconv.Itoa(bad)) {
		t.Errorf("the output has %d records, want each of %d once, without %d", len(got), n, bad)
	}
	var exported struct {
		Content string
		Stored  bool
	}
	if err := json.Unmarshal([]byte(c.Must("skip", id, "--export", "-").Stdout), &exported); err != nil || !exported.Stored || exported.Content != content {
		t.Errorf("exported %+v: %v", exported, err)
	}
}
