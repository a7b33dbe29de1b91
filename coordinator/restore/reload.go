package restore

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// Reloaded returns what is restored of m if the tables of some sources are loaded again; see job.Reload.
// sources has their uids, separated by commas. tables has the uids of job.Reload.Tables. m is not changed.
func Reloaded(m *metapb.CheckpointMetadata, plan *metapb.Plan, sources string) (_ *metapb.CheckpointMetadata, tables []string, err error) {
	if sources == "" {
		return m, nil, nil
	}
	r, err := ReloadFrom(m, plan, job.ReloadedSources(sources))
	if err != nil {
		return nil, nil, fmt.Errorf("%w: the table can't be loaded again: %w", ErrIncompatible, err)
	}
	var reset, dependents []string
	for _, i := range r.Reset {
		reset = append(reset, plan.Operators[i].Uid)
	}
	for _, i := range r.Tables {
		tables = append(tables, plan.Operators[i].Uid)
	}
	for _, h := range job.SourceDependencies(plan) {
		if slices.ContainsFunc(job.Origins(plan, h.Operator), func(s int) bool { return slices.Contains(r.Reset, s) }) {
			dependents = append(dependents, plan.Operators[h.Operator].Uid)
		}
	}
	m = proto.CloneOf(m)
	m.Operators = slices.DeleteFunc(m.Operators, func(op *metapb.OperatorSnapshot) bool { return slices.Contains(reset, op.Uid) })
	for _, i := range r.Tables {
		discardUnreadableRows(m, plan, plan.Operators[i])
	}
	for _, op := range m.Operators {
		for _, s := range op.Subtasks {
			// Changes from before the load would count as rows of the load.
			s.ChannelStates = slices.DeleteFunc(s.ChannelStates, func(c *metapb.ChannelState) bool { return slices.Contains(reset, c.FromUid) })
			s.ReleasedBy = slices.DeleteFunc(s.ReleasedBy, func(uid string) bool { return slices.Contains(dependents, uid) })
		}
	}
	return m, tables, nil
}

// ReloadFrom is job.ReloadOf for a start from the snapshot m.
func ReloadFrom(m *metapb.CheckpointMetadata, plan *metapb.Plan, uids []string) (job.Reload, error) {
	r, err := job.ReloadOf(plan, uids)
	if err != nil {
		return r, err
	}
	return r, checkTablesKnown(m, plan, r)
}

// TablesToLoad returns the tables that the source with this uid loads although it is restored from m;
// see operator.Runtime. reload is Options.Reload.
func TablesToLoad(m *metapb.CheckpointMetadata, plan *metapb.Plan, source, reload string) (added, reloaded []string) {
	picks := job.Picks(plan, source)
	stored := func(op *metapb.Operator) bool { return snapshotOf(m, op.Uid) != nil }
	listsPicks := slices.ContainsFunc(picks, stored) // an imported snapshot has only operators with state
	for _, op := range picks {
		switch {
		case slices.Contains(job.ReloadedSources(reload), op.Uid):
			reloaded = append(reloaded, op.PickedTable)
		case listsPicks && !stored(op):
			added = append(added, op.PickedTable)
		}
	}
	return added, reloaded
}

// markLoads tells the restored operators which tables are loaded. m is the snapshot before Reloaded,
// and tables is the result of that function.
func markLoads(all []Subtask, m *metapb.CheckpointMetadata, plan *metapb.Plan, reload string, tables []string) {
	added, reloaded := map[string][]string{}, map[string][]string{}
	for _, op := range plan.Operators {
		if op.Reloads {
			added[op.Uid], reloaded[op.Uid] = TablesToLoad(m, plan, op.Uid, reload)
		}
	}
	for _, s := range all {
		for i := range s.Operators {
			op := &s.Operators[i]
			source := job.OwnerOf(op.UID)
			op.Reloads = slices.Contains(tables, op.UID)
			op.AddedTables = added[source]
			op.ReloadedTables = reloaded[source]
		}
	}
}

// checkTablesKnown refuses a table that is new in the program, if its consumer has got rows before.
func checkTablesKnown(m *metapb.CheckpointMetadata, plan *metapb.Plan, r job.Reload) error {
	unknown := make([]string, len(plan.Operators)) // the uid of a new table before the operator
	for i, op := range plan.Operators {
		for _, in := range op.Inputs {
			unknown[i] = max(unknown[i], unknown[in.From])
		}
		switch old := snapshotOf(m, op.Uid); {
		case len(old.GetViewInputs()) > 0: // statecheck compares those
			unknown[i] = ""
		case old != nil && unknown[i] != "" && job.KeepsRecords(op):
			return fmt.Errorf("%q is new, so it does not know which rows %q has got before the snapshot", unknown[i], op.Uid)
		case old == nil && slices.Contains(r.Tables, i) && !slices.ContainsFunc(op.Inputs, (*metapb.Input).GetHeld):
			unknown[i] = op.Uid
		}
	}
	return nil
}
