package advice

import "github.com/weirstream/weir/internal/base/exit"

// YARNStatus shows the application and the containers of a cluster on YARN.
func YARNStatus(cluster string) Hint { return Hint{Command: weir("yarn", "status", cluster)} }

// YARNList shows the jobs of the cluster that runs as a YARN application.
func YARNList(application string) Hint {
	return Hint{Purpose: "use it", Command: weir("list", "-yid", application)}
}

// YARNStart starts a cluster on YARN, which continues the jobs that it had. No flag of an earlier
// start is remembered.
func YARNStart(cluster string) Hint {
	return Hint{Purpose: "start it, with the flags that it needs", Command: weir("yarn", "start", cluster)}
}

// YARNStop ends the application of a cluster, and keeps its jobs.
func YARNStop(cluster string) Hint {
	return Hint{Purpose: "to start it with other flags, stop it first", Command: weir("yarn", "stop", cluster)}
}

// YARNCertificates creates the certificates that a cluster on YARN needs.
func YARNCertificates(dir string) Hint {
	return Hint{Purpose: "name their folder with --tls, or make them", Command: weir("cert", pathOperand(dir))}
}

// YARNToken creates a token for the certificates of a JobManager.
func YARNToken(dir string) Hint {
	return Hint{Purpose: "make one", Command: "export WEIR_TOKEN=$(" + weir("token", "submit", "NAME", "--tls", dir) + ")"}
}

func kubectl(namespace string, args ...string) string {
	return "kubectl " + exit.Quote(append(args, "-n", namespace)...)
}

// RetryWeirJob makes the Kubernetes operator run the upgrade of a WeirJob again.
func RetryWeirJob(namespace, upgrade string) Hint {
	return Hint{Purpose: "change the WeirJob, or try again", Command: kubectl(namespace, "delete", "job", upgrade)}
}

// ForgetWeirJob removes the annotation that names the job of a WeirJob that was restored from a
// backup.
func ForgetWeirJob(namespace, name, annotation string) Hint {
	return Hint{
		"this repeats the results since the snapshot in restoreFrom, and without one it drops the state",
		"set restoreFrom, and then", kubectl(namespace, "annotate", "weirjob", name, annotation+"-"),
	}
}

// CancelWeirJob ends the job of a WeirJob that can't be stopped.
func CancelWeirJob(job string) Hint {
	return Hint{
		"this leaves only the last checkpoint, and no state if checkpoints are not retained",
		"to end it without a savepoint", weirOn("cancel", job),
	}
}
