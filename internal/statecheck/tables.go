package statecheck

import (
	"fmt"
	"slices"

	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/proto/metapb"
)

// checkTables refuses a new operator that keeps a table whose source continues from the snapshot. It would
// never get the rows that the source has read before: a join would not match them, and WithOldRows would drop their deletes.
func (r *Report) checkTables(m *metapb.CheckpointMetadata, plan *metapb.Plan, stored map[string]*metapb.OperatorSnapshot, reload string) {
	for at, op := range plan.Operators {
		if !op.KeepsTable || stored[op.Uid] != nil {
			continue
		}
		for _, i := range job.Origins(plan, at) {
			origin := plan.Operators[i]
			source := plan.Operators[job.SourceOf(plan, i)].Uid
			loaded := slices.Concat(restore.TablesToLoad(m, plan, source, reload))
			if stored[source] == nil || slices.Contains(loaded, origin.PickedTable) {
				continue
			}
			remedy := "read the table with a source that has a new uid"
			if origin.PickedTable != "" {
				remedy = advice.AddReload(append(job.ReloadedSources(reload), origin.Uid)...).String()
			}
			r.refuse(op.Uid, fmt.Sprintf("it is new, and would lack the rows that source %q has read before the snapshot; %s", source, remedy))
		}
	}
}
