package job

import (
	"fmt"
	"strings"
)

// AllOn precedes the id of a TaskManager in the task of a failure that concerns all its subtasks.
const AllOn = "all subtasks on "

// FailureLine returns the task of a failure, and the first line of its cause. It leaves out a task
// that is empty, or that only names the TaskManager or the subtask which the cause names too.
func FailureLine(task, cause string) string {
	cause, _, _ = strings.Cut(cause, "\n")
	taskManager, all := strings.CutPrefix(task, AllOn)
	if task == "" || all && strings.Contains(cause, "TaskManager "+taskManager+" ") || beginsWithSubtask(cause, task) {
		return cause
	}
	return task + ": " + cause
}

// beginsWithSubtask reports whether a cause begins with the subtask that has the Graph.SubtaskName name.
func beginsWithSubtask(cause, name string) bool {
	if source, ok := strings.CutPrefix(name, "enumerator of "); ok {
		return strings.HasPrefix(cause, fmt.Sprintf("enumerator of %q", source))
	}
	uid, index, _ := strings.CutLast(strings.TrimSuffix(name, "]"), "[")
	return strings.HasPrefix(cause, fmt.Sprintf("operator %q, subtask %s of ", uid, index))
}
