package views

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/minicluster"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/taskmanager/task"
)

// interval is the time between checkpoints.
const interval = time.Second

const reloadKey = "execution.state-recovery.reload"

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run is a job and its successors on a cluster in a synctest bubble.
type run struct {
	*target
	cluster  *minicluster.Cluster
	settings map[string]string
	queries  []query
	storage  storage
	id       job.ID
	planned  sync.Map // the results of program, by argument
}

// start runs a job on two TaskManagers with that much memory each. settings are pairs of key and value.
func start(g *target, queries []query, memory int64, settings ...string) *run {
	x := newRun(g, queries, memory, settings...)
	check(g.t, x.submit("", ""))
	return x
}

// newRun is start without a job.
func newRun(g *target, queries []query, memory int64, settings ...string) *run {
	t := g.t
	x := &run{target: g, queries: queries, settings: map[string]string{
		"parallelism.default": "2", "execution.checkpointing.interval": interval.String(),
		"restart-strategy.exponential-delay.initial-backoff": "100 ms",
	}}
	for s := range slices.Chunk(settings, 2) {
		x.settings[s[0]] = s[1]
	}
	var err error
	x.cluster, err = minicluster.Start(minicluster.Options{
		TaskManagers: 2, Slots: 2, Memory: memory, Dir: t.TempDir(), ProgramOf: x.program,
		OnRestart: func(r minicluster.Restart) { t.Log("restart:", r.Cause) },
	})
	check(t, err)
	t.Cleanup(func() {
		check(t, x.cluster.Close())
		<-time.After(time.Hour) // slow operators of killed workers end
	})
	return x
}

// program returns the program whose argument has its declaration. Its functions have no state, so the
// subtasks share them, which saves a third of the time.
func (x *run) program(args []string) (*task.Program, error) {
	if p, ok := x.planned.Load(args[0]); ok {
		return new(*p.(*task.Program)), nil
	}
	var d declaration
	if err := json.Unmarshal([]byte(args[0]), &d); err != nil {
		return nil, err
	}
	_, newProgram, err := weir.ProgramFor(args, func(string) string { return "" }, func(env *weir.Env) error {
		d.declare(env, x.target)
		return nil
	})
	if err != nil {
		return nil, err
	}
	p, err := newProgram()
	x.planned.Store(args[0], p)
	return p, err
}

func (x *run) plan() *metapb.Plan {
	arg, err := json.Marshal(declaration{x.queries, x.storage})
	check(x.t, err)
	p, err := x.program([]string{string(arg)})
	check(x.t, err)
	return p.Plan
}

func (x *run) submit(snapshot, reload string) error {
	return x.submitFrom(api.Restore{Path: snapshot}, reload)
}

func (x *run) submitFrom(from api.Restore, reload string) (err error) {
	x.t.Logf("start %+v %+v with the reload %q", x.queries, x.storage, reload)
	settings := maps.Clone(x.settings)
	if reload != "" {
		settings[reloadKey] = reload
	}
	x.expect(x.queries)
	x.id, _, err = x.cluster.SubmitFrom(x.t.Context(), x.plan(), settings, from)
	return err
}

// resume starts the next job, and follows the advice of a refusal.
func (x *run) resume(snapshot, reload string) {
	err := x.submit(snapshot, reload)
	if err != nil {
		x.t.Log(err)
		err = x.submit(snapshot, advisedReload(err.Error()))
	}
	check(x.t, err)
}

func advisedReload(text string) string {
	return strings.TrimPrefix(regexp.MustCompile(`reload=[a-z0-9,]+`).FindString(text), "reload=")
}

func (x *run) view() *api.Job {
	j, err := x.cluster.JobManager().API().Job(x.t.Context(), x.id)
	check(x.t, err)
	return j
}

// await waits for at most ten minutes of virtual time.
func (x *run) await(what string, holds func() bool) {
	x.t.Helper()
	for end := time.Now().Add(10 * time.Minute); !holds(); <-time.After(interval / 2) {
		if time.Now().After(end) || x.t.Failed() {
			j := x.view()
			x.t.Fatalf("gave up waiting until %s; the job is %s after %+v", what, j.State, j.LastFailure)
		}
	}
}

// cancel ends the job, and returns its last checkpoint.
func (x *run) cancel() string {
	x.await("a checkpoint has completed", func() bool { return x.view().Checkpoints.Completed > 0 })
	check(x.t, x.cluster.JobManager().Cancel(x.t.Context(), x.id))
	x.await("the job has ended", func() bool { return api.Terminal(x.view().State) })
	return x.view().LastCheckpoint.Path
}

// awaitInFlight gives the job some time for a checkpoint with records in flight.
func (x *run) awaitInFlight() {
	for range 8 {
		all := x.view().Checkpoints.History // the newest first
		last := slices.IndexFunc(all, func(c api.Checkpoint) bool { return c.Status == api.CheckpointCompleted })
		if last >= 0 && all[last].InFlightBytes > 0 {
			overtaken.Add(1)
			return
		}
		<-time.After(interval / 4)
	}
}

// awaitFinal waits until the target has the views of the last state.
func (x *run) awaitFinal() {
	x.t.Helper()
	states, _ := x.db.history()
	want := evaluate(x.queries, states[len(states)-1])
	x.await("the target has the last state", func() bool {
		_, at := x.db.history()
		return at.Transaction == len(states)-1 && len(at.Loading) == 0 && x.has(want) && x.view().Checkpoints.Completed > 0
	})
}

func (x *run) readsColdTier() bool {
	return slices.ContainsFunc(x.view().Vertices, func(v api.Vertex) bool {
		return slices.ContainsFunc(v.Subtasks, func(s api.Subtask) bool { return s.Metrics != nil && s.Metrics.ColdReadRate > 0 })
	})
}
