package eventtime

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/window"
)

// dueResults is the number of results that one watermark makes due in startBehindTimers. They take
// minutes.
const dueResults = 6000

// startBehindTimers starts a job whose windows are firing, while further records wait for them. The
// results are of this many keys. It returns the number of records in the input.
func startBehindTimers(t *testing.T, keys int, shuffled, ends bool) (x *run, records int) {
	in := &input{kind: fixedPartitions, topic: topic{partitions: make([][]rec, 2)}}
	x = start(t, 2, func(env *weir.Env, sink weir.Sink[rec]) {
		// Behind a shuffle, the barrier is not in the channels of the windows until these take records.
		s := in.read(env, "in", weir.Idleness(0)).Rebalance().Map("", func(v rec) rec { return v })
		results := count("window", byKey(s).Window(window.Tumbling(time.Second)).Lateness(time.Hour))
		if shuffled {
			results = results.Rebalance()
		}
		results.Map("slow", func(v rec) rec { <-time.After(50 * time.Millisecond); return v }).To("out", sink)
	})
	x.await("the job has a checkpoint", func() bool { return x.view().LastCheckpoint != nil })
	var backlog []rec
	for i := range dueResults {
		backlog = append(backlog, rec{Key: i % keys, At: int64(i / keys * 1000)})
	}
	in.topic.add(append(backlog, rec{At: 1000 * dueResults})...)
	<-time.After(5 * time.Second)
	in.topic.add(rec{At: 1000 * dueResults, Split: 1}) // the second partition has held event time back
	x.await("windows are firing", func() bool { return len(x.output("out")) > 0 })
	for i := range dueResults {
		backlog[i].At = 1000 * dueResults
	}
	if in.topic.add(backlog...); ends {
		in.topic.close()
	}
	<-time.After(5 * time.Second)
	return x, 2*dueResults + 2
}

// TestSavepointBehindTimers takes a savepoint and upgrades a job while minutes of timers are due.
func TestSavepointBehindTimers(t *testing.T) {
	for _, keys := range []int{10, dueResults} {
		for _, shuffled := range []bool{false, true} {
			for _, ends := range []bool{false, true} {
				t.Run(fmt.Sprint(keys, " keys, shuffled ", shuffled, ", ends ", ends), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { testSavepointBehindTimers(t, keys, shuffled, ends) })
				})
			}
		}
	}
}

func testSavepointBehindTimers(t *testing.T, keys int, shuffled, ends bool) {
	x, records := startBehindTimers(t, keys, shuffled, ends)
	before := len(x.output("out"))
	if x.complete(x.cluster.JobManager().API().Savepoint(t.Context(), x.id, api.SavepointRequest{TargetDirectory: t.TempDir()})) == nil {
		t.Fatal("the savepoint has failed")
	}
	if !x.upgrade(3) {
		t.Fatal("the upgrade has failed")
	}
	if fired := len(x.output("out")) - before; fired > dueResults/6 {
		t.Errorf("the savepoint and the upgrade have waited for %d of %d timers", fired, dueResults)
	}
	x.await("the due results are published", func() bool { return len(x.output("out")) >= dueResults })
	if !ends {
		x.drain()
	}
	x.await("the job has finished", func() bool { return x.view().State == api.StateFinished })
	if out := x.output("out"); len(out) != dueResults+keys || int(sum(out)) != records {
		t.Errorf("%d results with %d records, want %d with %d", len(out), sum(out), dueResults+keys, records)
	}
}

// TestStopWaitsForTimers checks that a stop publishes all that is due, and says what it waits for.
func TestStopWaitsForTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, _ := startBehindTimers(t, 10, false, false)
		trigger, err := x.cluster.JobManager().API().Stop(t.Context(), x.id, api.StopRequest{TargetDirectory: t.TempDir()})
		x.await("the stop waits", func() bool { return len(x.view().OperationWaits) > 0 })
		if text := x.view().OperationWaits[0].Text; !strings.Contains(text, `timers of "window"`) || !strings.Contains(text, "A stop waits for all of them") {
			t.Errorf("the stop says: %s", text)
		}
		if x.complete(trigger, err) == nil || len(x.output("out")) != dueResults {
			t.Errorf("the stop has published %d of %d results", len(x.output("out")), dueResults)
		}
	})
}

