package statecheck

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// ReadsSlot reports whether op is a source that advances a replication slot of PostgreSQL. Snapshots,
// and the plans of release 0.3, have only the name of the connector.
func ReadsSlot(op *metapb.Operator) bool {
	return op.ReplicationSlot != "" || op.Connector == "postgres-changes" || op.Connector == "postgres-tables"
}

// SlotSources returns the uids of the sources that continue on their replication slots from the
// snapshot m. reload is as in Options. If m is nil, it stands for any snapshot of the program, and if
// plan is nil, for the program that has taken m.
func SlotSources(m *metapb.CheckpointMetadata, plan *metapb.Plan, reload string) (uids []string) {
	operators := plan.GetOperators()
	stored := map[string]bool{}
	for _, op := range m.GetOperators() {
		stored[op.Uid] = true
		if plan == nil {
			operators = append(operators, &metapb.Operator{Uid: op.Uid, Connector: op.Connector})
		}
	}
	for _, op := range operators {
		if ReadsSlot(op) && (m == nil || stored[op.Uid]) && !slices.Contains(job.ReloadedSources(reload), op.Uid) {
			uids = append(uids, op.Uid)
		}
	}
	return uids
}

// SlotNotice says that a snapshot needs a reload if it is behind the slots of the SlotSources. The
// finding has no text if there are none.
func SlotNotice(m *metapb.CheckpointMetadata, plan *metapb.Plan, reload string) Finding {
	sources := SlotSources(m, plan, reload)
	if len(sources) == 0 {
		return Finding{}
	}
	return BehindSlot(m, plan, reload, sources).After("snapshots retain no log of PostgreSQL: once a job has continued past a snapshot, ")
}

// BehindSlot says that the snapshot m is behind the slots of some sources, and how to start from it. m
// and plan are as for AdviseReload. The advised setting includes the value reload, which it replaces.
func BehindSlot(m *metapb.CheckpointMetadata, plan *metapb.Plan, reload string, sources []string) Finding {
	h := AdviseReload(m, plan, append(job.ReloadedSources(reload), sources...))
	text := `the snapshot is behind the replication slot of source "` + strings.Join(sources, `" and of "`) + `", and needs a reload`
	if h.Command == "" {
		text += " on a new slot"
	} else {
		h = h.For("for that, give the source a new slot name, or drop the slot if no job needs it, and start with")
	}
	return Finding{Text: text, Hints: []advice.Hint{h}}
}

// SlotTaken says what a job of another lineage does if its source continues on the slot of the
// snapshot's job. Its text ends a sentence that names that job.
func SlotTaken(source *metapb.Operator) Finding {
	return Finding{
		Text: fmt.Sprintf("source %q advances the slot with the new job's first checkpoints, "+
			"after which the other job can only continue with a reload", source.Uid),
		Hints: []advice.Hint{advice.CopySlot(source.ReplicationSlot)},
	}
}
