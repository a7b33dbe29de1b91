package eventtime

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/window"
)

// hourly emits a record for each key every hour, for ever.
type hourly struct{}

func (hourly) Process(c *weir.Ctx[int], _ rec, _ *weir.Collector[rec]) error {
	c.ProcessingTimerAt(c.ProcessingTime().Truncate(time.Hour).Add(time.Hour))
	return nil
}

func (hourly) OnTimer(c *weir.Ctx[int], out *weir.Collector[rec]) error {
	out.Emit(rec{Key: c.Key(), ID: 1})
	c.ProcessingTimerAt(c.ProcessingTime().Add(time.Hour))
	return nil
}

// TestProcessingTimeAtEnd ends the input of a job that has windows or timers of processing time. By
// default the job says how many it drops. With the setting, each of them has one result.
func TestProcessingTimeAtEnd(t *testing.T) {
	const keys = 50
	windows := func(a window.Assigner) func(records) records {
		return func(in records) records { return count("op", byKey(in).Window(a)) }
	}
	for name, c := range map[string]struct {
		declare func(records) records
		results int
		warning string
	}{
		"tumbling": {windows(window.Tumbling(time.Hour).ProcessingTime()), keys, "50 open windows"},
		"sliding":  {windows(window.Sliding(3*time.Hour, time.Hour).ProcessingTime()), 3 * keys, "150 open windows"},
		"sessions": {windows(window.Session(time.Hour).ProcessingTime()), keys, "50 open windows"},
		"timers": {func(in records) records {
			return byKey(in).Process("op", func(*weir.Setup) hourly { return hourly{} })
		}, keys, "50 pending timers"},
		"event time with early results": {func(in records) records {
			return count("op", byKey(in).Window(window.Tumbling(time.Hour)).Trigger(window.ContinuousProcessing(time.Hour)))
		}, 0, ""},
	} {
		for _, setting := range []string{"drop", "fire"} {
			for _, drained := range []bool{false, true} {
				t.Run(fmt.Sprint(name, ", ", setting, ", drained ", drained), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						results, warnings := endWithProcessingTimers(t, c.declare, keys, setting, drained)
						want := "[]"
						if setting == "drop" && c.warning != "" {
							want = fmt.Sprintf(`["op" has dropped %s of processing time at the end of its input; a job with the setting `+
								`execution.end-of-input.processing-time-timers=fire emits their results instead]`, c.warning)
						}
						if fmt.Sprint(warnings) != want {
							t.Errorf("warnings %v, want %s", warnings, want)
						}
						if want := map[string]int{"fire": c.results}[setting]; c.results > 0 && results != want {
							t.Errorf("%d results, want %d", results, want)
						}
					})
				})
			}
		}
	}
}

// endWithProcessingTimers gives each key two records, restarts the job, and ends it.
func endWithProcessingTimers(t *testing.T, declare func(records) records, keys int, setting string, drained bool) (results int, warnings []string) {
	in := &input{kind: fixedPartitions, topic: topic{partitions: make([][]rec, 1)}}
	for i := range 2 * keys {
		in.topic.add(rec{Key: i % keys})
	}
	x := start(t, 3, func(env *weir.Env, sink weir.Sink[rec]) { declare(in.read(env, "in")).To("out", sink) },
		"execution.end-of-input.processing-time-timers", setting, "state.backend.type", "pebble")
	x.await("the job has a checkpoint", func() bool { return x.view().LastCheckpoint != nil })
	x.complete(x.cluster.JobManager().API().Rescale(t.Context(), x.id, api.RescaleRequest{Parallelism: 2}))
	if drained {
		x.drain()
	} else {
		in.topic.close()
	}
	x.await("the job has finished", func() bool { return x.view().State == api.StateFinished })
	<-time.After(time.Minute) // the warnings must outlast the job's clean-up
	for _, w := range x.view().Warnings {
		warnings = append(warnings, w.Text)
	}
	return len(x.output("out")), warnings
}
