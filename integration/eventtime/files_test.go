package eventtime

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/window"
)

var backfillYears = 10

// TestBackfill checks that few windows are open at a time while ten years of daily files are read,
// whose names are in no order, also after a restart.
func TestBackfill(t *testing.T) {
	const day = 24 * 3600 * 1000
	for format := range byStatefulProcess {
		synctest.Test(t, func(t *testing.T) {
			days := 365
			if format == byMap {
				days *= backfillYears
			}
			in := &input{kind: listedFiles, dir: t.TempDir(), format: format}
			var all []rec
			for d := range days {
				all = append(all, rec{At: int64(d) * day, Split: d}, rec{At: int64(d)*day + 1, Split: d})
			}
			in.write(t, all)
			var mu sync.Mutex
			var read, fired, ahead int64
			x := start(t, 3, func(env *weir.Env, sink weir.Sink[rec]) {
				s := in.read(env, "in").Map("read", func(v rec) rec {
					<-time.After(20 * time.Millisecond)
					mu.Lock()
					defer mu.Unlock()
					read = max(read, v.At)
					ahead = max(ahead, read-fired)
					return v
				})
				count("window", byKey(s).Window(window.Tumbling(millis(day)))).Map("fired", func(v rec) rec {
					mu.Lock()
					defer mu.Unlock()
					fired = max(fired, v.At)
					return v
				}).To("out", sink)
			})
			<-time.After(4 * time.Second)
			x.cluster.KillWorker(0)
			x.await("all windows have fired", func() bool { return len(x.output("out")) == days })
			mu.Lock()
			defer mu.Unlock()
			if got := int(sum(x.output("out"))); got != len(all) || ahead/day > 30 {
				t.Errorf("format %d: %d of %d records, with up to %d open windows", format, got, len(all), ahead/day)
			}
		})
	}
}

func timeOf(v rec) time.Time { return time.UnixMilli(v.At) }

// TestWaitingFile checks that event time advances in the file that is being read while a later one
// waits, of which a filter drops thousands of records.
func TestWaitingFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := &input{dir: t.TempDir()}
		var first []rec
		for at := range int64(6000) {
			first = append(first, rec{At: at})
		}
		in.write(t, first)
		x := start(t, 1, func(env *weir.Env, sink weir.Sink[rec]) {
			env.From("in", file.Lines(in.dir, file.Watch(time.Second))).Map("parse", parse).
				Filter("rare", func(v rec) bool { return v.Key == 0 }).EventTime(timeOf, 0).
				Filter("slow", func(rec) bool { <-time.After(10 * time.Millisecond); return false }).To("out", sink)
		})
		<-time.After(2 * time.Second)
		in.write(t, append(slices.Repeat([]rec{{Key: 1}}, 6000), rec{At: 10_000}))
		if <-time.After(50 * time.Second); x.watermark("out") < 3000 {
			t.Errorf("watermark %d after 5,000 records", x.watermark("out"))
		}
	})
}

// TestFilterWithMemory checks that a job whose filter remembers a probed record says so, and that the
// advice keeps all records.
func TestFilterWithMemory(t *testing.T) {
	for missing, opts := range [][]weir.Option{{weir.NoProbing}, nil} {
		synctest.Test(t, func(t *testing.T) {
			in := &input{dir: t.TempDir()}
			in.write(t, []rec{{Split: 0}, {Split: 1}, {Split: 2}})
			var seen sync.Map
			x := start(t, 2, func(env *weir.Env, sink weir.Sink[rec]) {
				env.From("in", file.Lines(in.dir)).Map("parse", parse).
					Filter("new", func(v rec) bool { _, old := seen.LoadOrStore(v, true); return !old }).
					EventTime(timeOf, 0, opts...).To("out", sink)
			})
			_, err := x.cluster.Wait(t.Context(), x.id)
			check(t, err)
			if losses := x.vertex("in").Losses; len(x.output("out")) != 3-missing || len(losses) != missing ||
				missing > 0 && !strings.Contains(losses[0].Text, "weir.NoProbing") {
				t.Errorf("records %v, losses %+v", x.output("out"), losses)
			}
		})
	}
}

// TestMapWithMemory checks that a job warns exactly if probing has changed its results, and that the
// advice keeps them right.
func TestMapWithMemory(t *testing.T) {
	for probed, opts := range [][]weir.Option{{weir.NoProbing}, nil} {
		synctest.Test(t, func(t *testing.T) {
			in := &input{dir: t.TempDir()}
			in.write(t, []rec{{Split: 0}, {Split: 1}, {Split: 2}})
			var seen sync.Map
			mark := func(v rec) rec {
				if _, old := seen.LoadOrStore(v, true); old {
					v.Key = 1
				}
				return v
			}
			x := start(t, 2, func(env *weir.Env, sink weir.Sink[rec]) {
				env.From("in", file.Lines(in.dir)).Map("parse", parse).Map("mark", mark).
					EventTime(timeOf, 0, opts...).To("out", sink)
			})
			_, err := x.cluster.Wait(t.Context(), x.id)
			check(t, err)
			marked := slices.ContainsFunc(x.output("out"), func(v rec) bool { return v.Key == 1 })
			j := x.view()
			if marked != (probed == 1) || len(j.Warnings) != probed || len(j.Notices) != probed ||
				marked && !strings.Contains(j.Warnings[0].Text, "weir.NoProbing") {
				t.Errorf("records %v, warnings %+v, notices %+v", x.output("out"), j.Warnings, j.Notices)
			}
		})
	}
}

// TestProbedFunctionsAreNamedOnce checks that a job names its probed functions in the attempt that first
// probes, and in no later one.
func TestProbedFunctionsAreNamedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := &input{dir: t.TempDir()}
		x := start(t, 4, func(env *weir.Env, sink weir.Sink[rec]) {
			env.From("in", file.Lines(in.dir, file.Watch(time.Second))).Map("parse", parse).
				EventTime(timeOf, 0).Map("later", weir.Self[rec]).To("out", sink)
		})
		x.await("the job has a checkpoint", func() bool { return x.view().LastCheckpoint != nil })
		if notices := x.view().Notices; len(notices) > 0 {
			t.Errorf("before the first file: %+v", notices)
		}
		for round := range 3 {
			x.cluster.KillWorker(0)
			x.cluster.KillWorker(1)
			in.write(t, []rec{{Split: 2 * round}, {Split: 2*round + 1}})
			x.await("the files are read", func() bool { return len(x.output("out")) == 2*(round+1) })
		}
		j := x.view()
		if len(j.Notices) != 1 || len(j.Warnings) > 0 || !strings.Contains(j.Notices[0].Text, `: map "parse", event time "parse-time";`) {
			t.Errorf("notices %+v, warnings %+v", j.Notices, j.Warnings)
		}
	})
}
