package harness

import (
	"slices"

	"github.com/weirstream/weir/client/api"
)

// HasCopies returns a condition for AwaitJob. It holds when the job is running, and each of its standby
// copies has had all files of the checkpoint with id n, or of a later one.
func HasCopies(n uint64) func(*api.Job) bool {
	lacks := func(c api.Copy) bool { return c.WorkerPID == 0 || c.Checkpoint < max(n, 1) }
	return func(j *api.Job) bool {
		return IsRunning(j) && j.Copies != nil && len(j.Copies.Slots) > 0 && !slices.ContainsFunc(j.Copies.Slots, lacks)
	}
}

// IsCovered is like HasCopies, but also requires that no loss of a host would need a download.
func IsCovered(n uint64) func(*api.Job) bool {
	return func(j *api.Job) bool { return HasCopies(n)(j) && len(j.Copies.Uncovered) == 0 }
}
