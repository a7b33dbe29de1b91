package lineage

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// TestMove moves a cluster in the middle of a blue/green upgrade, to folders beside, above and below
// the old one. Each move is applied twice, as after the loss of a leader.
func TestMove(t *testing.T) {
	const claim = metapb.RestoreMode_RESTORE_MODE_CLAIM
	for _, to := range []string{"/site/copy", "/site", "/site/store/drill", "s3://bucket/weir"} {
		old := &ha.JobState{
			Record: &metapb.JobRecord{
				JobId: "old", RestoreFrom: "/volume/sp", RestoreMode: claim, Plan: &metapb.Plan{Args: []string{"/site/store/in"}},
				Config: []*metapb.Setting{{Key: "dir", Value: "file:///link/checkpoints"}},
			},
			Pointers:   []*metapb.CheckpointPointer{{Path: "/site/store/checkpoints/old/chk-3"}},
			Operations: []*metapb.Operation{{State: metapb.Operation_STATE_IN_PROGRESS, Target: "/site/store/sp"}},
		}
		standby := &ha.JobState{Record: &metapb.JobRecord{JobId: "new", Standby: true, Follows: "old"}}
		l := &metapb.Lineage{Id: "old", JobId: "old", Jobs: []string{"old", "new"}, Upgrades: []*metapb.Upgrade{{Phase: metapb.Upgrade_PHASE_STANDBY}}}
		m := &ha.Metadata{Jobs: []*ha.JobState{old, standby}, Lineages: []*metapb.Lineage{l}, Retentions: []*metapb.Retention{
			{Claim: metapb.Retention_CLAIM_RELEASED, Snapshot: "/volume/sp"},
			{Claim: metapb.Retention_CLAIM_RELEASED, Snapshot: "/site/store/checkpoints/x/chk-1", Checkpoints: []string{"/link/y"}},
		}}
		for range 2 {
			Move{From: []string{"/site/store", "/link"}, To: to}.Apply(time.Unix(1, 0), m)
		}
		table := Table{l.Id: l}
		for what, holds := range map[string]bool{
			"paths are moved": old.Pointers[0].Path == to+"/checkpoints/old/chk-3" && old.Record.Config[0].Value == to+"/checkpoints" &&
				m.Retentions[1].Checkpoints[0] == to+"/y",
			"the plan is unchanged":    old.Record.Plan.Args[0] == "/site/store/in",
			"only the old job is held": table.Held(old) && !table.Held(standby) && standby.Following(),
			"no job is cleaned up":     old.Result.Cleaned && standby.Result.Cleaned,
			"nothing is in progress":   InProgress(l) == nil && old.Operations[0].State == metapb.Operation_STATE_FAILED,
			"only inside claims stay": old.Record.RestoreMode != claim && m.Retentions[0].Claim == metapb.Retention_CLAIM_DELETED &&
				m.Retentions[1].Claim == metapb.Retention_CLAIM_RELEASED,
		} {
			if !holds {
				t.Errorf("at %s, it is not true that %s:\n%v", to, what, prototext.Format(old.Record))
			}
		}
		if err := table.MayUpgrade(old, true); err == nil || !strings.Contains(err.Error(), "is held") {
			t.Errorf("an installation: %v", err)
		}
	}
}

// TestMoveDuringStop moves a job that a stop has finished, before the end of the stop is persisted.
func TestMoveDuringStop(t *testing.T) {
	s := &ha.JobState{
		Record: &metapb.JobRecord{JobId: "a"}, Result: &metapb.JobResult{State: api.StateFinished},
		Pointers: []*metapb.CheckpointPointer{{CheckpointId: 3, Path: "/site/a/chk-3", Pins: []string{"stop"}}},
		Operations: []*metapb.Operation{
			{TriggerId: "stop", Kind: metapb.Operation_KIND_STOP, State: metapb.Operation_STATE_IN_PROGRESS},
		},
	}
	Move{From: []string{"/site"}, To: "/copy"}.Apply(time.Unix(1, 0), &ha.Metadata{Jobs: []*ha.JobState{s}})
	if from, err := LastState(s); err != nil || from.Path != "/copy/a/chk-3" {
		t.Errorf("the job continues from %q: %v", from.Path, err)
	}
}

// TestReleaseWhileStandbyIsForgotten starts a job whose standby is no longer in the job history, and
// still in the lineage.
func TestReleaseWhileStandbyIsForgotten(t *testing.T) {
	table := Table{"old": {Id: "old", JobId: "old", Jobs: []string{"old", "standby"}, State: api.StateCanceled}}
	a, err := table.Assign(Request{Record: &metapb.JobRecord{JobId: "next"}, After: "old"}, nil)
	if err != nil || a.Lineage.GetJobId() != "next" {
		t.Errorf("%+v: %v", a, err)
	}
}

// TestSubmissionUnderHeldName submits a job under the install name of a held job that has no state.
func TestSubmissionUnderHeldName(t *testing.T) {
	table := Table{"a": {Id: "a", JobId: "a", Jobs: []string{"a"}, InstallName: "orders", State: api.StateCanceled}}
	held := &ha.JobState{Record: &metapb.JobRecord{JobId: "a"}, Result: &metapb.JobResult{State: api.StateCanceled, Held: true}}
	rec := &metapb.JobRecord{JobId: "b", Config: []*metapb.Setting{{Key: config.InstallName.Key, Value: "orders"}}}
	if _, err := table.Assign(Request{Record: rec}, map[job.ID]*ha.JobState{"a": held}); err == nil ||
		!strings.Contains(err.Error(), "is held") {
		t.Errorf("the submission: %v", err)
	}
}

// TestMoveAfterPromotion moves a blue/green upgrade whose standby has taken over, before the lineage has
// recorded that.
func TestMoveAfterPromotion(t *testing.T) {
	old := &ha.JobState{Record: &metapb.JobRecord{JobId: "old"}, Result: &metapb.JobResult{State: api.StateFinished}}
	next := &ha.JobState{Record: &metapb.JobRecord{JobId: "new", Standby: true, Follows: "old", RestoreFrom: "/site/old/chk-3"}}
	l := &metapb.Lineage{Id: "old", JobId: "old", Jobs: []string{"old", "new"}, Upgrades: []*metapb.Upgrade{
		{Phase: metapb.Upgrade_PHASE_STOP, OldJob: "old", NewJob: "new"},
	}}
	Move{From: []string{"/site"}, To: "/copy"}.Apply(time.Unix(1, 0),
		&ha.Metadata{Jobs: []*ha.JobState{old, next}, Lineages: []*metapb.Lineage{l}})
	if table := (Table{l.Id: l}); !table.Held(next) || table.Held(old) || InProgress(l) != nil {
		t.Errorf("the new job is not the one that is held:\n%v", prototext.Format(l))
	}
}

func TestHeldJobIsRetired(t *testing.T) {
	l := &metapb.Lineage{Id: "a", Published: []*metapb.Publication{{JobId: "a", Held: true}}}
	if retired, _ := (Table{}).Retire(l); retired == nil {
		t.Error("the cluster forgets a job that may publish at the earlier location")
	}
}
