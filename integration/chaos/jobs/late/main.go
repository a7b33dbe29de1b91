// Command late is a job without a mistake for the tests of `weir chaos`. It counts the clicks of each
// page in windows of ten seconds. Some clicks are delayed by more than the bound, so the counts depend
// on when watermarks are sent.
package main

import (
	"flag"
	"fmt"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/window"
)

// Click is a visit of a page.
type Click struct {
	Page string
	At   time.Time
}

// Count is the number of clicks on a page in the window that begins at Second.
type Count struct {
	Page           string
	Second, Clicks int64
}

func main() { weir.Main(build) }

func build(env *weir.Env) error {
	fs := flag.NewFlagSet("late", flag.ContinueOnError)
	lateness := fs.Duration("lateness", 0, "allowed lateness of the windows")
	process := fs.Bool("process", false, "keep the clicks of a window, instead of their number")
	if err := env.ParseFlags(fs); err != nil {
		return err
	}
	pages := env.FromSlice("clicks", clicks()).
		EventTime(func(c Click) time.Time { return c.At }, time.Second).
		KeyBy(func(c Click) string { return c.Page })
	count := func(n int64, _ Click) int64 { return n + 1 }
	pages.Fold("total", int64(0), count, func(page string, n int64) Count { return Count{Page: page, Clicks: n} }, weir.AtEnd).Discard("totals")

	late := weir.NewTag[Click]("late")
	windows := pages.Window(window.Tumbling(10 * time.Second)).Lateness(*lateness).LateTo(late)
	var counts *weir.Stream[Count]
	if *process {
		counts = windows.Process("count", func(*weir.Setup) counter { return counter{} })
	} else {
		counts = windows.Fold("count", int64(0), count, func(page string, w window.Span, n int64) Count { return Count{page, w.Start / 1000, n} })
	}
	counts.Discard("counts")
	counts.Side(late).Discard("late-clicks")
	return nil
}

// clicks returns ten clicks for each second. One in 23 is delayed by up to a minute.
func clicks() (all []Click) {
	for i := range int64(6000) {
		at := time.UnixMilli(100_000 + 100*i)
		if i%23 == 0 {
			at = at.Add(-time.Duration(i%60) * time.Second)
		}
		all = append(all, Click{fmt.Sprint("page-", i%12), at})
	}
	return all
}

type counter struct{}

func (counter) Process(c *weir.Ctx[string], w window.Span, all []window.Element[Click], out *weir.Collector[Count]) error {
	out.Emit(Count{c.Key(), w.Start / 1000, int64(len(all))})
	return nil
}
