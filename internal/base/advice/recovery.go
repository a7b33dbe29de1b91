package advice

import (
	"slices"

	"github.com/weirstream/weir/internal/base/exit"
)

// These hints continue jobs from a replica, and on a copy of a cluster's storage folder.

const (
	repeatsOriginal  = "this publishes again what another cluster has published since the checkpoint"
	repeatsFirstSite = "this publishes again whatever the other site has published since the snapshot"
)

// ReleaseHeld starts a job that a cluster on a copied storage folder holds.
func ReleaseHeld(job string) Hint {
	return Hint{Loss: repeatsOriginal, Purpose: "if no other cluster runs the job or has continued it, release it", Command: weirOn("start", job, "-d")}
}

// ReleaseAllHeld starts all jobs that a cluster on a copied storage folder holds.
func ReleaseAllHeld() Hint {
	return Hint{Loss: repeatsOriginal, Purpose: "if no other cluster runs the jobs or has continued them, release them", Command: weir("start", "--held")}
}

// ListReplica shows the lineages in a replica. args are those of weir recover.
func ListReplica(args ...string) Hint {
	return Hint{Command: weir(append([]string{"recover"}, args...)...)}
}

// RecoverLineage starts one lineage from a replica. flags include --start or --drill.
func RecoverLineage(purpose, replica, lineage string, flags ...string) Hint {
	return Hint{
		Loss: repeatsFirstSite, Purpose: purpose,
		Command: weir(slices.Concat([]string{"recover"}, flags, []string{pathOperand(replica), lineage})...),
	}
}

// RecoverWithPasswords starts a lineage whose arguments are stored with *** in place of passwords.
func RecoverWithPasswords(replica, lineage string, args []string, flags ...string) Hint {
	return Hint{
		Loss: repeatsFirstSite, Purpose: "give the passwords " + inPlaceOfMask,
		Command: weir(slices.Concat([]string{"recover"}, flags, []string{pathOperand(replica), lineage, "--"}, args)...),
	}
}

// RecoverAfterDrill starts a lineage from a replica although the job has continued it on this cluster.
func RecoverAfterDrill(job string, e Ending, replica, lineage string) Hint {
	return Hint{
		Loss:    "this gives up the state of job " + job + ", and publishes again the results since the replica's snapshot",
		Purpose: "if that was a drill",
		Command: recoverInPlace(job, e, replica, lineage),
	}
}

// RecoverFrom starts a lineage from a replica. words are further flags and arguments of weir recover.
func RecoverFrom(purpose, replica, lineage string, words ...string) Hint {
	return Hint{
		Loss: "this command repeats the results since its snapshot", Purpose: purpose,
		Command: weir(append([]string{"recover", "--start", "--again", pathOperand(replica), lineage}, words...)...),
	}
}

// RecoverAgain starts a lineage from a replica in place of its job on this cluster. words are further
// flags and arguments of weir recover.
func RecoverAgain(purpose, job string, e Ending, replica, lineage string, words ...string) Hint {
	return Hint{
		Loss:    "this command gives up the state of job " + job + ", and repeats the results since its snapshot",
		Purpose: purpose,
		Command: recoverInPlace(job, e, replica, lineage, words...),
	}
}

// recoverInPlace returns the commands that replace a job with a recovery. A job that runs is ended only
// after a dry run has succeeded. The start does not depend on the cancel, which is refused if the job has
// failed in the meantime.
func recoverInPlace(job string, e Ending, replica, lineage string, words ...string) string {
	words = append([]string{pathOperand(replica), lineage}, words...)
	start := weir(append([]string{"recover", "--start", "--again"}, words...)...)
	if e == HasEnded {
		return start
	}
	check := weir(append([]string{"recover", "--dry-run", "--again"}, words...)...)
	return check + " && { " + weirOn("cancel", job) + "; " + start + "; }"
}

// RecoverInsteadOfInstalled replaces a job that was installed under name without the state that a
// lineage of that name has left in the checkpoint folder.
func RecoverInsteadOfInstalled(name, job, folder, lineage string) Hint {
	return Hint{
		Loss:    "this gives up the state of job " + job + ", and publishes again the results since that snapshot",
		Purpose: "to continue from it",
		Command: Uninstall(name, job, ByCancel).Command + " && " + weir("recover", "--start", pathOperand(folder), lineage),
	}
}

// RunFromReplica starts a lineage whose manifest or program is not in the replica. args are the
// program's arguments, or nil if they are not known.
func RunFromReplica(snapshot string, args []string) Hint {
	if len(args) == 0 {
		args = []string{"ARGS"}
	}
	return Hint{
		Loss: repeatsFirstSite, Purpose: "unless another job continues it, start it with its program and settings",
		Command: weir(append([]string{"run", "-d", "-s", snapshot, "-D", "execution.state-recovery.on-copy=true", "PROGRAM", "--"}, args...)...),
	}
}

// ChooseRecoveryFolder gives a recovered job a folder in place of the first site's, or confirms that one.
func ChooseRecoveryFolder(purpose, key, folder string) Hint {
	return Hint{Purpose: purpose, Command: "-D " + exit.Quote(key+"="+folder)}
}

// AwaitRecovered waits until a recovered job no longer needs the replica.
func AwaitRecovered(job string) Hint {
	return Hint{Purpose: "follow it", Command: weirOn("wait", job, "--for=checkpoint")}
}
