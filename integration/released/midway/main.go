// Command midway has one small job for each kind of unfinished work that a checkpoint can contain.
// The flag --scene selects the job, and --stall keeps the job from finishing that work.
//
// The program is built both with a release and with the current code. Its behavior must not change,
// because snapshots of it are stored as test data (see package released).
package main

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/window"
)

func main() { weir.Main(build) }

// options are the flags of the program.
type options struct {
	dir      string
	stall    bool
	reloaded bool
}

func build(env *weir.Env) error {
	var o options
	flags := flag.NewFlagSet("midway", flag.ContinueOnError)
	scene := flags.String("scene", "", "`name` of the job")
	flags.StringVar(&o.dir, "dir", "", "`folder` with the input and the results")
	flags.BoolVar(&o.stall, "stall", false, "stop or slow down in the middle of the work")
	flags.BoolVar(&o.reloaded, "reloaded", false, "read the table of the view as it is at its second load")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	var lines *weir.Stream[string]
	switch *scene {
	case "timers":
		lines = dueTimers(env, o)
	case "ended":
		lines = endedSubtasks(env, o)
	case "calls":
		lines = openCalls(env, o)
	case "versions":
		lines = temporalJoin(env, o)
	case "watch":
		lines = env.From("files", file.Lines(filepath.Join(o.dir, "input"), file.Watch(50*time.Millisecond)))
	case "transaction", "reload":
		buildView(env, o)
		return nil
	default:
		return fmt.Errorf("there is no scene %q", *scene)
	}
	lines.To("out", file.LineSink(filepath.Join(o.dir, "results")))
	return nil
}

// pause makes an operator of a stalling job slow. It must not block, or no barrier would pass.
func (o options) pause() {
	if o.stall {
		time.Sleep(50 * time.Millisecond)
	}
}

// rate makes a source of a stalling job so slow that the checkpoint comes before the end of the input.
func (o options) rate() generator.Option {
	if o.stall {
		return generator.Rate(20)
	}
	return generator.Rate(10_000)
}

func identity(i uint64) uint64 { return i }

// timeOf returns the event time of number i, which is i seconds after the epoch.
func timeOf(i uint64) time.Time { return time.Unix(int64(i), 0) }

// dueTimers sets a timer for each number, and counts the numbers of each key in windows. Each
// watermark makes many timers and windows due, and the next numbers queue up while those fire.
func dueTimers(env *weir.Env, o options) *weir.Stream[string] {
	keyed := env.From("numbers", generator.Range(6000, identity, generator.Rate(2000), generator.Interleaved())).
		EventTime(timeOf, time.Second).
		KeyBy(func(i uint64) uint64 { return i % 50 })
	alarms := keyed.Process("alarms", func(*weir.Setup) *alarms { return &alarms{o} })
	counts := keyed.Window(window.Tumbling(100*time.Second)).
		Fold("windows", 0, func(n int, _ uint64) int { return n + 1 }, func(key uint64, w window.Span, n int) string {
			o.pause()
			return fmt.Sprint("window ", key, w.Start/1000, n)
		})
	return alarms.Union(counts)
}

// alarms emits a line when the watermark has passed a number.
type alarms struct{ options }

// Process implements weir.Processor.
func (*alarms) Process(c *weir.Ctx[uint64], i uint64, _ *weir.Collector[string]) error {
	c.TimerAt(timeOf(i))
	return nil
}

// OnTimer emits the key and the number.
func (a *alarms) OnTimer(c *weir.Ctx[uint64], out *weir.Collector[string]) error {
	a.pause()
	at, _ := c.Timer()
	out.Emit(fmt.Sprint("timer ", c.Key(), at.Unix()))
	return nil
}

// endedSubtasks counts the numbers of each key, and emits the counts at the end of the input. Only
// key 0 is slow, so the subtasks without that key end long before the one that has it.
func endedSubtasks(env *weir.Env, o options) *weir.Stream[string] {
	return env.From("numbers", generator.Range(2000, identity)).
		KeyBy(func(i uint64) uint64 { return max(i, 1000) % 20 }).
		Fold("counts", 0, func(n int, i uint64) int {
			if i < 1000 {
				o.pause()
			}
			return n + 1
		}, func(key uint64, n int) string { return fmt.Sprint(key, n) }, weir.AtEnd)
}

// openCalls squares numbers in asynchronous calls. In a stalling job, every tenth call never returns.
func openCalls(env *weir.Env, o options) *weir.Stream[string] {
	return env.From("numbers", generator.Range(1000, identity, o.rate(), generator.Interleaved())).
		EventTime(timeOf, time.Second).
		AsyncMap("squares", func(ctx context.Context, i uint64) (string, error) {
			if o.stall && i%10 == 0 {
				<-ctx.Done()
				return "", ctx.Err()
			}
			return fmt.Sprint(i, i*i), nil
		}, weir.Timeout(0))
}

// temporalJoin joins each number with the newest version of its key. A key gets a version each 20
// seconds of event time. The versions are read immediately, so most of them are ahead of the watermark.
func temporalJoin(env *weir.Env, o options) *weir.Stream[string] {
	keyOf := func(i uint64) uint64 { return i % 5 }
	numbers := env.From("numbers", generator.Range(1000, identity, o.rate(), generator.Interleaved())).
		EventTime(timeOf, 10*time.Second)
	versions := env.From("versions", generator.Range(250, func(i uint64) uint64 { return i/5*20 + i%5 }), weir.Parallelism(1)).
		EventTime(timeOf, time.Second)
	return numbers.KeyBy(keyOf).TemporalJoin(versions.KeyBy(keyOf)).
		Apply("joined", func(i, version uint64) string { return fmt.Sprint(i, version) })
}
