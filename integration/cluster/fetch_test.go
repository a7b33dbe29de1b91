//go:build cluster

package cluster

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/base/advice"
)

// gatedCluster has a count job whose checkpoints are in a bucket. The test decides when downloads of
// state may proceed.
type gatedCluster struct {
	*harness.Cluster
	id string

	mu   sync.Mutex
	open chan struct{} // closed while downloads proceed
	// downloads counts the requests for files of state, by access key, path and range.
	downloads map[string]int
	// uploaded has the sizes of these files, and downloaded the bytes that were read of each, by path.
	uploaded, downloaded map[string]int64
}

// newGatedCluster starts the job with two subtasks on four TaskManagers, and holds all downloads.
func newGatedCluster(t *testing.T) *gatedCluster {
	g := newGatedLayout(t)
	g.Start()
	g.id = g.StartCount(2000, "-D", "execution.checkpointing.data-inline-threshold=1b")
	g.AwaitCheckpoints(g.id, 2)
	return g
}

// newGatedLayout is like newGatedCluster, but starts no process.
func newGatedLayout(t *testing.T) *gatedCluster {
	t.Parallel()
	g := &gatedCluster{open: make(chan struct{}), downloads: map[string]int{}, uploaded: map[string]int64{}, downloaded: map[string]int64{}}
	bucket, err := url.Parse(servers.NewFakeS3(t).Endpoint)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(bucket)
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.ModifyResponse = func(r *http.Response) error {
		if path := r.Request.URL.Path; r.StatusCode == http.StatusPartialContent && strings.Contains(path, "/shared/") {
			_, size, _ := strings.Cut(r.Header.Get("Content-Range"), "/")
			g.mu.Lock()
			defer g.mu.Unlock()
			g.downloaded[path] += r.ContentLength
			g.uploaded[path], _ = strconv.ParseInt(size, 10, 64)
		}
		return nil
	}
	gate := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/shared/") {
			key, _, _ := strings.Cut(r.Header.Get("Authorization"), "/")
			g.mu.Lock()
			g.downloads[key+" "+r.URL.Path+" "+r.Header.Get("Range")]++
			open := g.open
			g.mu.Unlock()
			select {
			case <-open:
			case <-r.Context().Done():
			}
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(gate.Close)
	g.Cluster = harness.NewCluster(t, harness.Layout{
		TaskManagers: 4, Late: true, Settings: []string{"taskmanager.drain-timeout=1h", "execution.checkpointing.dir=s3://weir/checkpoints"},
		Env: []string{
			"AWS_ENDPOINT_URL_S3=" + gate.URL, "AWS_REGION=us-east-1", "AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test",
			"AWS_EC2_METADATA_DISABLED=true",
		},
	})
	return g
}

// allow lets downloads proceed until the returned function is called.
func (g *gatedCluster) allow() (blockAgain func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	close(g.open)
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.open = make(chan struct{})
	}
}

// awaitFetch waits until the job's next hosts have bytes to fetch, and checks that it runs on meanwhile.
func (g *gatedCluster) awaitFetch(before *api.Job) {
	g.T.Helper()
	g.AwaitJob(before.ID, "fetches its state", func(j *api.Job) bool {
		return j.Fetch != nil && j.Fetch.RemainingBytes > 0 && !j.Fetch.Deployed
	})
	g.CheckUnharmed(before, "the fetch")
}

// awaitMove waits until the job runs in a later deployment, and checks that it has got there with all its
// state, and without a failure.
func (g *gatedCluster) awaitMove(before *api.Job) *api.Job {
	g.T.Helper()
	j := g.AwaitJob(before.ID, "has moved", func(j *api.Job) bool {
		return j.Incarnation > before.Incarnation && harness.IsRunning(j) && j.Fetch == nil
	})
	if events := g.Must("events", j.ID).Stdout; j.Restarts > 0 || strings.Contains(events, "before all of its state") {
		g.T.Errorf("%d restarts; events:\n%s", j.Restarts, events)
	}
	return j
}

// slotsOf returns the TaskManager of each slot of the job.
func slotsOf(j *api.Job) []string {
	slots := map[int]string{}
	for _, v := range j.Vertices {
		for _, s := range v.Subtasks {
			slots[s.Index] = s.TaskManagerID
		}
	}
	var all []string
	for _, i := range slices.Sorted(maps.Keys(slots)) {
		all = append(all, slots[i])
	}
	return all
}

// TestDrainFetchesFirst drains one TaskManager by command, across a change of the leader, and one by a signal.
func TestDrainFetchesFirst(t *testing.T) {
	g := newGatedCluster(t)
	j := g.Describe(g.id)
	drained := slotsOf(j)[0]
	drain := g.Begin("cluster", "drain", drained)
	g.awaitFetch(j)
	if text := g.Must("describe", g.id).Stdout; !strings.Contains(text, "while its next hosts fetch its state") {
		t.Errorf("describe does not show the fetch:\n%s", text)
	}
	g.JobManagers[0].Kill(t)
	g.JobManagers[0].Start(t)
	g.awaitFetch(j)
	blockAgain := g.allow()
	if r := drain.Await(); r.Code != 0 || !strings.Contains(r.Stderr, " remain.") || strings.Contains(r.Stderr, "Lower the parallelism") {
		t.Errorf("drain: %v", r)
	}
	if j = g.awaitMove(j); slices.Contains(slotsOf(j), drained) {
		t.Errorf("the job runs on %v", slotsOf(j))
	}

	blockAgain()
	stopped := g.TaskManagerOf(j)
	stopped.Signal(t, syscall.SIGTERM)
	g.awaitFetch(j)
	g.allow()
	if code := stopped.Await(t); code != 0 {
		t.Errorf("the TaskManager has exited with %d", code)
	}
	g.awaitMove(j)
	g.FinishCount(g.id)
}

