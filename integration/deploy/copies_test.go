//go:build (cluster && servers) || deploy

package deploy

import (
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// inlineThreshold is set to 0 for jobs with copies. Their small state would otherwise be in no file.
const inlineThreshold = "execution.checkpointing.data-inline-threshold"

// isCovered reports whether a job runs, and has standby copies that cover the loss of any host.
func isCovered(j *api.Job) bool {
	return harness.IsRunning(j) && j.Copies != nil && len(j.Copies.Slots) > 0 && len(j.Copies.Uncovered) == 0
}

// checkRunsOnCopies checks that the keyed subtasks of the program trouble that were on a lost host
// now run where their copies were.
func checkRunsOnCopies(t *testing.T, before, after *api.Job, lost string) {
	t.Helper()
	const keyed = 1 // the vertex
	moved := 0
	for _, c := range before.Copies.Slots {
		if before.Vertices[keyed].Subtasks[c.Subtask].Host != lost {
			continue
		}
		moved++
		if s := after.Vertices[keyed].Subtasks[c.Subtask]; s.TaskManagerID != c.TaskManager {
			t.Errorf("subtask %d runs on %s (%s), but its copy was on %s (%s)", c.Subtask, s.TaskManagerID, s.Host,
				c.TaskManager, c.Host)
		}
	}
	if moved == 0 {
		t.Errorf("no subtask of %s had a copy: %+v", lost, before.Copies)
	}
}