// TestUpgradeThatDropsStateWaitsForTimers checks that the old job publishes what is due if the new one
// may not restore its timers.
func TestUpgradeThatDropsStateWaitsForTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, _ := startBehindTimers(t, 10, false, false)
		_, err := x.cluster.JobManager().API().Upgrade(t.Context(), x.id, api.UpgradeRequest{Restore: api.Restore{AllowNonRestored: true}})
		check(t, err)
		x.await("the old job has stopped", func() bool { return x.view().State == api.StateFinished })
		if n := len(x.output("out")); n != dueResults {
			t.Errorf("the old job has published %d of %d results", n, dueResults)
		}
	})
}

// TestLateRecordsWaitForTimersOnDisk restores a job whose due timers exceed its memory, with late records
// in flight, and takes a savepoint. An update must not come before the result of its window, whose timer
// would repeat it (I65).
func TestLateRecordsWaitForTimersOnDisk(t *testing.T) {
	const sampled, perSample = 100, 2000 // only the first key of each perSample is slow, and has an output
	synctest.Test(t, func(t *testing.T) {
		in := &input{kind: fixedPartitions, topic: topic{partitions: make([][]rec, 1)}}
		x := startWithMemory(t, 16<<20, 2, func(env *weir.Env, sink weir.Sink[rec]) {
			s := in.read(env, "in").FlatMap("", func(v rec, out *weir.Collector[rec]) error {
				for i := range int(v.ID) {
					out.Emit(rec{Key: v.Key*perSample + i})
				}
				return nil
			})
			count("window", byKey(s).Window(window.Tumbling(time.Second)).Lateness(time.Hour).LateTo(lateLeft)).
				Filter("", func(v rec) bool { return v.Key%perSample == 0 }).
				Map("slow", func(v rec) rec { <-time.After(time.Second); return v }).To("out", sink)
		}, "state.backend.type", "pebble")
		deliver := func(keys uint32) {
			for key := range sampled {
				in.topic.add(rec{Key: key, ID: keys})
			}
		}
		deliver(perSample)
		<-time.After(10 * time.Second)
		in.topic.add(rec{At: 5000})
		x.await("windows are firing", func() bool { return len(x.output("out")) > 0 })
		deliver(1)
		jobs := x.cluster.JobManager().API()
		x.complete(jobs.Rescale(t.Context(), x.id, api.RescaleRequest{Parallelism: 1}))
		x.complete(jobs.Savepoint(t.Context(), x.id, api.SavepointRequest{TargetDirectory: t.TempDir()}))
		x.await("the late records are counted", func() bool { return len(x.output("out")) >= 2*sampled })
		x.drain()
		var want []rec
		for key := range sampled {
			want = append(want, rec{Key: key * perSample, At: 999, ID: 1}, rec{Key: key * perSample, At: 999, ID: 2})
		}
		if got := x.output("out"); !slices.Equal(got, sorted(want)) {
			t.Errorf("results %v, want one with 1 record and one with 2 for each key", got)
		}
	})
}

// TestSavepointKeepsWindowsClosed takes a savepoint while late records wait behind the timers of their
// windows. Each result must have the one record that it has without the savepoint.
func TestSavepointKeepsWindowsClosed(t *testing.T) {
	const keys = 300
	for name, c := range map[string]struct {
		assigner window.Assigner
		results  int
	}{
		"sessions": {window.Session(time.Second), keys},
		"sliding":  {window.Sliding(time.Hour, 30*time.Minute), keys},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in := &input{kind: fixedPartitions, topic: topic{partitions: make([][]rec, 1)}}
				x := start(t, 1, func(env *weir.Env, sink weir.Sink[rec]) {
					count("window", byKey(in.read(env, "in")).Window(c.assigner).LateTo(lateLeft)).
						Map("slow", func(v rec) rec { <-time.After(100 * time.Millisecond); return v }).To("out", sink)
				}, "taskmanager.network.memory.buffer-debloat.target", "0 s")
				deliver := func(at int64) {
					for key := range keys {
						in.topic.add(rec{Key: key, At: at})
					}
					<-time.After(time.Second)
				}
				deliver(0)
				deliver(31 * 60_000)
				deliver(1)
				x.complete(x.cluster.JobManager().API().Savepoint(t.Context(), x.id, api.SavepointRequest{TargetDirectory: t.TempDir()}))
				x.await("the windows have fired", func() bool { return len(x.output("out")) >= c.results })
				if out := x.output("out"); len(out) != c.results || int(sum(out)) != c.results {
					t.Errorf("%d results with %d records, want %d of each", len(out), sum(out), c.results)
				}
			})
		})
	}
}

