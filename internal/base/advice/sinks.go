package advice

const acceptLoss = "execution.state-recovery.accept-loss=true"

// DropRefusedRows starts a failed job without the rows that its table refuses.
func DropRefusedRows(job string) Hint {
	return Hint{"this drops the refused rows", "to write the others", weirOn("start", job, "-D", acceptLoss)}
}

// CancelAndDropRefusedRows is DropRefusedRows for a job that keeps restarting. The start does not
// depend on the cancel, which is refused if the job has failed in the meantime.
func CancelAndDropRefusedRows(job string) Hint {
	h := DropRefusedRows(job)
	h.Command = weirOn("cancel", job) + "; " + h.Command
	return h
}

// DropFields starts a failed job although its type lacks fields of results that a snapshot holds.
func DropFields(job string) Hint {
	return Hint{"this drops those fields of these results", "to write the rest", weirOn("start", job, "-D", acceptLoss)}
}

// GiveUpTransaction starts a failed job although a transaction of its checkpoint can't be committed.
func GiveUpTransaction(job string) Hint {
	return Hint{"this gives those records up", "to continue without them", weirOn("start", job, "-D", acceptLoss)}
}

// ContinueOnCopy starts a job again whose sink waits for a folder that a copy has replaced.
func ContinueOnCopy(job string) Hint {
	return Hint{
		Loss: "this gives up all results that the folder lacks, also those of earlier checkpoints", Purpose: "to continue and have them counted",
		Command: weirOn("cancel", job) + "; " + weirOn("start", job, "-d", "-D", "execution.state-recovery.on-copy=true"),
	}
}
