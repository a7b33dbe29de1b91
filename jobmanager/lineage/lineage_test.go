package lineage

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/proto/metapb"
)

func code(err error) string {
	e := new(api.Error)
	errors.As(err, &e)
	return e.Code
}

// TestLastState checks which snapshot the successor of an ended job starts from.
func TestLastState(t *testing.T) {
	savepoint := &metapb.Operation{
		Kind: metapb.Operation_KIND_SAVEPOINT, State: metapb.Operation_STATE_COMPLETED, CheckpointId: 5,
		Location: "/sp",
	}
	chk := func(id uint64) *metapb.CheckpointPointer {
		return &metapb.CheckpointPointer{CheckpointId: id, Path: fmt.Sprintf("/chk-%d", id)}
	}
	for name, c := range map[string]struct {
		state *ha.JobState
		want  string
	}{
		"a savepoint that is newer": {
			&ha.JobState{Pointers: []*metapb.CheckpointPointer{chk(4)}, Operations: []*metapb.Operation{savepoint}},
			"/sp",
		},
		"a checkpoint that is newer": {
			&ha.JobState{
				Pointers: []*metapb.CheckpointPointer{chk(5), chk(6)}, Operations: []*metapb.Operation{savepoint},
			}, "/chk-6",
		},
		"its source": {
			&ha.JobState{Record: &metapb.JobRecord{
				RestoreFrom: "/old", UidMap: []*metapb.UIDMapping{{From: "a", To: "b"}},
			}}, "/old",
		},
		"checkpoints that were deleted": {
			&ha.JobState{Statistics: &metapb.CheckpointStatistics{Completed: 3}}, "NO_STATE_LEFT",
		},
		"a stop whose copy has failed": {
			&ha.JobState{
				Result: &metapb.JobResult{State: "FINISHED"}, Pointers: []*metapb.CheckpointPointer{chk(7)},
				Operations: []*metapb.Operation{{
					Kind: metapb.Operation_KIND_STOP, State: metapb.Operation_STATE_FAILED, CheckpointId: 7,
				}},
			}, "/chk-7",
		},
		"a savepoint before its input ended": {
			&ha.JobState{Result: &metapb.JobResult{State: "FINISHED"}, Operations: []*metapb.Operation{savepoint}}, "",
		},
		"a savepoint before deleted checkpoints": {
			&ha.JobState{Operations: []*metapb.Operation{savepoint},
				Statistics: &metapb.CheckpointStatistics{Completed: 6,
					History: []*metapb.CheckpointRecord{{CheckpointId: 6}}}}, "NO_STATE_LEFT",
		},
		"a savepoint before a failed checkpoint": {
			&ha.JobState{
				Operations: []*metapb.Operation{savepoint},
				Statistics: &metapb.CheckpointStatistics{
					Completed: 5, History: []*metapb.CheckpointRecord{{CheckpointId: 6, Failure: "expired"}},
				},
			}, "/sp",
		},
		"nothing": {&ha.JobState{}, ""},
	} {
		if c.state.Record == nil {
			c.state.Record = &metapb.JobRecord{}
		}
		if c.state.Result == nil {
			c.state.Result = &metapb.JobResult{State: "FAILED"}
		}
		from, err := LastState(c.state)
		if got := from.Path + code(err); got != c.want ||
			slices.Contains([]string{"its source"}, name) && from.MapUIDs["a"] != "b" {
			t.Errorf("%s: %+v, %v; want %q", name, from, err, c.want)
		}
	}
}

