//go:build cluster && servers

package web

import (
	"context"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

// closedBoxes are the boxes of the job in jobs/shop/rentals.go. The program has named one join "till #1".
var closedBoxes = []string{
	"database", "payments", "rentals", "inventory", "films", "categories", "staff", "stores", "cities",
	"paid-rentals", "paid-copies", "paid-films", "film-sales", "by-category",
	"managers", "till #1", "store-sales", "city-sales", "by-city", "reports",
}

// checkGraphOfViews checks the graph of a job with eight tables and two views, of which one join is slow.
func (d *browser) checkGraphOfViews(t *testing.T, c *harness.Cluster) {
	id := c.Submit("-p", "2", shop(t), "--", "-name", "video-store", "-rentals", "-trouble", "slow-join", "-rate", "1000")
	defer c.Must("cancel", id)
	defer d.resize(t, 1280, 860)
	for _, check := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"boxes", d.checkBoxes}, {"keys", d.checkGraphKeys}, {"figures", d.checkFiguresOfJoin},
		{"fit", d.checkFit}, {"zoom", d.checkZoom},
	} {
		t.Run(check.name, func(t *testing.T) {
			d.resize(t, 1280, 860)
			d.open(t, "/jobs/"+id)
			d.awaitBoxes(t, closedBoxes)
			check.run(t)
			d.checkNoProblems(t)
		})
	}
}

// checkBoxes opens and closes a join with the mouse, and follows the link to a stage that limits the job.
func (d *browser) checkBoxes(t *testing.T) {
	d.awaitShown(t, expectation{".stages .chained", 3, []string{"not-free", "write-category", "write-city"}})
	d.awaitShown(t, expectation{".facts", 1, []string{"state in memory"}})
	d.awaitShown(t, expectation{"p.note", 1, []string{"of state in storage"}})
	d.awaitShown(t, expectation{".stages > .node.limit", 1, []string{"store-sales"}})

	d.clickAt(t, ".stages:has([title='till #1']) > button", 0.5, 0.5)
	d.awaitBoxes(t, opened("till #1", "staff-sales#route", "staff-sales#match", "staff-sales"))
	d.clickAt(t, ".frame > button", 0.5, 0.5)
	d.awaitBoxes(t, closedBoxes)

	d.click(t, bottleneckNote+" a", "Look at store-sales#match")
	d.awaitBoxes(t, opened("store-sales", "store-sales#route", "store-sales#match", "store-sales"))
	d.awaitShown(t, expectation{".frame .node.limit[aria-current]", 1, []string{"store-sales#match"}})
	d.awaitShown(t, expectation{"section[aria-label='Operator store-sales#match'] tbody tr", 2, nil})
	evaluate[chromedp.Void](t, d, `source => { (0, eval)(source) }`, servers.Axe(t))
	d.checkAccessible(t)
	d.saveScreenshot(t, "views")
}

// checkGraphKeys opens a grouping with the keyboard, moves to its stages, and closes it again.
func (d *browser) checkGraphKeys(t *testing.T) {
	stages := opened("by-city", "by-city#route", "by-city")
	evaluate[chromedp.Void](t, d, `() => document.querySelector(".stages:has([title=by-city]) > button").focus()`, nil)
	d.press(t, kb.Enter)
	d.awaitBoxes(t, stages)
	d.press(t, " ")
	d.awaitBoxes(t, closedBoxes)
	d.press(t, kb.Enter)
	d.awaitBoxes(t, stages)
	d.press(t, kb.ArrowDown)
	d.awaitShown(t, expectation{".frame .node:focus", 1, []string{"by-city#route"}})
	d.press(t, kb.ArrowRight)
	d.awaitShown(t, expectation{".frame .node:focus .chained", 1, []string{"write-city"}})
	d.press(t, kb.Escape)
	d.awaitBoxes(t, closedBoxes)
	d.awaitShown(t, expectation{".stages > .node:focus", 1, []string{"by-city"}})
}

// checkFiguresOfJoin compares the table's row of a join with the rows of its stages and of its right table.
func (d *browser) checkFiguresOfJoin(t *testing.T) {
	d.click(t, ".choice button", "Table")
	d.click(t, "td button", "store-sales")
	var rows []map[string]float64
	harness.Until(t, "records pass through all stages of the join", func() bool {
		rows = evaluate[[]map[string]float64](t, d, `() => {
			const units = {k: 1000, KiB: 1024, MiB: 1024 * 1024}
			const number = ([digits, unit]) => parseFloat(digits.replaceAll(",", "")) * (units[unit] ?? 1) || 0
			return [...document.querySelectorAll("table[aria-label=Operators] tbody tr")].filter(r => r.textContent.startsWith("store"))
				.map(r => Object.fromEntries([...r.cells].map(c => [c.dataset.name, number(c.textContent.split(" "))])))
		}`, nil)
		return len(rows) == 5 && !slices.ContainsFunc(rows, func(r map[string]float64) bool { return r["written/s"] < 3 })
	})
	stores, whole, route, match, last := rows[0], rows[1], rows[2], rows[3], rows[4]
	highest := func(column string) float64 { return max(route[column], match[column], last[column]) }
	const state = "state in memory"
	for column, want := range map[string]float64{
		"read/s": route["read/s"] + stores["written/s"], "written/s": last["written/s"], "subtasks": 2,
		"busy": highest("busy"), "busiest subtask": highest("busiest subtask"), "back pressure": highest("back pressure"),
		state: route[state] + match[state] + last[state],
	} {
		rounding := map[string]float64{"read/s": 1.5, state: 0.06 * want}[column]
		if got, ok := whole[column]; !ok || math.Abs(got-want) > rounding {
			t.Errorf("the join has %v in the column %q, want %v; rows: %v", got, column, want, rows)
		}
	}
}

