// Command topn lists the most popular pages of each minute. It counts the views of each
// page in a window, and then ranks the counts of each window. Run it with `go run
// ./examples/topn`, or on a cluster with `weir run ./examples/topn`.
//
// Both steps run in all subtasks: the counts are divided by page, the rankings by window.
// Records are already counted in the subtasks that read them, so only few counts are sent
// for the ranking.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/window"
)

// View is a view of a page.
type View struct {
	Page string
	At   time.Time
}

// Count is the number of views of a page in the window that ends at End.
type Count struct {
	Page  string
	Views int64
	End   time.Time
}

// Ranking has the most popular pages of a window, the most popular first.
type Ranking struct {
	End time.Time
	Top []Count
}

// String returns the text that Print prints.
func (r Ranking) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "until %s:", r.End.UTC().Format(time.TimeOnly))
	for i, c := range r.Top {
		fmt.Fprintf(&b, " %d. %s (%d)", i+1, c.Page, c.Views)
	}
	return b.String()
}

const size = time.Minute

func main() { weir.Main(build, weir.Checkpoint(time.Second)) }

func build(env *weir.Env) error {
	fs := flag.NewFlagSet("topn", flag.ContinueOnError)
	views := fs.Int64("views", 100_000, "`number` of views; -1 means no limit")
	n := fs.Int("top", 3, "`number` of pages in a ranking")
	if err := env.ParseFlags(fs); err != nil {
		return err
	}
	env.From("views", generator.Range(*views, view, generator.Interleaved())).
		EventTime(func(v View) time.Time { return v.At }, time.Second).
		KeyBy(func(v View) string { return v.Page }).
		Window(window.Tumbling(size)).
		Fold("count", int64(0), func(n int64, _ View) int64 { return n + 1 },
			func(page string, w window.Span, n int64) Count { return Count{page, n, w.EndTime()} },
			weir.Merge(func(a, b int64) int64 { return a + b })).
		// The event time of a count is the last ms of its window, so this window gets all
		// counts of one minute.
		KeyBy(func(c Count) time.Time { return c.End }).
		Window(window.Tumbling(size)).
		Fold("rank", []Count{}, func(top []Count, c Count) []Count { return best(*n, append(top, c)) },
			func(end time.Time, _ window.Span, top []Count) Ranking { return Ranking{end, top} },
			weir.Merge(func(a, b []Count) []Count { return best(*n, append(a, b...)) })).
		Print()
	return nil
}

// view returns the i-th view, 10 ms after the one before. The popular pages change each
// minute.
func view(i uint64) View {
	at := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC).Add(time.Duration(i) * 10 * time.Millisecond)
	return View{fmt.Sprintf("/page/%d", (i*i+i/6000)%23), at}
}

// best returns the n pages with the most views. Pages with the same number are sorted by
// name.
func best(n int, all []Count) []Count {
	slices.SortFunc(all, func(a, b Count) int {
		return cmp.Or(-cmp.Compare(a.Views, b.Views), cmp.Compare(a.Page, b.Page))
	})
	return all[:min(n, len(all))]
}