// TestInherit checks that a rescale survives an upgrade unless the new program or the -p flag
// overrides it, and that the user gets a message about each rescale.
func TestInherit(t *testing.T) {
	// The operators "count" and "out" are chained if they have the same parallelism.
	plan := func(count, out uint32, own string) *metapb.Plan {
		p := &metapb.Plan{Operators: []*metapb.Operator{
			{Uid: "in", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
			{
				Uid: "count", Kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, Parallelism: count,
				Inputs: []*metapb.Input{{Distribution: metapb.Distribution_DISTRIBUTION_HASH}},
			},
			{
				Uid: "out", Kind: metapb.OperatorKind_OPERATOR_KIND_SINK, Parallelism: out,
				Inputs: []*metapb.Input{{From: 1, Distribution: metapb.Distribution_DISTRIBUTION_FORWARD}},
			},
		}}
		if own != "" {
			p.Defaults = []*metapb.Setting{{Key: "parallelism.default", Value: own}}
		}
		return p
	}
	renamed := plan(0, 0, "")
	renamed.Operators[1].Uid = "sum"
	for name, c := range map[string]struct {
		before, next *metapb.Plan
		typed        string
		job, count   bool // whether the rescale of the job, and that of "count", is kept
	}{
		"the same program":             {plan(0, 0, "2"), plan(0, 0, "2"), "", true, true},
		"the same fixed parallelism":   {plan(2, 2, ""), plan(2, 2, ""), "", true, true},
		"a new fixed parallelism":      {plan(0, 0, ""), plan(1, 0, ""), "", true, false},
		"another fixed parallelism":    {plan(2, 2, ""), plan(1, 1, ""), "", true, false},
		"a new one in the same chain":  {plan(1, 0, ""), plan(1, 1, ""), "", true, false},
		"another parallelism of a job": {plan(0, 0, "2"), plan(0, 0, "1"), "", false, true},
		"-p":                           {plan(0, 0, ""), plan(0, 0, ""), "2", false, true},
		"no such operator":             {plan(0, 0, ""), renamed, "", true, false},
	} {
		old := &metapb.JobRecord{
			JobParallelism: 4, Parallelism: []*metapb.OperatorParallelism{{Uid: "count", Parallelism: 3}},
		}
		rec, notes := Inherit(old, c.before, c.next, c.typed)
		if len(notes) != 2 || (rec.JobParallelism == 4) != c.job || (len(rec.Parallelism) == 1) != c.count ||
			strings.Contains(notes[0], "kept") != c.job || strings.Contains(notes[1], "kept") != c.count {
			t.Errorf("%s: %v, %q", name, rec, notes)
		}
	}
}

// TestAdopt checks that jobs from release 0.1 get the lineages and upgrades that this release would
// have given them.
func TestAdopt(t *testing.T) {
	named := []*metapb.Setting{{Key: "job.install.name", Value: "orders"}}
	checkpoint := []*metapb.CheckpointPointer{{CheckpointId: 9, Path: "/a/chk-9"}}
	runs := func(id string, r *metapb.JobRecord, pointers ...*metapb.CheckpointPointer) *ha.JobState {
		r.JobId, r.SubmittedAtMs = id, int64(id[0])
		return &ha.JobState{ID: job.ID(id), Record: r, Pointers: pointers}
	}
	cancelled := func(s *ha.JobState) *ha.JobState {
		s.Result = &metapb.JobResult{State: api.StateCanceled, Cleaned: true}
		return s
	}
	stopped := runs("a", &metapb.JobRecord{Config: named}, checkpoint...)
	stopped.Result = &metapb.JobResult{State: api.StateFinished, Cleaned: true}
	stopped.Operations = []*metapb.Operation{{
		Kind: metapb.Operation_KIND_STOP, TriggerId: "upgrade-b-1", State: metapb.Operation_STATE_COMPLETED,
		Type: metapb.SnapshotType_SNAPSHOT_TYPE_CHECKPOINT, CheckpointId: 9, Location: "/a/chk-9",
	}}
	from := func() *metapb.JobRecord { return &metapb.JobRecord{RestoreFrom: "/a/chk-9"} }
	follower := &metapb.JobRecord{RestoreFrom: "/a/chk-8", Follows: "a"}
	for want, jobs := range map[string][]*ha.JobState{
		"[a] a orders":                  {stopped},
		"[a b] b orders PHASE_START":    {stopped, runs("b", from())},
		"[a b] b orders":                {stopped, runs("b", from(), checkpoint...)},
		"[a b c] c orders":              {stopped, cancelled(runs("b", from())), runs("c", from())},
		"[a b] a orders PHASE_ROLLBACK": {stopped, runs("b", follower)},
		"[a b] a  PHASE_ROLLBACK":       {runs("a", &metapb.JobRecord{}, checkpoint...), runs("b", follower)},
		"[a] a orders; [b] b": {
			runs("a", &metapb.JobRecord{Config: named}), runs("b", &metapb.JobRecord{Config: named}),
		},
		"[a b] b; [c] c": {
			cancelled(runs("a", &metapb.JobRecord{}, checkpoint...)), runs("b", from()), runs("c", from()),
		},
		"[a] a; [b] b": {runs("a", &metapb.JobRecord{}, checkpoint...), runs("b", from())},
	} {
		table := Table{}
		var lines []string
		for _, l := range table.Adopt(time.Time{}, slices.Clone(jobs)) {
			line := fmt.Sprint(l.Jobs, " ", l.JobId, " ", l.InstallName)
			if u := InProgress(l); u != nil {
				line += " " + u.Phase.String()
			}
			table[l.Id], lines = l, append(lines, strings.TrimSpace(line))
		}
		if got := strings.Join(lines, "; "); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if again := table.Adopt(time.Time{}, jobs); len(again) > 0 {
			t.Errorf("%s: the next leader changes %v", want, again)
		}
	}
}

// TestCaughtUp checks after how many rounds of preloading a blue/green upgrade stops the old job.
// In each case the standby takes a second to start, and all rounds take the same time.
func TestCaughtUp(t *testing.T) {
	const never = 1000
	for took, want := range map[time.Duration]int{
		50 * time.Millisecond: 2, 100 * time.Millisecond: 24, 5 * time.Second: 19, time.Minute: never,
	} {
		round, r := 1, rounds{}
		for round < never && !r.caughtUp(time.Second+time.Duration(round)*took, took) {
			round++
		}
		if round != want {
			t.Errorf("rounds of %v: stopped after %d, want %d", took, round, want)
		}
	}
}

// TestProtections checks that an upgrade protects the folders of both its jobs, and no other.
func TestProtections(t *testing.T) {
	var jobs []retention.Job
	for _, id := range []string{"old", "other", "new"} {
		jobs = append(jobs, retention.Job{JobState: &ha.JobState{Record: &metapb.JobRecord{JobId: id}}, Folder: "/" + id})
	}
	holds := upgradeProtections(&metapb.Upgrade{OldJob: "old", NewJob: "new"}, jobs)
	if len(holds) != 2 || holds[0].Folder != "/old" || holds[1].Folder != "/new" {
		t.Errorf("%+v", holds)
	}
}

// TestProtectionsOfInstalledJob checks that the savepoint of a stop is protected from the moment at
// which the job has a result, and not only once its lineage has recorded that.
func TestProtectionsOfInstalledJob(t *testing.T) {
	stopped := &ha.JobState{
		Record: &metapb.JobRecord{JobId: "a"}, Result: &metapb.JobResult{State: "FINISHED"},
		Operations: []*metapb.Operation{{
			Kind: metapb.Operation_KIND_STOP, State: metapb.Operation_STATE_COMPLETED, CheckpointId: 7, Location: "/stop",
		}},
	}
	running := &metapb.Lineage{Id: "a", JobId: "a", InstallName: "orders"}
	want := []retention.Protection{{Job: "a", Snapshot: "/stop", Installed: "orders"}}
	for _, l := range []*metapb.Lineage{running, Ended(running, stopped)} {
		if got := (Table{"a": l}).Protections([]retention.Job{{JobState: stopped}}); !slices.Equal(got, want) {
			t.Errorf("with the state %q in the lineage: %+v", l.State, got)
		}
	}
}
