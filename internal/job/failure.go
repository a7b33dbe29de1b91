package job

import "strings"

// AllOn precedes the id of a TaskManager in the task of a failure that concerns all its subtasks.
const AllOn = "all subtasks on "

// FailureLine returns the task of a failure, and the first line of its cause. It leaves out a task that is
// empty, or that only names the TaskManager which the cause names too.
func FailureLine(task, cause string) string {
	cause, _, _ = strings.Cut(cause, "\n")
	taskManager, all := strings.CutPrefix(task, AllOn)
	if task == "" || all && strings.Contains(cause, "TaskManager "+taskManager+" ") {
		return cause
	}
	return task + ": " + cause
}
