package lineage

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// past builds the jobs of a cluster. Times are in seconds, and a job takes checkpoint n at time n.
type past struct {
	table, retired Table
	jobs           map[string]*ha.JobState
	plan           *metapb.Plan
}

func newPast(immediate bool) *past {
	sink := metapb.OperatorKind_OPERATOR_KIND_SINK
	return &past{Table{}, Table{}, map[string]*ha.JobState{}, &metapb.Plan{Operators: []*metapb.Operator{
		{Uid: "a", Kind: sink, Commits: true, HandlesDrills: true}, {Uid: "b", Kind: sink, Commits: !immediate, HandlesDrills: true},
	}}}
}

func point(id string, n int64) *metapb.SnapshotPoint {
	return &metapb.SnapshotPoint{JobId: id, CheckpointId: uint64(n), TriggeredAtMs: n * 1000, JobName: "orders"}
}

func (p *past) planOf(*metapb.JobRecord) *metapb.Plan { return p.plan }

// run adds a job to a lineage. last is its newest checkpoint, or 0. It ends a second after that or
// after its beginning, unless state is empty.
func (p *past) run(lineage, id string, from *metapb.SnapshotPoint, began, last int64, state string) *ha.JobState {
	s := &ha.JobState{ID: job.ID(id), Incarnation: &metapb.Incarnation{}, Record: &metapb.JobRecord{
		JobId: id, Name: "orders", PlanSha256: []byte("plan"), RestorePoint: from, SubmittedAtMs: began * 1000,
	}}
	if last > 0 {
		s.Pointers = []*metapb.CheckpointPointer{{CheckpointId: uint64(last), CompletedAtMs: last * 1000}}
	}
	if state != "" {
		s.Result = &metapb.JobResult{State: state, EndedAtMs: (max(began, last) + 1) * 1000, Cleaned: true}
	}
	if p.jobs[id] = s; p.table[lineage] == nil {
		p.table[lineage] = &metapb.Lineage{Id: lineage}
	}
	p.table[lineage] = Joined(p.table[lineage], s.Record)
	return s
}

// forget records the jobs that have ended, and removes them from the job history.
func (p *past) forget() {
	for id, l := range p.table {
		if next := WithEnds(l, func(id string) *ha.JobState { return p.jobs[id] }, p.planOf); next != nil {
			l = next
		}
		for _, j := range l.Jobs {
			if p.jobs[j].Result == nil || Keeps(l, j) {
				continue
			}
			if delete(p.jobs, j); len(l.Jobs) > 1 {
				l = Without(l, j)
			} else {
				p.retired[id], _ = p.retired.Retire(l)
			}
		}
		if p.table[id] = l; p.retired[id] != nil {
			delete(p.table, id)
		}
	}
}

func (p *past) start(lineage string, from *metapb.SnapshotPoint) string {
	c := Cluster{p.table, p.retired, func(id string) *ha.JobState { return p.jobs[id] }, p.planOf}
	w, _ := c.Repeats(&metapb.JobRecord{JobId: "new", RestorePoint: from}, p.plan, p.table[lineage])
	return strings.NewReplacer("1970-01-01 00:", "", " UTC", "").Replace(w)
}

