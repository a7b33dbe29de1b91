package minicluster_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/internal/minicluster"
	"github.com/weirstream/weir/internal/testutil/testsize"
)

const many = 200_000 // more than all channels hold

// slowSums is a sink that needs a fixed time for each record.
type slowSums struct{ each time.Duration }

type slowWriter struct {
	sumWriter
	each time.Duration
}

func (s slowSums) NewWriter(setup *weir.Setup) (weir.Writer[uint64], error) {
	return &slowWriter{sumWriter{setup.Sum("results"), setup.Sum("checksum")}, s.each}, nil
}

func (w *slowWriter) Write(v uint64) error {
	<-time.After(w.each) // in virtual time
	return w.sumWriter.Write(v)
}

// backpressured reads without a limit, but each of its sinks writes only a thousand records a
// second. The records of a key come from both inputs of a union.
func backpressured(env *weir.Env) error {
	first := env.From("in", generator.Range(many/2, func(i uint64) uint64 { return i }))
	second := env.From("more", generator.Range(many/2, func(i uint64) uint64 { return i + many/2 }))
	first.Union(second).
		KeyBy(func(v uint64) uint64 { return v % keys }).
		Process("count", newCount).
		Rebalance().
		To("out", slowSums{time.Millisecond})
	return nil
}

// TestBackPressure checks that checkpoints complete although the sink is always slow. Records in
// flight that they contain are processed once, also after the loss of TaskManagers.
func TestBackPressure(t *testing.T) {
	testsize.Large(t)
	for _, settings := range []map[string]string{
		{"state.backend.type": "heap"},
		{"state.backend.type": "pebble", "execution.checkpointing.aligned-checkpoint-timeout": "0 s"},
		{"state.backend.type": "heap", "execution.checkpointing.unaligned.enabled": "false"}, // baseline: aligned checkpoints are slow
	} {
		t.Run(fmt.Sprint(settings), func(t *testing.T) {
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) { backPressure(t, dir, settings) })
		})
	}
}

func backPressure(t *testing.T, dir string, settings map[string]string) {
	plan, program, err := weir.ProgramFor(nil, func(string) string { return "" }, backpressured)
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t}
	if c.Cluster, err = minicluster.Start(minicluster.Options{
		TaskManagers: 2, Dir: dir, NewProgram: program, Memory: 64 << 20,
	}); err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	settings["parallelism.default"], settings["execution.checkpointing.interval"] = "2", "500 ms"
	settings["taskmanager.network.memory.buffer-debloat.target"] = "0"
	if c.id, err = c.Submit(context.Background(), plan, settings); err != nil {
		t.Fatal(err)
	}
	if settings["execution.checkpointing.unaligned.enabled"] == "false" {
		c.until("an aligned checkpoint", func() bool { return c.view().LastCheckpoint != nil })
		if d := c.view().LastCheckpoint.DurationMS; d < 10_000 {
			t.Errorf("an aligned checkpoint took %d ms: there is no back pressure", d)
		}
		return
	}
	var worst int64
	for kill := range 2 {
		from := c.view().Checkpoints.Completed
		c.until("checkpoints under back pressure", func() bool {
			if l := c.view().LastCheckpoint; l != nil {
				worst = max(worst, l.DurationMS)
			}
			return c.view().Checkpoints.Completed >= from+3
		})
		if records, unaligned := c.inFlight(); records == 0 || !unaligned {
			t.Errorf("%d bytes are in flight in the last checkpoint, unaligned: %v", records, unaligned)
		}
		if err := c.StopTaskManager(kill); err != nil {
			t.Fatal(err)
		}
		if err := c.AddTaskManager(); err != nil {
			t.Fatal(err)
		}
		c.until("a restart", func() bool { return int(c.view().Incarnation) > kill+1 })
	}
	if worst > 2000 {
		t.Errorf("the slowest checkpoint took %d ms", worst)
	}
	if n := c.backpressuredIsRight(); n != 2 {
		t.Errorf("%d restarts: %+v", n, c.view().Failures)
	}
}

// TestAtLeastOnce checks that no channel waits for a barrier in at-least-once mode. Records after a
// barrier are then processed before the snapshot, and again after a failure.
func TestAtLeastOnce(t *testing.T) {
	testsize.Large(t)
	if n := resultsAfterFailure(t, "EXACTLY_ONCE"); n != many {
		t.Errorf("exactly once: %d results, want %d", n, many)
	}
	for range 5 { // barriers that happen to arrive together let no record pass
		switch n := resultsAfterFailure(t, "AT_LEAST_ONCE"); {
		case n < many:
			t.Fatalf("at least once: %d of %d results", n, many)
		case n > many:
			return
		}
	}
	t.Error("at least once: no record was processed twice")
}

