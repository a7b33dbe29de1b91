package advice

// These hints change nothing, so each serves all situations that it explains.

// For returns the hint with another purpose. It is for commands that change nothing.
func (h Hint) For(purpose string) Hint {
	h.Purpose = purpose
	return h
}

// Describe shows a job.
func Describe(job string) Hint { return Hint{Command: weirOn("describe", job)} }

// Logs shows the log of a job or process.
func Logs(of string) Hint { return Hint{Command: weirOn("logs", of)} }

// Events shows what has happened to a job.
func Events(job string) Hint { return Hint{Command: weirOn("events", job)} }

// List shows the jobs that have not ended.
func List() Hint { return Hint{Command: weir("list")} }

// ListAll shows the ended jobs, too.
func ListAll() Hint { return Hint{Command: weir("list", "-a")} }

// TaskManagers shows the registered TaskManagers.
func TaskManagers() Hint { return Hint{Command: weir("cluster", "taskmanagers")} }

// DescribeSnapshot shows the operators and states of a snapshot.
func DescribeSnapshot(path string) Hint {
	return Hint{Command: weir("snapshot", "describe", pathOperand(path))}
}

// Help shows the help of a verb, such as "snapshot", "edit".
func Help(verb ...string) Hint { return Hint{Command: weir(append(verb, "--help")...)} }

// Top shows the load of each subtask of a job.
func Top(job string) Hint { return Hint{Command: weirOn("top", job)} }

// Profile shows where a job spends its CPU time.
func Profile(job string) Hint { return Hint{Command: weirOn("profile", job)} }
