package advice

// SkipRecord drops the source record that a job fails at.
func SkipRecord(job, record string) Hint {
	return Hint{Loss: "this drops the record", Purpose: "skip it", Command: weirOn("skip", job, "--id", record)}
}

// ListSkips shows the records that a job has skipped.
func ListSkips(job string) Hint { return Hint{Command: weirOn("skip", job, "--list")} }

// ReplaceFailing gives a job that keeps failing, or has failed, a corrected or a rebuilt program.
func ReplaceFailing(job string) Hint {
	return Hint{Purpose: "to replace the program", Command: weir("upgrade", job, "--mode", "last-state", "PROGRAM")}
}

// DeleteKey continues a job from its newest snapshot without a key whose timer or window fails. The
// job is cancelled first unless it has ended.
func DeleteKey(job, snapshot, operator, key string, ended bool) Hint {
	command := weir("snapshot", "edit", pathOperand(snapshot), "TO", "--operator", operator, "--key", key, "--delete") + " && " +
		weirOn("start", job, "-d", "-s", "TO")
	if !ended {
		command = weirOn("cancel", job) + " && " + command
	}
	return Hint{
		Loss:    "this loses all state, timers and windows of the key in operator " + operator,
		Purpose: "to continue without the key, with a new folder for TO", Command: command,
	}
}

// FollowJob waits for a job after the command that has watched it was interrupted.
func FollowJob(job string) Hint {
	return Hint{Purpose: "follow it", Command: weirOn("wait", job, "--for=finished")}
}
