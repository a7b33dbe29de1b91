//go:build cluster && servers

package web

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

// browser is a headless Chromium that shows either Weir's web UI or Flink's dashboard connected to
// a Weir cluster.
type browser struct {
	t       testing.TB
	address string // URL that start opens
	tab     context.Context

	mu       sync.Mutex
	pending  int      // number of the dashboard's REST calls in progress
	problems []string // failed REST calls and JavaScript errors
}

// newDashboard opens Flink's dashboard in a browser. Like a user's reverse proxy, it serves the
// dashboard's static files and forwards all other requests to /v1 on the JobManager at rest.
func newDashboard(t testing.TB, rest string) *browser {
	t.Helper()
	d := &browser{t: t}
	files := servers.FlinkDashboard(t)
	api := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: rest, Path: "/v1"})
	api.ModifyResponse = d.recordErrorResponse
	api.ErrorHandler = func(w http.ResponseWriter, r *http.Request, err error) {
		if r.Context().Err() == nil { // requests are cancelled when the browser leaves a page
			d.addProblem("%s %s: %v", r.Method, r.URL, err)
		}
		w.WriteHeader(http.StatusBadGateway)
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := strings.TrimPrefix(r.URL.Path, "/")
		if name == "" {
			name = "index.html"
		}
		if b, err := fs.ReadFile(files, name); err == nil {
			http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(b))
			return
		}
		d.addPending(1)
		defer d.addPending(-1)
		api.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	d.address = s.URL + "/"
	d.start()
	return d
}

// ignoredErrors identifies JavaScript errors that Flink's dashboard logs with any server. They
// occur when a page is left quickly, while its graph is still being animated or its editor laid
// out.
var ignoredErrors = []string{"from 'SVGLength'", "reading 'layout'"}

func (d *browser) addPending(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pending += n
}

func (d *browser) addProblem(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.problems = append(d.problems, fmt.Sprintf(format, args...))
}

// recordErrorResponse adds a problem if a REST response has an error status.
func (d *browser) recordErrorResponse(r *http.Response) error {
	if r.StatusCode < http.StatusBadRequest {
		return nil
	}
	b, err := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(b))
	d.addProblem("%s %s: %s: %s", r.Request.Method, r.Request.URL.RequestURI(), r.Status, b)
	return err
}

// start launches the browser, opens d.address, and records JavaScript errors as problems.
func (d *browser) start() {
	d.t.Helper()
	program, environ := servers.Chromium(d.t)
	allocated, end := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program),
		chromedp.Env(environ...), chromedp.NoSandbox, chromedp.UserDataDir(d.t.TempDir()), chromedp.WindowSize(1600, 1200))...)
	d.tab, _ = chromedp.NewContext(allocated) // the cleanup below calls chromedp.Cancel instead
	d.t.Cleanup(func() {
		if err := chromedp.Cancel(d.tab); err != nil {
			d.t.Errorf("end the browser: %v", err)
		}
		end()
	})
	err := chromedp.Listen(d.tab, func(event any) {
		switch e := event.(type) {
		case *runtime.EventExceptionThrown:
			d.addProblem("%v", &chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails})
		case *runtime.EventConsoleAPICalled:
			if e.Type != runtime.ConsoleAPICalledTypeError {
				return
			}
			var text []string
			for _, a := range e.Args {
				text = append(text, a.Description+string(a.Value))
			}
			all := strings.Join(text, " ")
			if !slices.ContainsFunc(ignoredErrors, func(s string) bool { return strings.Contains(all, s) }) {
				d.addProblem("console error: %s", all)
			}
		}
	})
	if err == nil {
		err = chromedp.Do(d.tab, chromedp.Navigate(d.address))
	}
	if err != nil {
		d.t.Fatalf("open %s: %v", d.address, err)
	}
}

// navigated matches Chromium's errors for a page that was replaced during a call.
var navigated = regexp.MustCompile(`target navigated or closed|context was destroyed|Cannot find (default execution )?context`)

// evaluate calls a JavaScript function in the page with one argument, and returns its result. The
// web UI navigates by itself when its JobManager is gone; the call is then repeated in the new page.
func evaluate[T any](t testing.TB, d *browser, function string, argument any) (result T) {
	t.Helper()
	b, err := json.Marshal(argument)
	if err != nil {
		t.Fatal(err)
	}
	call := chromedp.Evaluate[T](fmt.Sprintf("(%s)(%s)", function, b), chromedp.EvalAwaitPromise)
	harness.Until(t, "the browser stays on a page", func() bool {
		result, err = chromedp.Run(d.tab, call)
		return err == nil || !navigated.MatchString(err.Error())
	})
	if err != nil {
		t.Fatalf("evaluate %s: %v", function, err)
	}
	return result
}

// texts returns the text of each element that matches a selector. It converts non-breaking spaces
// to normal ones, because the dashboard's editor renders every space as non-breaking.
func (d *browser) texts(t testing.TB, selector string) []string {
	t.Helper()
	return evaluate[[]string](t, d, `selector => [...document.querySelectorAll(selector)].map(e => e.textContent.replaceAll('\u00a0', ' '))`, selector)
}

