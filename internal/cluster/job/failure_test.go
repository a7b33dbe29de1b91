package job

import "testing"

func TestFailureLine(t *testing.T) {
	for _, c := range []struct{ task, cause, want string }{
		{"", "no slots\ndetails", "no slots"},
		{"count[1]", "TaskManager tm-1 was lost", "count[1]: TaskManager tm-1 was lost"},
		{AllOn + "tm-1", "TaskManager tm-1 was lost: timeout", "TaskManager tm-1 was lost: timeout"},
		{AllOn + "tm-1", "TaskManager tm-12 was lost", "all subtasks on tm-1: TaskManager tm-12 was lost"},
		{AllOn + "tm-1", "signal: killed", "all subtasks on tm-1: signal: killed"},
		{"enumerator of in", `enumerator of "in": no folder`, `enumerator of "in": no folder`},
		{"in[0]", `operator "in", subtask 0 of 1, source at a: bad`, `operator "in", subtask 0 of 1, source at a: bad`},
		{"in[0]", `operator "parse", subtask 0 of 1: bad`, `in[0]: operator "parse", subtask 0 of 1: bad`},
	} {
		if got := FailureLine(c.task, c.cause); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
