package rest

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
)

// eventRecorder records the response of /live, so that a test can read it while it is being
// written.
type eventRecorder struct {
	*httptest.ResponseRecorder
	mu sync.Mutex
}

// Write implements http.ResponseWriter.
func (w *eventRecorder) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ResponseRecorder.Write(b)
}

// Flush implements http.Flusher.
func (w *eventRecorder) Flush() {}

// events returns the events that have arrived since the last call.
func (w *eventRecorder) events(t *testing.T) (all []liveEvent) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	for e := range strings.SplitSeq(w.Body.String(), "\n\n") {
		text, ok := strings.CutPrefix(e, "data: ")
		if !ok {
			continue // a keep-alive comment
		}
		var a liveEvent
		if err := json.Unmarshal([]byte(text), &a); err != nil {
			t.Fatalf("%v: %s", err, text)
		}
		all = append(all, a)
	}
	w.Body.Reset()
	return all
}

// endingCluster is a fakeCluster that reports every job as FINISHED once ended is set.
type endingCluster struct {
	*fakeCluster
	ended atomic.Bool
}

// Job implements Cluster.
func (e *endingCluster) Job(ctx context.Context, id job.ID) (*api.Job, error) {
	if e.ended.Load() {
		return &api.Job{ID: string(id), State: api.StateFinished}, nil
	}
	return e.fakeCluster.Job(ctx, id)
}

// TestLive checks that /live sends the response of each path immediately, and afterwards only when
// it changes.
func TestLive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &endingCluster{fakeCluster: sampleCluster()}
		s := newTestServer(t, m.fakeCluster, func(o *Options) { o.Cluster = m })
		ctx, leave := context.WithCancel(t.Context())
		r := httptest.NewRequestWithContext(ctx, "GET",
			"/live?get=/jobs/"+jobA+"/status&get=/jobs/"+strings.Repeat("0", 32)+"/status", nil)
		r.Host = "127.0.0.1:8081"
		w, done := &eventRecorder{ResponseRecorder: httptest.NewRecorder()}, make(chan struct{})
		go func() {
			defer close(done)
			s.ServeHTTP(w, r)
		}()
		look := func() []liveEvent {
			time.Sleep(livePollInterval + time.Millisecond)
			synctest.Wait()
			return w.events(t)
		}
		first := look()
		if len(first) != 2 || first[0].Status != 200 || string(first[0].Response) != `{"status":"RUNNING"}` ||
			first[1].Status != 404 || !strings.Contains(string(first[1].Response), "errors") {
			t.Errorf("at first %+v", first)
		}
		if again := look(); len(again) != 0 {
			t.Errorf("nothing has changed, and yet: %+v", again)
		}
		m.ended.Store(true)
		if last := look(); len(last) != 2 || string(last[0].Response) != `{"status":"FINISHED"}` {
			t.Errorf("after the end: %+v", last)
		}
		leave()
		<-done
	})
}

// TestBadLive checks that /live refuses paths that can't be watched, and too few or too many paths.
func TestBadLive(t *testing.T) {
	s := newTestServer(t, sampleCluster(), nil)
	for query, want := range map[string]string{
		"":                                    "0 paths to watch",
		"?get=/live":                          "can't be watched",
		"?get=http://example.org/":            "can't be watched",
		"?get=jobs":                           "can't be watched",
		"?get=/livez":                         "its response is not JSON",
		"?" + strings.Repeat("get=/jobs&", 9): "9 paths to watch",
	} {
		if w := do(s, "GET", "/live"+query, nil); w.Code != http.StatusBadRequest ||
			!strings.Contains(w.Body.String(), want) {
			t.Errorf("%q: %d %s", query, w.Code, w.Body)
		}
	}
}