// expectation describes content that a page must show. At least minCount elements must match the
// selector, and each of the words must occur in the text of one of them.
type expectation struct {
	selector string
	minCount int
	words    []string
}

// awaitShown waits until the page meets an expectation.
func (d *browser) awaitShown(t testing.TB, p expectation) {
	t.Helper()
	var texts []string
	shown := false
	defer func() {
		if !shown {
			t.Logf("%d elements match: %.2000q", len(texts), texts)
		}
	}()
	harness.Until(t, fmt.Sprintf("the page shows %d of %s with %q", p.minCount, p.selector, p.words), func() bool {
		texts = d.texts(t, p.selector)
		all := strings.Join(texts, "\n")
		return len(texts) >= p.minCount && !slices.ContainsFunc(p.words, func(w string) bool {
			return !strings.Contains(all, w)
		})
	})
	shown = true
}

// click waits for an element that matches a selector and contains text, and clicks the first such
// element.
func (d *browser) click(t testing.TB, selector, text string) {
	t.Helper()
	harness.Until(t, fmt.Sprintf("there is a %s with %q to click on", selector, text), func() bool {
		return evaluate[bool](t, d, `([selector, text]) => {
			const found = [...document.querySelectorAll(selector)].find(e => e.textContent.includes(text))
			found?.click()
			return found !== undefined
		}`, []string{selector, text})
	})
}

// clickAt clicks at a position inside an element, such as a canvas. The coordinates x and y are
// fractions of the element's width and height.
func (d *browser) clickAt(t testing.TB, selector string, x, y float64) {
	t.Helper()
	at := evaluate[[]float64](t, d, `([selector, x, y]) => {
		const r = document.querySelector(selector).getBoundingClientRect()
		return [r.x + r.width * x, r.y + r.height * y]
	}`, []any{selector, x, y})
	if err := chromedp.Do(d.tab, chromedp.MouseClickXY(at[0], at[1])); err != nil {
		t.Fatalf("click on %s: %v", selector, err)
	}
}

// open navigates to a page by setting the URL fragment to path. It returns when the page has handled
// the change, so that the previous view can't meet the next expectation.
func (d *browser) open(t testing.TB, path string) {
	t.Helper()
	evaluate[chromedp.Void](t, d, `path => new Promise(done => {
		const before = location.hash
		addEventListener("hashchange", () => setTimeout(done), {once: true})
		location.hash = path
		if (location.hash === before) done()
	})`, path)
}

// currentPath returns the URL fragment of the current page, in the form that open accepts.
func (d *browser) currentPath(t testing.TB) string {
	t.Helper()
	return strings.TrimPrefix(evaluate[string](t, d, `() => location.hash`, nil), "#")
}

// watchReloads returns a function that fails the test if the current document has been replaced
// since. A page must not reload itself, because it would stay blank if no server responded just then.
func (d *browser) watchReloads(t testing.TB) (check func()) {
	t.Helper()
	const loadedAt = `() => performance.timeOrigin`
	first := evaluate[float64](t, d, loadedAt, nil)
	return func() {
		t.Helper()
		if evaluate[float64](t, d, loadedAt, nil) != first {
			t.Errorf("the page was loaded again, from %s", evaluate[string](t, d, `() => location.href`, nil))
		}
	}
}

// visit runs a subtest that opens the page parent/name and calls checkPage.
func (d *browser) visit(t *testing.T, parent, name string, want ...expectation) {
	t.Run(name, func(t *testing.T) {
		d.open(t, parent+"/"+name)
		d.checkPage(t, want)
	})
}

// clickAndCheck runs a subtest that clicks the first element that matches the selector and contains
// text, and then calls checkPage. An empty text matches any element.
func (d *browser) clickAndCheck(t *testing.T, selector, text string, want ...expectation) {
	t.Run(cmp.Or(text, "first"), func(t *testing.T) {
		d.click(t, selector, text)
		d.checkPage(t, want)
	})
}

// checkPage waits until the page meets all expectations, and checks that no problems occurred.
func (d *browser) checkPage(t testing.TB, want []expectation) {
	t.Helper()
	for _, p := range want {
		d.awaitShown(t, p)
	}
	d.checkNoProblems(t)
}

// checkNoProblems waits for pending REST calls to complete. It fails the test if the page shows an
// error notice, or if a problem was recorded since the previous check.
func (d *browser) checkNoProblems(t testing.TB) {
	t.Helper()
	harness.Until(t, "all REST calls of the page have completed", func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.pending == 0
	})
	for _, s := range d.texts(t, ".ant-notification-notice, .ant-alert-error, .ant-alert-warning") {
		t.Errorf("the page has a notice: %s", s)
	}
	// Close the notifications, because they would otherwise remain visible on the next page.
	evaluate[chromedp.Void](t, d, `selector => { document.querySelectorAll(selector).forEach(e => e.click()) }`,
		".ant-notification-notice-close")
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.problems {
		t.Error(s)
	}
	d.problems = nil
}

// clearProblems discards the recorded problems. Tests call it after a step that is expected to
// cause errors.
func (d *browser) clearProblems() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.problems = nil
}
