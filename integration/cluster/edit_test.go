//go:build cluster

package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
)

// TestEditAndContinue edits the last checkpoint of a cancelled job and types the command that the edit
// ends with. The job must continue its lineage and publish each result once, with the edit.
func TestEditAndContinue(t *testing.T) {
	t.Parallel()
	const records, keys, gift = 60_000, 1000, 1000
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	out, edited := harness.Numbering{Output: filepath.Join(c.Dir, "out"), N: records}, filepath.Join(c.Dir, "edited")
	slow := out.Output + ".absent" // while it exists, the input lasts for two minutes
	if err := os.WriteFile(slow, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	id := c.Submit(append([]string{
		"-p", "2", "-D", "execution.checkpointing.dir=" + filepath.Join(c.Dir, "checkpoints"),
		"-D", "execution.checkpointing.interval=200ms", "-D", "execution.checkpointing.unaligned.enabled=true",
		"-D", "execution.checkpointing.aligned-checkpoint-timeout=0ms", harness.Trouble(t),
	}, out.Args(30_000)...)...)
	c.AwaitJob(id, "has three checkpoints", harness.HasCheckpoint(3))
	c.Must("cancel", id)
	last := c.AwaitJob(id, "is CANCELED", func(j *api.Job) bool { return j.State == api.StateCanceled }).LastCheckpoint.Path

	if err := os.Remove(slow); err != nil {
		t.Fatal(err)
	}
	history := func() (paths []string, counts []int) {
		var versions []struct {
			Path    string
			Entries []struct{ Value int }
		}
		s := c.Must("snapshot", "history", id, "--operator", "count", "--key", "0", "-o", "json")
		if err := json.Unmarshal([]byte(s.Stdout), &versions); err != nil {
			t.Fatal(err)
		}
		for _, v := range versions {
			paths, counts = append(paths, v.Path), append(counts, 0)
			for _, e := range v.Entries {
				counts[len(counts)-1] = e.Value
			}
		}
		return paths, counts
	}
	paths, counts := history()
	if len(paths) == 0 || paths[len(paths)-1] != last {
		t.Fatalf("the history has %q, want %s last", paths, last)
	}
	before := counts[len(counts)-1]
	checkMove(t, c, last)
	s := c.Must("snapshot", "edit", last, edited, "--operator", "count", "--state", "n", "--key", "0", "--set", fmt.Sprint(before+gift))
	c.Follow(s.Stderr, advice.StartFromChanged(advicetest.Any, edited)) // it waits until the job has finished

	var want []string
	for v := range records {
		if v%keys == 0 && v/keys >= before {
			v += gift * keys
		}
		want = append(want, fmt.Sprintln(v))
	}
	slices.Sort(want)
	if got := harness.Published(t, out.Output); !slices.Equal(got, want) {
		t.Errorf("%d lines are published, which are not the %d expected", len(got), len(want))
	}
	if paths, counts = history(); !slices.Contains(paths, edited) || counts[slices.Index(paths, edited)] != before+gift {
		t.Errorf("the history of the lineage has %d in %q", counts, paths)
	}
	harness.CheckError(t, c.Run("start", id), 4, "JOB_REPLACED")
}

// checkMove moves a split of the source in a snapshot, and looks for its old position in a diff.
func checkMove(t *testing.T, c *harness.Cluster, path string) {
	t.Helper()
	type position struct {
		Split  string
		Offset int
	}
	type split struct {
		Value    string
		Position position
	}
	var splits []split
	if err := json.Unmarshal([]byte(c.Must("snapshot", "state", path, "numbers", "-o", "json").Stdout), &splits); err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(splits, func(a, b split) int { return a.Position.Offset - b.Position.Offset })
	from, moved := splits[0].Position, filepath.Join(c.Dir, "moved")
	c.Must("snapshot", "edit", path, moved, "--operator", "numbers", "--split", from.Split, "--offset", fmt.Sprint(from.Offset+1))
	var changes []struct{ From position }
	s := c.Must("snapshot", "diff", path, moved, "--entries", "-o", "json")
	if err := json.Unmarshal([]byte(s.Stdout), &changes); err != nil || len(changes) == 0 || changes[0].From != from {
		t.Errorf("after moving %+v: %v, %v", from, s, err)
	}
}
