package statecheck

import (
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/job"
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
		return sentence(advice.NoReload(err))
	}
	return advice.AddReload(uids...)
}