// resultsAfterFailure counts the results of backpressured if it fails after its first checkpoint.
func resultsAfterFailure(t *testing.T, mode string) (n uint64) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		plan, program, err := weir.ProgramFor(nil, func(string) string { return "" }, backpressured)
		if err != nil {
			t.Fatal(err)
		}
		c := &cluster{t: t}
		if c.Cluster, err = minicluster.Start(minicluster.Options{
			TaskManagers: 2, Dir: dir, NewProgram: program, Memory: 8 << 20,
		}); err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if c.id, err = c.Submit(context.Background(), plan, map[string]string{
			"state.backend.type": "heap", "parallelism.default": "2",
			"execution.checkpointing.interval": "500 ms",
			"execution.checkpointing.mode":     mode, "execution.checkpointing.unaligned.enabled": "false",
		}); err != nil {
			t.Fatal(err)
		}
		c.until("a checkpoint", func() bool { return c.view().LastCheckpoint != nil })
		if err := c.StopTaskManager(1); err != nil {
			t.Fatal(err)
		}
		if err := c.AddTaskManager(); err != nil {
			t.Fatal(err)
		}
		r, err := c.Wait(context.Background(), c.id)
		if err != nil {
			t.Fatal(err)
		}
		if r.State != api.StateFinished {
			t.Fatalf("the job is %s", r.State)
		}
		n = c.view().Result.Sums["results"]
	})
	return n
}

// TestRescaleUnderBackPressure checks that, after a rescale, records in flight go to the subtask
// that has their keys now.
func TestRescaleUnderBackPressure(t *testing.T) {
	testsize.Large(t)
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		plan, program, err := weir.ProgramFor(nil, func(string) string { return "" }, backpressured)
		if err != nil {
			t.Fatal(err)
		}
		c := &cluster{t: t}
		if c.Cluster, err = minicluster.Start(minicluster.Options{
			TaskManagers: 3, Dir: dir, NewProgram: program, Memory: 8 << 20,
		}); err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if c.id, err = c.Submit(context.Background(), plan, map[string]string{
			"state.backend.type": "heap", "parallelism.default": "2", "execution.checkpointing.interval": "500 ms",
			"execution.checkpointing.aligned-checkpoint-timeout": "100 ms",
		}); err != nil {
			t.Fatal(err)
		}
		for _, parallelism := range []int{3, 1, 2} {
			from := c.view().Checkpoints.Completed
			c.until("checkpoints under back pressure", func() bool { return c.view().Checkpoints.Completed >= from+3 })
			trigger, err := c.JobManager().API().Rescale(context.Background(), c.id,
				api.RescaleRequest{Parallelism: parallelism})
			if err != nil {
				t.Fatal(err)
			}
			c.until("the rescale is done", func() bool {
				o, err := c.JobManager().API().Operation(context.Background(), c.id, trigger)
				return err == nil && o.Status.ID == api.OperationCompleted
			})
			if p := c.view().Vertices[len(c.view().Vertices)-1].Parallelism; p != parallelism {
				t.Errorf("the sinks' parallelism is %d, want %d", p, parallelism)
			}
		}
		c.backpressuredIsRight()
	})
}

// backpressuredIsRight waits for the end of the job, and checks its sums.
func (c *cluster) backpressuredIsRight() (restarts int) {
	c.t.Helper()
	if _, err := c.Wait(context.Background(), c.id); err != nil {
		c.t.Fatal(err)
	}
	sum := uint64(0)
	for v := range uint64(many) {
		n := v/keys + 1
		sum += v%keys*1_000_003 + n*n
	}
	j := c.view()
	if j.State != api.StateFinished || j.Result.Sums["results"] != many || j.Result.Sums["checksum"] != sum {
		c.t.Errorf("%s after %d restarts with %v, want %d results with checksum %d", j.State, j.Restarts, j.Result,
			many, sum)
	}
	return j.Restarts
}

// inFlight returns the size of the records in flight in the last checkpoint, and whether it was
// unaligned.
func (c *cluster) inFlight() (bytes uint64, unaligned bool) {
	d, err := c.JobManager().API().CheckpointDetails(context.Background(), c.id, c.view().LastCheckpoint.ID)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, v := range d.Vertices {
		for _, s := range v.Subtasks {
			bytes += s.InFlightBytes
			unaligned = unaligned || s.Unaligned
		}
	}
	return bytes, unaligned
}
