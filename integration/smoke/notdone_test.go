//go:build cluster

package smoke

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/testutil/testsize"
)

// TestNotDone checks that `weir upgrade` says when -s or --mode stateless has no effect, and types
// the commands that it prints.
func TestNotDone(t *testing.T) {
	testsize.Large(t)
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	program, args := harness.Trouble(t), []string{"--", "--n=30000000", "--rate=100", "--output="}
	install := func(flags ...string) []string {
		return slices.Concat([]string{"upgrade", "--install", "orders", program}, flags, args)
	}
	runs := func(id string) *api.Job {
		t.Helper()
		return c.AwaitJob(id, "runs", func(j *api.Job) bool { return j.State == api.StateRunning })
	}
	// follow runs a command, which must print a notice, and then the commands in the notice.
	follow := func(notice string, command ...string) (before, after *api.Job) {
		t.Helper()
		r := c.Must(command...)
		before = runs(r.LastLine())
		_, line, found := strings.Cut(r.Stderr, notice)
		if !found {
			t.Fatalf("no notice %q: %v", notice, r)
		}
		line, _, _ = strings.Cut(line, "\n")
		_, line, _ = strings.Cut(line, ":  ")
		for typed := range strings.SplitSeq(line, " && ") {
			r = c.Must(strings.Fields(typed)[1:]...)
		}
		return before, runs(r.LastLine())
	}
	const kept = "notice: the state is not dropped"

	first := runs(c.Must(install()...).LastLine())
	savepoint := c.Must("savepoint", first.ID, c.Dir).LastLine()
	before, after := follow("notice: "+savepoint+" is not used", install("-s", savepoint)...)
	if before.ID != first.ID || after.StartedFrom == nil || after.StartedFrom.Path != savepoint {
		t.Errorf("-s: job %s, then one from %+v", before.ID, after.StartedFrom)
	}
	if same, next := follow(kept, install("--mode", "stateless")...); same.ID != after.ID || next.StartedFrom != nil {
		t.Errorf("the same revision: job %s, then one from %+v", same.ID, next.StartedFrom)
	}
	c.Must("stop", c.RunningJob(t), "-p", c.Dir)
	if before, after = follow(kept, install("--mode", "stateless")...); before.StartedFrom == nil || after.StartedFrom != nil {
		t.Errorf("after a stop: a job from %+v, then one from %+v", before.StartedFrom, after.StartedFrom)
	}

	stateless := []string{"upgrade", after.ID, program, "--mode", "stateless", "-D", "execution.checkpointing.savepoint-dir=" + c.Dir}
	r := c.Must(stateless...)
	if strings.Contains(r.Stderr, kept) {
		t.Errorf("the first stateless upgrade: %v", r)
	}
	if before, after = follow(kept, stateless...); before.ID != r.LastLine() || after.StartedFrom != nil {
		t.Errorf("the second one: job %s, then one from %+v", before.ID, after.StartedFrom)
	}
}
