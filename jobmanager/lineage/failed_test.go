package lineage

import (
	"testing"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

func TestFailed(t *testing.T) {
	other := func(name string, at int64) *metapb.JobRecord {
		return &metapb.JobRecord{JobId: "b", Name: name, SubmittedAtMs: at}
	}
	for name, x := range map[string]struct {
		state                  string
		installed, uninstalled bool
		newest                 string
		other                  *metapb.JobRecord
		want                   bool
	}{
		"failed":                        {"FAILED", false, false, "a", other("refunds", 9), true},
		"cancelled":                     {"CANCELED", false, false, "a", other("refunds", 9), false},
		"started again, or rolled back": {"FAILED", false, false, "b", other("refunds", 9), false},
		"submitted again":               {"FAILED", false, false, "a", other("orders", 9), false},
		"beside an earlier namesake":    {"FAILED", false, false, "a", other("orders", 3), true},
		"installed, a later namesake":   {"FAILED", true, false, "a", other("orders", 9), true},
		"installed again":               {"FAILED", true, false, "b", other("orders", 9), false},
		"uninstalled":                   {"FAILED", true, true, "a", other("refunds", 9), false},
	} {
		rec, l := &metapb.JobRecord{JobId: "a", Name: "orders"}, &metapb.Lineage{Jobs: []string{"a"}, JobId: x.newest}
		if x.installed {
			rec.Config = []*metapb.Setting{{Key: "job.install.name", Value: "cards"}}
		}
		if x.installed && !x.uninstalled {
			l.InstallName = "cards"
		}
		ended := map[job.ID]*ha.JobState{"a": {Record: rec, Result: &metapb.JobResult{State: x.state, EndedAtMs: 5}}}
		whileRunning := Table{"a": l}.Failed(ended, []*metapb.JobRecord{x.other})
		ended["b"] = &ha.JobState{Record: x.other, Result: &metapb.JobResult{State: "FINISHED"}}
		if later := (Table{"a": l}).Failed(ended, nil); (len(whileRunning) == 1) != x.want || len(later) != len(whileRunning) {
			t.Errorf("%s: %v, and after the other job has ended %v", name, whileRunning, later)
		}
	}
}
