// Command alerts reports machines that have been too hot for some time. It shows how to set
// and delete event-time timers. Run it with `go run ./examples/alerts`, or on a cluster
// with `weir run ./examples/alerts`.
//
// Readings come from a generator. A machine is reported once when it has been above --limit
// for longer than --hold without a break, and can only be reported again after it has
// cooled down. Readings may be far ahead of the watermark, so the reading that ends a hot
// period may be processed before the timer fires. Process and OnTimer therefore both check
// the time, and the alerts are the same in either case.
package main

import (
	"flag"
	"fmt"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
)

// Reading is the temperature of a machine at a certain time.
type Reading struct {
	Machine string
	Celsius int64
	At      time.Time
}

// Alert says that a machine has been too hot since a certain time.
type Alert struct {
	Machine string
	Since   time.Time
}

// String returns the text that Print prints.
func (a Alert) String() string {
	return fmt.Sprintf("%s is too hot since %s", a.Machine, a.Since.UTC().Format(time.TimeOnly))
}

func main() { weir.Main(build, weir.Checkpoint(time.Second)) }

func build(env *weir.Env) error {
	fs := flag.NewFlagSet("alerts", flag.ContinueOnError)
	readings := fs.Int64("readings", 3600, "`number` of readings; -1 means no limit")
	limit := fs.Int64("limit", 90, "highest normal temperature in `degrees`")
	hold := fs.Duration("hold", time.Minute, "how `long` a machine may be too hot")
	if err := env.ParseFlags(fs); err != nil {
		return err
	}
	// One reader keeps the readings of a machine in order, which the operator relies on.
	env.From("readings", generator.Range(*readings, reading, generator.Interleaved()), weir.Parallelism(1)).
		EventTime(func(r Reading) time.Time { return r.At }, 10*time.Second).
		KeyBy(func(r Reading) string { return r.Machine }).
		Process("alerts", func(s *weir.Setup) *watch { return newWatch(s, *limit, *hold) }).
		Print()
	return nil
}

// reading returns readings of six machines in turn, a second apart. Machine m is hot for a
// little longer than m half minutes in every ten minutes.
func reading(i uint64) Reading {
	at := time.Date(2026, 1, 1, 6, 0, 0, 0, time.UTC).Add(time.Duration(i) * time.Second)
	m := int64(i % 6)
	r := Reading{Machine: fmt.Sprintf("machine-%d", m), Celsius: 70 + int64(i%13), At: at}
	if at.Sub(at.Truncate(10*time.Minute)) <= time.Duration(m)*30*time.Second {
		r.Celsius += 25
	}
	return r
}

// watch stores for each machine since when it has been too hot.
type watch struct {
	limit int64
	hold  time.Duration
	since *weir.Value[time.Time]
	known *weir.Value[bool] // the machine was reported
}

func newWatch(s *weir.Setup, limit int64, hold time.Duration) *watch {
	return &watch{limit, hold, s.Value[time.Time]("since"), s.Value[bool]("known")}
}

// Process sets a timer when a machine gets too hot, and deletes it when the machine cools
// down.
func (w *watch) Process(c *weir.Ctx[string], r Reading, out *weir.Collector[Alert]) error {
	since, hot := w.since.Get()
	switch {
	case r.Celsius > w.limit && !hot:
		w.since.Set(r.At)
		c.TimerAt(r.At.Add(w.hold))
	case r.Celsius <= w.limit && hot:
		if _, known := w.known.Get(); !known && r.At.Sub(since) > w.hold {
			out.Emit(Alert{c.Key(), since})
		}
		c.DeleteTimer(since.Add(w.hold))
		w.since.Clear()
		w.known.Clear()
	}
	return nil
}

// OnTimer reports a machine that has not cooled down in the meantime.
func (w *watch) OnTimer(c *weir.Ctx[string], out *weir.Collector[Alert]) error {
	since, _ := w.since.Get()
	out.Emit(Alert{c.Key(), since})
	w.known.Set(true)
	return nil
}
