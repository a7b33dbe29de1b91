//go:build cluster && servers

package web

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// TestPageFailover checks that the web UI moves to a JobManager that was started after the page was
// opened, and that the page does not reload itself to learn of that JobManager.
func TestPageFailover(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{JobManagers: 2, Etcd: true, Late: true})
	startJobManager(t, c, 0)
	d := openPage(t, c.REST[0])
	checkNoReload := d.watchReloads(t)
	d.awaitShown(t, expectation{".live", 1, []string{c.REST[0] + " leads", "live"}})
	d.awaitProbers(t, 1)

	startJobManager(t, c, 1)
	d.open(t, "/taskmanagers")
	d.awaitProbers(t, 2)
	checkNoReload()

	c.JobManagers[0].Kill(t)
	d.awaitShown(t, expectation{".live", 1, []string{c.REST[1] + " leads", "live"}})
	if at, want := evaluate[string](t, d, `() => location.href`, nil), "http://"+c.REST[1]+"/#/taskmanagers"; at != want {
		t.Errorf("the page is at %s, want %s", at, want)
	}
	d.clearProblems() // requests fail while there is no leader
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
