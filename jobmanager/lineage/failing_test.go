package lineage

import (
	"testing"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
)

// TestFutileRollback checks after which failures the new program of an upgrade stays.
func TestFutileRollback(t *testing.T) {
	type failures = []*metapb.FailureRecord
	in := func(uid string, at int64) *metapb.FailureRecord {
		return &metapb.FailureRecord{TimeMs: at, Task: "chain[1]", Uid: &uid, Cause: "any wording"}
	}
	exit := func(tm string) *metapb.FailureRecord {
		return &metapb.FailureRecord{TimeMs: 20, Task: "all subtasks on " + tm, Cause: `operator "a" is only in the text`}
	}
	fatal := in("a", 20)
	fatal.Fatal = true
	cancelled := &metapb.Upgrade{Cancel: true}
	for name, tc := range map[string]struct {
		u            *metapb.Upgrade
		old          failures
		new          *metapb.FailureRecord
		named, stays bool
	}{
		"alike":                 {cancelled, failures{in("a", 20)}, in("a", 40), false, true},
		"exits":                 {cancelled, failures{exit("tm1"), exit("tm2")}, exit("tm3"), false, true},
		"FAILED":                {&metapb.Upgrade{OldEnded: true}, failures{fatal}, in("a", 40), false, true},
		"names another record":  {cancelled, failures{in("a", 20), in("a", 30)}, in("b", 40), true, true},
		"elsewhere":             {cancelled, failures{in("a", 20), in("a", 30)}, in("b", 40), false, false},
		"a killed worker":       {cancelled, failures{exit("tm1")}, exit("tm1"), false, false},
		"before the checkpoint": {cancelled, failures{in("a", 5), in("b", 30)}, in("a", 40), true, false},
		"stopped":               {&metapb.Upgrade{}, failures{in("a", 20), in("a", 30)}, in("a", 40), false, false},
		"stateless": {
			&metapb.Upgrade{Cancel: true, WithoutState: true}, failures{in("a", 20), in("a", 30)}, in("a", 40), false, false,
		},
	} {
		jobs := Jobs{
			Old: &ha.JobState{Failures: tc.old, Pointers: []*metapb.CheckpointPointer{{CompletedAtMs: 10}}},
			New: &ha.JobState{Record: &metapb.JobRecord{}, Failures: failures{tc.new}},
		}
		if tc.named {
			jobs.New.Diagnosis = &metapb.Diagnosis{Named: &metapb.Poison{}}
		}
		want := metapb.Upgrade_PHASE_ROLLBACK
		if tc.u.Phase = metapb.Upgrade_PHASE_START; tc.stays {
			want = metapb.Upgrade_PHASE_COMPLETED
		}
		if got := new(Upgrader).Step(time.UnixMilli(50), tc.u, jobs, Result{}).Upgrade.GetPhase(); got != want {
			t.Errorf("%s: phase %v, want %v", name, got, want)
		}
	}
}