// TestRepeats checks the warning for each way to start, before and after the jobs have left the job
// history (I57).
func TestRepeats(t *testing.T) {
	const (
		stopped, cancelled = api.StateFinished, api.StateCanceled
		both               = `sinks "a", "b" publish again what `
		beyond             = " for input that the snapshot has not read"
	)
	upgraded := func(p *past) {
		p.run("L", "A", nil, 1, 10, stopped)
		p.run("L", "B", point("A", 10), 12, 20, stopped)
	}
	wentBack := func(p *past) { upgraded(p); p.run("L", "C", point("A", 5), 30, 40, stopped) }
	edited := func(n int64) *metapb.SnapshotPoint {
		at := point("edited", n)
		at.EditedPlanSha256 = []byte("plan")
		return at
	}
	moved := edited(20)
	moved.MovedSources = []string{"in"}
	for name, c := range map[string]struct {
		jobs      func(*past)
		immediate bool
		lineage   string
		from      *metapb.SnapshotPoint
		want      string // a prefix, if it ends with a space
	}{
		"the last state": {jobs: upgraded, immediate: true, lineage: "L", from: point("B", 20)},
		"an older savepoint": {
			jobs: upgraded, lineage: "L", from: point("A", 5), want: both + "jobs A, B published from 00:05 to 00:20",
		},
		"the hand-over checkpoint, in a new lineage": {
			jobs: upgraded, from: point("A", 10), want: both + "job B published from 00:12 to 00:20",
		},
		"an edit of the last state": {jobs: upgraded, lineage: "L", from: edited(20)},
		"an edit of an older one":   {jobs: upgraded, from: edited(15), want: both + "job B published from 00:15 to 00:20"},
		"a moved source": {
			jobs: upgraded, lineage: "L", from: moved, want: both + "jobs A, B published from 00:01 to 00:20 for input that is " +
				`read again after the edit of source "in", and the results of skipped input are dropped`,
		},
		"after going back": {jobs: wentBack, lineage: "L", from: point("C", 40)},
		"the branch that was left": {
			jobs: wentBack, lineage: "L", from: point("B", 20), want: both + "job C published from 00:30 to 00:40" + beyond,
		},
		"a job that runs": {
			jobs: func(p *past) { p.run("L", "A", nil, 1, 10, "") }, from: point("A", 10),
			want: both + "job A published from 00:10 to now, and whatever follows",
		},
		"a lineage of one job": {
			jobs: func(p *past) { p.run("L", "A", nil, 1, 10, cancelled) }, from: point("A", 9),
			want: both + "job A published from 00:09 to 00:10",
		},
		"continued in another lineage": {
			jobs: func(p *past) { upgraded(p); p.run("M", "C", point("B", 20), 22, 30, cancelled) }, lineage: "L",
			from: point("B", 20), want: both + "job C published from 00:22 to 00:30",
		},
		"beside a job that has branched off before": {
			jobs: func(p *past) { upgraded(p); p.run("M", "C", point("A", 5), 6, 30, "") }, lineage: "L", from: point("B", 20),
		},
		"cancelled": {jobs: func(p *past) { p.run("L", "A", nil, 1, 10, cancelled) }, from: point("A", 10)},
		"cancelled, with a sink that writes immediately": {
			jobs: func(p *past) { p.run("L", "A", nil, 1, 10, cancelled) }, immediate: true, from: point("A", 10),
			want: `sink "b" publishes again what job A published from 00:10 to 00:11`,
		},
		"held after a move": {
			jobs: func(p *past) { p.run("L", "A", nil, 1, 10, cancelled).Result.Held = true }, lineage: "L", from: point("A", 10),
			want: both + "job A published from 00:10 to its end at the earlier location of the storage folder",
		},
		"a rollback": {
			jobs: func(p *past) { upgraded(p); p.run("L", "C", point("B", 20), 22, 0, cancelled) }, lineage: "L",
			from: point("B", 20),
		},
		"a rollback, with a sink that writes immediately": {
			jobs: func(p *past) { upgraded(p); p.run("L", "C", point("B", 20), 22, 0, cancelled) }, immediate: true,
			lineage: "L", from: point("B", 20), want: `sink "b" publishes again what job C published from 00:22 to 00:23`,
		},
		"without state": {
			jobs: upgraded, lineage: "L",
			want: both + "jobs A, B published from 00:01 to 00:20 for input that is read again, ",
		},
		"a new job":                    {jobs: upgraded},
		"an unknown job, in a new one": {jobs: upgraded, from: point("X", 50)},
		"an unknown job": {
			jobs: upgraded, lineage: "L", from: point("X", 50), want: both + "jobs A, B published from 00:01 to 00:20" + beyond +
				", and input that only the snapshot has read is skipped",
		},
		"a job of an earlier release": {
			jobs: func(p *past) {
				r := p.run("M", "B", nil, 12, 20, cancelled).Record
				r.RestoreFrom, r.RestoreId = "/sp", "A/10/4711"
			}, from: point("A", 10), want: both + "job B published from 00:12 to 00:20",
		},
	} {
		p := newPast(c.immediate)
		if c.jobs(p); c.lineage != "" {
			p.table[c.lineage].InstallName = "orders" // keeps the lineage
		}
		for _, when := range []string{"in the job history", "after it"} {
			if got := p.start(c.lineage, c.from); got != c.want && !(strings.HasSuffix(c.want, " ") && strings.HasPrefix(got, c.want)) {
				t.Errorf("%s, %s:\n got %s\nwant %s", name, when, got, c.want)
			}
			p.forget()
		}
	}
}

