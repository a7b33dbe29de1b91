package advice

import (
	"fmt"

	"github.com/weirstream/weir/internal/base/exit"
)

// GoBack starts a job that has failed from an older checkpoint, because its newest is damaged.
func GoBack(job, checkpoint string) Hint {
	return Hint{
		Loss: "this publishes those results again", Purpose: "to go back",
		Command: weirOn("start", job, "-s", checkpoint, "-d"),
	}
}

// ReturnToWhole replaces a running job that can't repair its newest checkpoint with one that starts
// from the older checkpoint with this id and path.
func ReturnToWhole(job string, id uint64, checkpoint string) Hint {
	return Hint{
		Loss:    fmt.Sprintf("this gives up the running state, and publishes the results since checkpoint %d again", id),
		Purpose: "to return to it",
		Command: ByCancel.thenStart(job, "-s", checkpoint),
	}
}

// FullCheckpoint has a program that can't repair single files write all of its state again.
func FullCheckpoint(job string) Hint {
	return Hint{
		Loss:    "this fails the job if its state is on disk and damaged there too",
		Purpose: "to write all state again", Command: weirOn("checkpoint", job, "--full"),
	}
}

// CreateCheckpointFolder creates the deleted checkpoint folder of a running job.
func CreateCheckpointFolder(folder string) Hint {
	return Hint{Purpose: "if it was deleted, as the user that runs Weir", Command: exit.Quote("mkdir", "-p", pathOperand(folder))}
}

// NameSavepointFolder repeats a command that writes a savepoint, with a folder for it. args are the
// arguments that precede the folder.
func NameSavepointFolder(args ...string) Hint {
	return Hint{Purpose: "name a folder that the cluster can write to", Command: weir(append(args, "DIR")...)}
}

// SetSavepointFolder gives the scheduled savepoints of a job that is being submitted a folder.
func SetSavepointFolder() Hint {
	return Hint{Purpose: "set it for the job", Command: "-D execution.checkpointing.savepoint-dir=DIR"}
}

// RescaleAsAdvised applies the advice of the autoscaler. Each change has the form uid=N.
func RescaleAsAdvised(job string, changes ...string) Hint {
	return Hint{Command: weirOnAll("rescale", append([]string{job}, changes...))}
}
