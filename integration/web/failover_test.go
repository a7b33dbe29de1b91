//go:build cluster && servers

package web

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// TestPageFailover checks that the web UI moves to a JobManager that was started after the page was
// opened. The page must learn of that JobManager without a reload, and while it stays on one view.
func TestPageFailover(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{JobManagers: 2, Etcd: true, Late: true})
	startJobManager(t, c, 0)
	d := openPage(t, c.REST[0])
	checkNoReload := d.watchReloads(t)
	d.awaitShown(t, expectation{".live", 1, []string{c.REST[0] + " leads", "live"}})
	d.open(t, "/taskmanagers")
	d.awaitProbers(t, 1)

	startJobManager(t, c, 1)
	d.awaitProbers(t, 2)
	checkNoReload()

	c.JobManagers[0].Kill(t)
	d.awaitShown(t, expectation{".live", 1, []string{c.REST[1] + " leads", "live"}})
	if at, want := evaluate[string](t, d, `() => location.href`, nil), "http://"+c.REST[1]+"/#/taskmanagers"; at != want {
		t.Errorf("the page is at %s, want %s", at, want)
	}
	d.clearProblems() // requests fail while there is no leader
}

// TestPageFailoverWithoutLeader checks that the web UI also moves if it has never seen a leader.
func TestPageFailoverWithoutLeader(t *testing.T) {
	t.Parallel()
	f := newFront(t)
	f.noLeader.Store(true)
	d := openPage(t, f.Listener.Addr().String())
	d.awaitShown(t, expectation{".stale", 1, []string{"503"}})
	d.awaitProbers(t, 1)
	f.Close()
	d.awaitShown(t, expectation{".live", 1, []string{"leads", "live"}})
}

// front is a reverse proxy to a JobManager. It stands for a standby that forwards the page's requests.
type front struct {
	*httptest.Server
	noLeader atomic.Bool  // if set, /live is refused
	streams  atomic.Int32 // the number of requests for /live so far
}

// newFront starts a JobManager, and a front for it.
func newFront(t *testing.T) *front {
	t.Helper()
	c := harness.NewCluster(t, harness.Layout{Etcd: true, Late: true})
	startJobManager(t, c, 0)
	f := &front{}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.REST[0]})
	f.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/live" {
			f.streams.Add(1)
			if f.noLeader.Load() {
				w.Header().Set(api.JobManagersHeader, c.REST[0])
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(f.Close)
	return f
}

// TestPageStays checks that the web UI does not leave a standby or a proxy that still responds, however
// often the death of a leader breaks the stream of events.
func TestPageStays(t *testing.T) {
	t.Parallel()
	f := newFront(t)
	d := openPage(t, f.Listener.Addr().String())
	d.awaitProbers(t, 1)
	stays := func() bool { return evaluate[string](t, d, `() => location.origin`, nil) == f.URL }
	for broken := 1; broken <= 4; broken++ {
		d.awaitShown(t, expectation{".live", 1, []string{"leads", "live"}})
		before := f.streams.Load()
		f.CloseClientConnections()
		harness.Until(t, "the page opens a new stream", func() bool { return f.streams.Load() > before || !stays() })
		if !stays() {
			t.Fatalf("the page has moved after %d broken streams", broken)
		}
	}
}

// TestPagePausedAndLost checks that a paused page resumes by itself, as it says, after it could not
// load a view.
func TestPagePausedAndLost(t *testing.T) {
	t.Parallel()
	f := newFront(t)
	d := openPage(t, f.Listener.Addr().String())
	d.awaitShown(t, expectation{".live", 1, []string{"leads", "live"}})
	d.click(t, ".live button", "Pause")
	d.awaitShown(t, expectation{".live", 1, []string{"paused"}})
	f.noLeader.Store(true)
	d.open(t, "/taskmanagers")
	d.awaitShown(t, expectation{".stale", 1, []string{"resumes by itself"}})
	f.noLeader.Store(false)
	d.awaitShown(t, expectation{".live", 1, []string{"leads", "live"}})
}

// startJobManager starts JobManager i, and waits until the first JobManager lists it in its responses.
func startJobManager(t *testing.T, c *harness.Cluster, i int) {
	t.Helper()
	c.JobManagers[i].Start(t)
	harness.Until(t, "the first JobManager lists "+c.REST[i], func() bool {
		r, err := http.Get("http://" + c.REST[0] + "/overview")
		if err != nil {
			return false
		}
		r.Body.Close()
		return strings.Contains(r.Header.Get(api.JobManagersHeader), c.REST[i])
	})
}

// awaitProbers waits until the page has fetched the script of its n-th probing web worker.
func (d *browser) awaitProbers(t *testing.T, n int) {
	t.Helper()
	harness.Until(t, fmt.Sprintf("the page has fetched probe.js %d times", n), func() bool {
		return evaluate[int](t, d, `() => performance.getEntriesByName(new URL("page/probe.js", document.baseURI).href).length`, nil) >= n
	})
}