// TestSecondRun checks which earlier jobs a job without state and without a lineage is warned of.
func TestSecondRun(t *testing.T) {
	const cause = " for input that is read again, because the job has the same name and arguments, and starts without state"
	ran := func(p *past) { p.run("L", "A", nil, 1, 10, api.StateFinished) }
	rebuilt := func(args ...string) func(*past) {
		return func(p *past) {
			rec := p.run("L", "A", nil, 1, 10, api.StateCanceled).Record
			rec.PlanSha256, rec.Plan = []byte("another"), &metapb.Plan{Args: args}
		}
	}
	for name, c := range map[string]struct {
		jobs func(*past)
		want string
	}{
		"the first run":      {jobs: func(*past) {}},
		"a finished job":     {ran, "job A published from 00:01 to 00:10"},
		"a forgotten job":    {func(p *past) { ran(p); p.forget() }, "job A published from 00:01 to 00:10"},
		"a running job":      {func(p *past) { p.run("L", "A", nil, 1, 10, "") }, "job A published from 00:01 to now, and whatever follows"},
		"another build":      {rebuilt(), "job A published from 00:01 to 00:10"},
		"other arguments":    {jobs: rebuilt("--out", "other")},
		"another name":       {jobs: func(p *past) { p.run("L", "A", nil, 1, 10, api.StateFinished).Record.Name = "other" }},
		"nothing published":  {jobs: func(p *past) { p.run("L", "A", nil, 1, 0, api.StateFailed) }},
		"a failed run since": {func(p *past) { ran(p); p.run("M", "B", nil, 20, 0, api.StateFailed) }, "job A published from 00:01 to 00:10"},
		"an upgraded job": {
			func(p *past) { ran(p); p.run("L", "B", point("A", 10), 12, 20, api.StateFinished) }, "jobs A, B published from 00:01 to 00:20",
		},
		"no exactly-once sink": {jobs: func(p *past) {
			ran(p)
			p.plan.Operators = []*metapb.Operator{{Uid: "b", Kind: p.plan.Operators[0].Kind}}
		}},
	} {
		p := newPast(false)
		c.jobs(p)
		cluster := Cluster{p.table, p.retired, func(id string) *ha.JobState { return p.jobs[id] }, p.planOf}
		got, _ := cluster.Repeats(&metapb.JobRecord{JobId: "new", Name: "orders", PlanSha256: []byte("plan")}, p.plan, nil)
		got = strings.NewReplacer("1970-01-01 00:", "", " UTC", "").Replace(got)
		if c.want != "" {
			c.want = `sinks "a", "b" publish again what ` + c.want + cause
		}
		if got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, c.want)
		}
	}
}

// TestPublishedIsBounded checks that a lineage stops growing, and still knows its first job.
func TestPublishedIsBounded(t *testing.T) {
	p, size := newPast(false), 0
	var from *metapb.SnapshotPoint
	for i := range int64(300) {
		id := fmt.Sprintf("j%03d", i)
		p.run("L", id, from, 10*i+1, 10*i+9, api.StateFinished)
		from, p.table["L"].InstallName = point(id, 10*i+9), "orders"
		p.forget()
		if i == 100 {
			size = proto.Size(p.table["L"])
		}
	}
	if now := proto.Size(p.table["L"]); now > size*11/10 {
		t.Errorf("the lineage has grown from %d to %d bytes", size, now)
	}
	want := `sinks "a", "b" publish again what jobs j297, j298, j299 and 297 earlier published from 00:05 to 49:59`
	if got := p.start("", point("j000", 5)); got != want {
		t.Errorf("from the first job: %s", got)
	}
	if got := p.start("L", from); got != "" {
		t.Errorf("from the last state: %s", got)
	}
	retired := Table{}
	for i := range int64(keptRetired + 5) {
		l, evict := retired.Retire(&metapb.Lineage{
			Id: fmt.Sprint(i), Published: []*metapb.Publication{{CheckpointId: 1, EndedAtMs: i}},
		})
		for _, id := range evict {
			delete(retired, id)
		}
		retired[l.Id] = l
	}
	if len(retired) != keptRetired || retired["4"] != nil || retired["5"] == nil {
		t.Errorf("%d lineages are retired, or not the newest ones", len(retired))
	}
}

// TestConsumedInput checks that only a start from an older snapshot warns of a queue's deleted messages.
func TestConsumedInput(t *testing.T) {
	p := newPast(true)
	p.plan.Operators = append(p.plan.Operators, &metapb.Operator{Uid: "in", Connector: "rabbitmq"})
	p.run("L", "A", nil, 1, 10, api.StateCanceled)
	for checkpoint, want := range map[int64]bool{5: true, 10: false} {
		if got := p.start("L", point("A", checkpoint)); strings.Contains(got, `source "in" reads a queue`) != want {
			t.Errorf("from checkpoint %d: %q", checkpoint, got)
		}
	}
}
