package statecheck

import (
	"slices"

	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// AdviseReload says how to start from m with a new load of these sources and Picks. If the start with
// that reload would be refused, the hint has no command, and says why. m is nil for any snapshot of the
// program, and plan is nil if the program is not known.
func AdviseReload(m *metapb.CheckpointMetadata, plan *metapb.Plan, uids []string) advice.Hint {
	if plan == nil {
		return advice.AddReload(uids...)
	}
	uids = job.ReloadedWith(plan, uids...)
	if _, err := restore.ReloadFrom(m, plan, uids); err != nil {
		return advice.Remedy(advice.NoReload(err))
	}
	if _, wayOn := reloadObstacles(m, plan, uids); wayOn != "" {
		return advice.Remedy(wayOn)
	}
	return advice.AddReload(uids...)
}

// originsToReload returns the uids of the sources and Picks before an operator that a reload of uids leaves out.
func originsToReload(plan *metapb.Plan, operator int, uids []string) (missing []string) {
	for _, i := range job.Origins(plan, operator) {
		uid := plan.Operators[i].Uid
		if !slices.Contains(uids, uid) && !slices.Contains(uids, plan.Operators[job.SourceOf(plan, i)].Uid) {
			missing = append(missing, uid)
		}
	}
	return missing
}
