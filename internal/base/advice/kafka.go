package advice

// These hints continue a job on a Kafka cluster that differs from what its snapshot expects.

// startOnKafkaCopy returns the command that starts a failed job on a copy again.
func startOnKafkaCopy(job string, flags ...string) string {
	return weirOn("start", job, append([]string{"-D", "execution.state-recovery.on-copy=true"}, flags...)...)
}

// AcceptKafkaCopy starts a job whose source or sink has refused the brokers of a recovery.
func AcceptKafkaCopy(job, loss, purpose string) Hint {
	return Hint{Loss: loss, Purpose: purpose, Command: startOnKafkaCopy(job, "-D", acceptLoss)}
}

// ReadMirrorFromTime continues a source in topics that have the original's records at other offsets.
// LAST is the snapshot that the job has started from.
func ReadMirrorFromTime(job, uid string) Hint {
	return Hint{
		Loss:    "this counts twice what the job has read from TIME on, and leaves out older records that it has not read",
		Purpose: "to continue at a timestamp",
		Command: weir("snapshot", "edit", "LAST", "TO", "--operator", uid, "--time", "TIME") + " && " + startOnKafkaCopy(job, "-s", "TO"),
	}
}
