package statecheck

import (
	"fmt"
	"slices"

	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/proto/metapb"
)

// checkTables refuses the operators that would never get the rows which their source has read before the
// snapshot: a new operator that keeps a table, and a Pick that has changed its table. A join would not
// match those rows, and WithOldRows would drop their deletes.
func (r *Report) checkTables(m *metapb.CheckpointMetadata, plan *metapb.Plan, stored map[string]*metapb.OperatorSnapshot, reload string) {
	causes := map[string]string{} // by the uid of an operator that a reload would mend
	needed := job.ReloadedSources(reload)
	for at, op := range plan.Operators {
		if was := stored[op.Uid].GetPickedTable(); was != "" && op.PickedTable != "" && was != op.PickedTable {
			causes[op.Uid] = fmt.Sprintf("it picks table %s, and its consumers have the rows of table %s", op.PickedTable, was)
			needed = append(needed, op.Uid)
		}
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
			cause := fmt.Sprintf("it is new, and would lack the rows that source %q has read before the snapshot", source)
			if origin.PickedTable == "" {
				r.refuse(op.Uid, cause+"; read the table with a source that has a new uid")
				continue
			}
			causes[op.Uid] = cause
			needed = append(needed, origin.Uid)
		}
	}
	if len(causes) == 0 {
		return
	}
	remedy := adviseReload(m, plan, needed)
	for uid, cause := range causes {
		r.refuse(uid, cause+"; "+remedy)
	}
}

// adviseReload says how to start from m with a new load of these sources and Picks.
func adviseReload(m *metapb.CheckpointMetadata, plan *metapb.Plan, uids []string) string {
	uids = job.ReloadedWith(plan, uids...)
	if _, err := restore.ReloadFrom(m, plan, uids); err != nil {
		return advice.NoReload(err)
	}
	return advice.AddReload(uids...).String()
}
