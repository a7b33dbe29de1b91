package diagnosis

import (
	"testing"

	"github.com/weirstream/weir/proto/metapb"
)

func TestSkipWarningInFlight(t *testing.T) {
	plan := &metapb.Plan{Operators: []*metapb.Operator{
		{Uid: "shop", ReplicationSlot: "shop"},
		{Uid: "orders"},
		{Uid: "rows", KeepsTable: true, Inputs: []*metapb.Input{{From: 0}}},
		{Uid: "joined orders", KeepsTable: true, Inputs: []*metapb.Input{{From: 1, Held: true}, {From: 2}}},
		{Uid: "joined changes", KeepsTable: true, Inputs: []*metapb.Input{{From: 2, Held: true}, {From: 1}}},
	}}
	for uid, want := range map[string]bool{"shop": true, "orders": false, "rows": true, "joined orders": false, "joined changes": true} {
		if got := SkipWarning(plan, &metapb.SourceRecord{Source: uid, InFlightTo: "next"}); (got != "") != want {
			t.Errorf("a record of %s has the warning %q", uid, got)
		}
	}
}