// TestFetchEndsInTime checks that a drain whose downloads hang succeeds within its timeout, with a warning.
func TestFetchEndsInTime(t *testing.T) {
	g := newGatedCluster(t)
	j := g.Describe(g.id)
	r := g.Must("cluster", "drain", slotsOf(j)[0], "--timeout", "30s")
	if !strings.Contains(r.Stderr, "has not arrived within --timeout") || !strings.Contains(r.Stderr, "is drained") {
		t.Errorf("drain: %v", r)
	}
	if r := g.Follow(r.Stderr, advice.Describe(g.id)); !strings.Contains(r.Stdout, "are restoring their state") {
		t.Errorf("describe does not show the restore: %v", r)
	}
	if events := g.Must("events", g.id).Stdout; !strings.Contains(events, "its deadline is near") {
		t.Errorf("events:\n%s", events)
	}
	g.allow()
	g.FinishCount(g.id)
}

// TestRescaleFetchesFirst checks that the fetch of a rescale gives way to another rescale and to a failure,
// and that the old subtasks keep their TaskManagers.
func TestRescaleFetchesFirst(t *testing.T) {
	g := newGatedCluster(t)
	j := g.Describe(g.id)
	first := g.Begin("rescale", g.id, "-p", "4")
	g.awaitFetch(j)
	second := g.Begin("rescale", g.id, "-p", "3")
	harness.CheckError(t, first.Await(), 4, "has replaced it")
	g.awaitFetch(j)
	blockAgain := g.allow()
	if r := second.Await(); r.Code != 0 {
		t.Fatal(r)
	}
	before := slotsOf(j)
	j = g.awaitMove(j)
	if now := slotsOf(j); len(now) != 3 || now[0] != before[0] || now[2] != before[1] {
		t.Errorf("the slots %v have become %v", before, now)
	}

	blockAgain()
	third := g.Begin("rescale", g.id, "-p", "4")
	g.awaitFetch(j)
	g.KillWorker(j, g.TaskManagerOf(j))
	g.AwaitJob(g.id, "is deployed with 4 subtasks", func(j *api.Job) bool { return j.Parallelism == 4 })
	g.allow()
	if r := third.Await(); r.Code != 0 {
		t.Error(r)
	}
	g.FinishCount(g.id)
}

// TestUpgradeFetchesFirst upgrades to a higher parallelism. The old job runs until the state is fetched, and
// the new one gets the slots that have it.
func TestUpgradeFetchesFirst(t *testing.T) {
	g := newGatedCluster(t)
	j := g.Describe(g.id)
	upgrade := g.Begin("upgrade", g.id, harness.Binary(t, "./integration/cluster/jobs/count"), "-p", "3")
	g.awaitFetch(j)
	harness.CheckError(t, g.Run("rescale", g.id, "-p", "1"), 4, "for an upgrade")
	var spare string
	all, err := g.Client.TaskManagers(t.Context())
	for _, tm := range all {
		if tm.SlotsFree == 0 && !slices.Contains(slotsOf(j), tm.ID) {
			spare = tm.ID
		}
	}
	g.allow()
	r := upgrade.Await()
	if r.Code != 0 || err != nil {
		t.Fatal(r, err)
	}
	next := g.AwaitJob(r.LastLine(), "is running", harness.IsRunning)
	if want := slices.Insert(slotsOf(j), 1, spare); !slices.Equal(slotsOf(next), want) {
		t.Errorf("the new job runs on %v, want %v", slotsOf(next), want)
	}
	g.EndInput(g.id)
	if result := g.AwaitFinished(next.ID).Result; !strings.HasSuffix(result.ClosingLine, harness.CountResult) {
		t.Errorf("the new job has the result %+v", result)
	}
}

// TestUpgradeWithoutFetch checks that the same upgrade with --no-fetch ends the fetch, and that a cancel does.
func TestUpgradeWithoutFetch(t *testing.T) {
	g := newGatedCluster(t)
	j := g.Describe(g.id)
	args := []string{"upgrade", g.id, harness.Binary(t, "./integration/cluster/jobs/count"), "-p", "3"}
	first := g.Begin(args...)
	g.awaitFetch(j)
	second := g.Begin(append(args, "--no-fetch")...)
	g.AwaitJob(g.id, "has stopped", func(j *api.Job) bool { return api.Terminal(j.State) })
	if events := g.Must("events", g.id).Stdout; strings.Contains(events, "has made no progress") {
		t.Errorf("the fetch has ended by itself:\n%s", events)
	}
	blockAgain := g.allow()
	r := second.Await()
	if first.Await().Code != 0 || r.Code != 0 {
		t.Fatal(r)
	}

	j = g.AwaitJob(r.LastLine(), "has its state", func(j *api.Job) bool { return harness.IsRunning(j) && j.Fetch == nil })
	blockAgain()
	args[1], args[4] = j.ID, "4"
	third := g.Begin(args...)
	g.awaitFetch(j)
	g.Must("cancel", j.ID)
	harness.CheckError(t, third.Await(), 4, "is CANCELED")
	g.AwaitSlots(4)
}