// checkFit checks that all boxes are visible without scrolling, in windows of several sizes.
func (d *browser) checkFit(t *testing.T) {
	for _, size := range [][2]int64{{1280, 720}, {1920, 1080}, {1920, 720}, {700, 1000}, {2560, 1440}} {
		d.resize(t, size[0], size[1])
		d.awaitTrue(t, fmt.Sprintf("the graph fits a window of %v", size), graphFits)
	}
}

// graphFits is true if each box is inside the window and the graph's element, and the boxes use most of the width or the height.
const graphFits = `() => {
	const graph = document.querySelector(".graph").getBoundingClientRect()
	const boxes = [...document.querySelectorAll(".node")].map(e => e.getBoundingClientRect())
	const [left, top] = ["left", "top"].map(side => Math.min(...boxes.map(b => b[side])))
	const [right, bottom] = ["right", "bottom"].map(side => Math.max(...boxes.map(b => b[side])))
	return left >= graph.left && top >= graph.top && right <= Math.min(graph.right, innerWidth) &&
		bottom <= graph.bottom && bottom + scrollY <= innerHeight && (right - left > 0.9 * graph.width || bottom + scrollY > innerHeight - 80)
}`

// checkZoom enlarges and drags the graph, and checks that updates of the page change neither that nor an open box.
func (d *browser) checkZoom(t *testing.T) {
	d.click(t, ".stages > button", "managers")
	boxes := opened("managers", "managers#route", "managers#match", "managers")
	d.awaitBoxes(t, boxes)
	d.awaitTrue(t, "the graph fits", graphFits)
	d.click(t, ".choice button", "100 %")
	d.awaitTrue(t, "a box has its full size", `() => document.querySelector(".node").getBoundingClientRect().width === 200`)
	d.press(t, "+")
	d.awaitTrue(t, "a box is enlarged", `() => document.querySelector(".node").getBoundingClientRect().width > 250`)

	// The left upper corner of the graph has no box.
	at := evaluate[[]float64](t, d, `() => {
		const graph = document.querySelector(".graph")
		graph.scrollTo(0, 0)
		return [graph.getBoundingClientRect().x + 100, graph.getBoundingClientRect().y + 60]
	}`, nil)
	d.mouse(t, input.DispatchMouseEventTypeMousePressed, at[0], at[1])
	d.mouse(t, input.DispatchMouseEventTypeMouseMoved, at[0]-80, at[1]-40)
	d.mouse(t, input.DispatchMouseEventTypeMouseReleased, at[0]-80, at[1]-40)
	const dragged = `() => {
		const graph = document.querySelector(".graph")
		return graph.scrollLeft === 80 && graph.scrollTop === 40 && document.querySelector(".node").getBoundingClientRect().width > 250
	}`
	d.awaitTrue(t, "the graph has followed the mouse", dragged)
	for range 2 {
		before := d.texts(t, ".facts")
		harness.Until(t, "the page is updated", func() bool { return !slices.Equal(d.texts(t, ".facts"), before) })
	}
	if !evaluate[bool](t, d, dragged, nil) {
		t.Error("an update has changed the scale or the position of the graph")
	}
	d.awaitBoxes(t, boxes)
	d.click(t, ".choice button", "Fit")
	d.awaitTrue(t, "the graph fits again", graphFits)
}

// opened returns closedBoxes with these stages in place of one box.
func opened(box string, stages ...string) []string {
	i := slices.Index(closedBoxes, box)
	return slices.Concat(closedBoxes[:i], stages, closedBoxes[i+1:])
}

// awaitBoxes waits until the graph has exactly the boxes with these titles.
func (d *browser) awaitBoxes(t *testing.T, want []string) {
	t.Helper()
	var got []string
	defer func() {
		if !slices.Equal(got, want) {
			t.Logf("the graph has %q", got)
		}
	}()
	harness.Until(t, fmt.Sprintf("the graph has %q", want), func() bool {
		got = d.texts(t, ".node .title")
		return slices.Equal(got, want)
	})
}

// awaitTrue waits until a JavaScript function returns true.
func (d *browser) awaitTrue(t *testing.T, what, function string) {
	t.Helper()
	harness.Until(t, what, func() bool { return evaluate[bool](t, d, function, nil) })
}

func (d *browser) resize(t *testing.T, width, height int64) {
	t.Helper()
	if err := chromedp.Do(d.tab, chromedp.EmulateViewport(width, height)); err != nil {
		t.Fatal(err)
	}
}

func (d *browser) press(t *testing.T, key string) {
	t.Helper()
	if err := chromedp.Do(d.tab, chromedp.KeyEvent(key)); err != nil {
		t.Fatal(err)
	}
}

// mouse sends an event of the mouse, whose left button is down until it is released.
func (d *browser) mouse(t *testing.T, kind input.DispatchMouseEventType, x, y float64) {
	t.Helper()
	_, err := chromedp.Run(d.tab, func(ctx context.Context, target *chromedp.Target) (cdp.Empty, error) {
		return cdp.Call(ctx, target, input.DispatchMouseEvent, input.DispatchMouseEventParams{Type: kind, X: x, Y: y, Button: input.MouseButtonLeft})
	})
	if err != nil {
		t.Fatal(err)
	}
}
