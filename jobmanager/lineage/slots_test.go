package lineage

import (
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

func TestAnnounceSlots(t *testing.T) {
	planOn := func(slot string) *metapb.Plan {
		const source = metapb.OperatorKind_OPERATOR_KIND_SOURCE
		return &metapb.Plan{Operators: []*metapb.Operator{
			{Uid: "shop", Kind: source, Connector: "postgres-changes", ReplicationSlot: slot, Reloads: true},
			{Uid: "customers", Kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, PickedTable: "customers", Inputs: []*metapb.Input{{}}},
			{Uid: "topic", Kind: source, Reloads: true},
		}}
	}
	for name, tc := range map[string]struct {
		old, slot, job, after, reload string
		later                         uint64 // from the snapshot to the old job's oldest checkpoint
		upgrade                       bool
		want                          string
	}{
		"same slot":           {old: "a", slot: "a", want: "pg_copy_logical_replication_slot('a', 'a_copy');"},
		"unknown slot":        {slot: "a", want: "if the new job has the replication slot of job old"},
		"copy":                {old: "a", slot: "a_copy", later: 1},
		"drill":               {old: "a", slot: "a", job: job.DrillPrefix + "x"},
		"same lineage":        {old: "a", slot: "a", after: "old"},
		"behind":              {old: "a", slot: "a", after: "old", later: 1, reload: "topic", want: "reload=shop,topic"},
		"behind, reloaded":    {old: "a", slot: "a", after: "old", later: 1, reload: "shop"},
		"upgrade":             {old: "a", slot: "a", after: "old", upgrade: true},
		"upgrade, new slot":   {old: "a", slot: "b", after: "old", upgrade: true, reload: "shop"},
		"upgrade, one table":  {old: "a", slot: "a", after: "old", upgrade: true, reload: "customers"},
		"upgrade, other load": {old: "a", slot: "a", after: "old", upgrade: true, reload: "topic", want: "if you go back"},
	} {
		old := &ha.JobState{
			Record: &metapb.JobRecord{JobId: "old", Plan: planOn(tc.old)}, Result: &metapb.JobResult{State: api.StateCanceled},
			Pointers: []*metapb.CheckpointPointer{{CheckpointId: 5 + tc.later}},
		}
		l := &metapb.Lineage{Id: "old", JobId: "old", Jobs: []string{"old"}, State: api.StateCanceled}
		facts := Facts{Plan: planOn(tc.slot), After: tc.after, Request: &Request{After: tc.after, Chosen: tc.after != ""}}
		facts.Record = &metapb.JobRecord{
			JobId: "new", Name: tc.job, RestoreFrom: "/snapshot", RestorePoint: &metapb.SnapshotPoint{JobId: "old", CheckpointId: 5},
			Config: []*metapb.Setting{{Key: config.Reload.Key, Value: tc.reload}},
		}
		if tc.upgrade {
			facts.Request = nil
			l.Upgrades = []*metapb.Upgrade{{Phase: metapb.Upgrade_PHASE_STOP, OldJob: "old", NewJob: "new"}}
		}
		c := Cluster{Lineages: Table{"old": l}, State: func(string) *ha.JobState { return old }, Plan: (*metapb.JobRecord).GetPlan}
		v, err := c.Decide(facts)
		if got := strings.Join(v.Warnings(), "\n"); err != nil || (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%s: warnings %q and error %v, want %q", name, got, err, tc.want)
		}
	}
}
