package job

import "testing"

func TestFailureLine(t *testing.T) {
	for _, c := range []struct{ task, cause, want string }{
		{"", "no slots\ndetails", "no slots"},
		{"count[1]", "TaskManager tm-1 was lost", "count[1]: TaskManager tm-1 was lost"},
		{AllOn + "tm-1", "TaskManager tm-1 was lost: timeout", "TaskManager tm-1 was lost: timeout"},
		{AllOn + "tm-1", "TaskManager tm-12 was lost", "all subtasks on tm-1: TaskManager tm-12 was lost"},
		{AllOn + "tm-1", "signal: killed", "all subtasks on tm-1: signal: killed"},
	} {
		if got := FailureLine(c.task, c.cause); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