// beat emits a record for each key and second of event time.
type beat struct{}

func (beat) Process(c *weir.Ctx[int], v rec, _ *weir.Collector[rec]) error {
	if <-time.After(millis(int64(v.ID))); v.Seq == 1 {
		c.TimerAtMillis(1000)
	}
	return nil
}

func (beat) OnTimer(c *weir.Ctx[int], out *weir.Collector[rec]) error {
	out.Emit(rec{Key: c.Key(), At: c.Millis()})
	c.TimerAtMillis(c.Millis() + 1000)
	return nil
}

// TestLastWatermarkSurvivesRescales rescales twice after the source with the highest watermark has ended.
// A periodic timer must fire up to that watermark all the same, and once beyond it.
func TestLastWatermarkSurvivesRescales(t *testing.T) {
	for _, between := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			in := &input{kind: fixedPartitions, topic: topic{partitions: make([][]rec, 2)}}
			in.topic.add(rec{Seq: 1}, rec{At: 100_500, Split: 1})
			in.topic.add(slices.Repeat([]rec{{ID: 1000}}, 60)...)
			in.topic.close()
			x := start(t, 2, func(env *weir.Env, sink weir.Sink[rec]) {
				s := in.read(env, "in")
				if between { // it ends before the operator behind it
					s = s.Rebalance().Map("", func(v rec) rec { return v })
				}
				byKey(s).Process("beat", func(*weir.Setup) beat { return beat{} }).To("out", sink)
			}, "taskmanager.network.memory.buffer-debloat.target", "0 s")
			for _, parallelism := range []int{1, 3} {
				<-time.After(5 * time.Second)
				if x.complete(x.cluster.JobManager().API().Rescale(t.Context(), x.id, api.RescaleRequest{Parallelism: parallelism})) == nil {
					t.Fatal("the rescale has failed")
				}
			}
			x.await("the job has finished", func() bool { return x.view().State == api.StateFinished })
			if n := len(x.output("out")); n != 101 {
				t.Errorf("%d beats, want 101", n)
			}
		})
	}
}

// TestUpgradeBehindTimersWithoutOvertaking upgrades and rescales a job whose checkpoints are all aligned,
// while its processing-time or event-time timers are due.
func TestUpgradeBehindTimersWithoutOvertaking(t *testing.T) {
	for name, assigner := range map[string]window.Assigner{
		"event time": window.Tumbling(10 * time.Second), "processing time": window.Tumbling(10 * time.Second).ProcessingTime(),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in := &input{kind: fixedPartitions, topic: topic{partitions: make([][]rec, 1)}}
				x := start(t, 1, func(env *weir.Env, sink weir.Sink[rec]) {
					count("window", byKey(in.read(env, "in")).Window(assigner).LateTo(lateLeft)).
						Map("slow", func(v rec) rec { <-time.After(100 * time.Millisecond); return v }).To("out", sink)
				}, "execution.checkpointing.unaligned.enabled", "false")
				x.await("the job has a checkpoint", func() bool { return x.view().LastCheckpoint != nil })
				for _, at := range []int64{0, 20_000, 20_000} {
					for key := range dueResults {
						in.topic.add(rec{Key: key, At: at})
					}
					<-time.After(7 * time.Second)
				}
				if !x.upgrade(2) || x.complete(x.cluster.JobManager().API().Rescale(t.Context(), x.id, api.RescaleRequest{Parallelism: 1})) == nil {
					t.Fatal("the upgrade or the rescale has failed")
				}
				if fired := len(x.output("out")); fired > dueResults/6 {
					t.Errorf("the upgrade and the rescale have waited for %d of %d timers", fired, dueResults)
				}
			})
		})
	}
}
