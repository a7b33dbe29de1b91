package advice

// These hints continue a job whose program is too old for the cluster.

const rebuild = "build the job's program with this release of Weir, and "

// ContinueRebuilt continues an ended job with another program. Only a start releases a job that is held.
func ContinueRebuilt(job string, held bool) Hint {
	if held {
		return Hint{
			Loss:    repeatsOriginal,
			Purpose: "if no other cluster runs the job or has continued it, " + rebuild + "release it",
			Command: weirOn("start", job, "--program", "PROGRAM", "-d"),
		}
	}
	return UpgradeFromLastState(job, rebuild+"continue it")
}

// RecoverRebuilt starts a lineage from a replica with another program. flags include --start or --drill.
func RecoverRebuilt(replica, lineage string, flags ...string) Hint {
	return RecoverLineage(rebuild+"continue it", replica, lineage, append(flags, "--program", "PROGRAM")...)
}

// WithRebuilt gives another program to a weir start or weir recover that has more words to keep.
func WithRebuilt() Hint {
	return Hint{Purpose: rebuild + "repeat the command, with this flag before any --", Command: "--program PROGRAM"}
}

// GiveUpOutdated makes an outdated job an ordinary cancelled one, whose snapshot may be deleted.
func GiveUpOutdated(job string) Hint {
	return Hint{
		Loss:    "this lets job " + job + " expire, which waits for a rebuilt program with that state",
		Purpose: "if you no longer need it",
		Command: weirOn("cancel", job),
	}
}
