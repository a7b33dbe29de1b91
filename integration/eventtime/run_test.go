package eventtime

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/minicluster"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run is a job on a cluster in a synctest bubble. It is also the sink of the job, whose writers keep
// their records in state, so that each counts once.
type run struct {
	t       *testing.T
	cluster *minicluster.Cluster
	id      job.ID
	faults  int

	plan     *metapb.Plan
	settings map[string]string

	mu         sync.Mutex
	outputs    map[string]output // by the uid of the sink
	watermarks map[string]int64  // the highest that a subtask of the sink has got
}

// output has the records of a sink in the last checkpoint.
type output struct {
	checkpoint stream.CheckpointID
	records    []rec
}

type writer struct {
	*run
	uid  string
	seen *operator.OperatorList[rec]
}

func (x *run) NewWriter(s *weir.Setup) (weir.Writer[rec], error) {
	return writer{x, s.UID(), s.SplitList[rec]("seen")}, nil
}

func (w writer) Write(v rec) error { w.seen.Append(v); return nil }

func (w writer) Snapshot(id stream.CheckpointID) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if o := w.outputs[w.uid]; id > o.checkpoint {
		w.outputs[w.uid] = output{id, slices.Clone(w.seen.Get())}
	} else if id == o.checkpoint {
		w.outputs[w.uid] = output{id, append(o.records, w.seen.Get()...)}
	}
	return nil
}

func (w writer) OnWatermark(at int64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watermarks[w.uid] = max(w.watermarks[w.uid], at)
	return nil
}

func (x *run) output(uid string) []rec {
	x.mu.Lock()
	defer x.mu.Unlock()
	return sorted(x.outputs[uid].records)
}

func (x *run) watermark(uid string) int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.watermarks[uid]
}

// start runs a job on two TaskManagers. settings are pairs of key and value.
func start(t *testing.T, parallelism int, build func(*weir.Env, weir.Sink[rec]), settings ...string) *run {
	return startWithMemory(t, 0, parallelism, build, settings...)
}

// startWithMemory is start with that many bytes for each TaskManager.
func startWithMemory(t *testing.T, memory int64, parallelism int, build func(*weir.Env, weir.Sink[rec]), settings ...string) *run {
	x := &run{t: t, outputs: map[string]output{}, watermarks: map[string]int64{}}
	plan, program, err := weir.ProgramFor(nil, func(string) string { return "" },
		func(env *weir.Env) error { build(env, x); return nil })
	check(t, err)
	x.cluster, err = minicluster.Start(minicluster.Options{
		TaskManagers: 2, Slots: 2, Dir: t.TempDir(), NewProgram: program, Memory: memory,
		OnRestart: func(r minicluster.Restart) { t.Log("restart:", r.Cause) },
	})
	check(t, err)
	t.Cleanup(func() {
		check(t, x.cluster.Close())
		<-time.After(time.Minute) // slow operators of killed workers end
	})
	with := map[string]string{
		"parallelism.default": fmt.Sprint(parallelism), "execution.checkpointing.interval": "3 s", "state.backend.type": "heap",
		"restart-strategy.exponential-delay.initial-backoff": "100 ms",
	}
	for s := range slices.Chunk(settings, 2) {
		with[s[0]] = s[1]
	}
	x.plan, x.settings = plan, with
	x.id, err = x.cluster.Submit(t.Context(), plan, with)
	check(t, err)
	return x
}

// startRandom is start with random settings, unless they are given.
func startRandom(t *testing.T, r *rand.Rand, build func(*weir.Env, weir.Sink[rec]), settings ...string) *run {
	return start(t, 1+r.IntN(3), build, append([]string{"state.backend.type", oneOf(r, "heap", "heap", "pebble"),
		"execution.checkpointing.aligned-checkpoint-timeout", oneOf(r, "0 s", "1 s"),
		"pipeline.auto-watermark-interval", oneOf(r, "1 ms", "200 ms")}, settings...)...)
}

func (x *run) view() *api.Job {
	j, err := x.cluster.JobManager().API().Job(x.t.Context(), x.id)
	check(x.t, err)
	return j
}

// await waits for at most ten minutes of virtual time.
func (x *run) await(what string, holds func() bool) {
	x.t.Helper()
	for i := 0; !holds(); i++ {
		if <-time.After(time.Second); i == 600 {
			text, _ := json.Marshal(x.view())
			x.t.Fatalf("timed out waiting until %s: %s", what, text)
		}
	}
}

// feed delivers the periods of the inputs, with pauses. It may kill a worker or rescale the job
// between them. It returns when the job has read all records.
func (x *run) feed(r *rand.Rand, inputs []*input) {
	faulty := r.IntN(3) > 0
	turns := slices.Repeat(inputs, periods)
	r.Shuffle(len(turns), func(i, j int) { turns[i], turns[j] = turns[j], turns[i] })
	for _, in := range turns {
		in.deliver(x.t)
		if <-time.After(millis(oneOf[int64](r, 0, 5, 750, 1500, 3100))); !faulty {
			continue
		}
		x.maybeFault(r, len(turns))
	}
	x.awaitInputs(inputs)
}

// maybeFault kills a worker in one of n calls, and rescales the job in another.
func (x *run) maybeFault(r *rand.Rand, n int) {
	switch r.IntN(n) {
	case 0:
		x.faults++
		x.t.Log("kill:", x.cluster.KillWorker(r.IntN(2)))
	case 1: // it is refused if the job is restarting or has ended
		x.faults++
		to := api.RescaleRequest{Parallelism: 1 + r.IntN(4)}
		_, err := x.cluster.JobManager().API().Rescale(x.t.Context(), x.id, to)
		x.t.Log("rescale:", to.Parallelism, err)
	}
}

// awaitInputs returns when the sink of each input, whose uid is its index, has all records.
func (x *run) awaitInputs(inputs []*input) {
	for i, in := range inputs {
		x.await("all input is in a checkpoint", func() bool {
			x.mu.Lock()
			o := x.outputs[fmt.Sprint(i)]
			x.mu.Unlock()
			last := x.view().LastCheckpoint
			return len(o.records) >= len(in.all()) && last != nil && last.ID >= uint64(o.checkpoint)
		})
	}
}

// drain ends event time and the job.
func (x *run) drain() {
	dir := x.t.TempDir()
	x.await("the job has finished", func() bool {
		if x.view().State == api.StateFinished {
			return true
		}
		// It is refused during another operation, also an earlier stop.
		_, _ = x.cluster.JobManager().API().Stop(x.t.Context(), x.id, api.StopRequest{Drain: true, TargetDirectory: dir})
		return false
	})
}

// vertex returns the vertex whose head has that uid.
func (x *run) vertex(uid string) api.Vertex {
	all := x.view().Vertices
	return all[slices.IndexFunc(all, func(v api.Vertex) bool { return v.UID == uid })]
}
