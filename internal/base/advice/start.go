package advice

import "strconv"

// StartAgain continues an ended job from its newest state.
func StartAgain(job string) Hint {
	return Hint{Purpose: "start it again", Command: weirOn("start", job)}
}

// RunFrom starts a program from a snapshot.
func RunFrom(snapshot string) Hint {
	return Hint{Purpose: "start from it", Command: weir("run", "-s", snapshot, "PROGRAM")}
}

// StartTaskManager adds slots to the cluster.
func StartTaskManager() Hint {
	return Hint{Purpose: "start a TaskManager", Command: weir("taskmanager", "--slots", "N")}
}

// MoreSubtasks raises the parallelism of the operator that limits a job.
func MoreSubtasks(job, uid string, parallelism int) Hint {
	return Hint{Command: weirOnAll("rescale", []string{job, uid + "=" + strconv.Itoa(parallelism)})}
}
