package rest

import (
	"context"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/proto/weirpb"
)

func TestMetrics(t *testing.T) {
	s := newTestServer(t, sampleCluster(), nil)
	for path, has := range map[string]string{
		"/metrics":             "\nweir_job_restarts_total{job=\"orders\"} 1\n",
		"/metrics?names=flink": "\nflink_jobmanager_taskSlotsAvailable 1\n",
	} {
		w := do(s, "GET", path, nil)
		if w.Code != 200 || !strings.Contains(w.Body.String(), has) {
			t.Errorf("%s: %d, without %q:\n%s", path, w.Code, has, w.Body)
		}
	}
	standby := sampleCluster()
	standby.lead = api.Leader{RESTAddress: "127.0.0.1:1"}
	if w := do(newTestServer(t, standby, nil), "GET", "/metrics", nil); !strings.Contains(w.Body.String(),
		"\nweir_leader 0\n") {
		t.Errorf("a standby responds with %d\n%s", w.Code, w.Body)
	}
	if w := do(s, "GET", "/metrics?names=x", nil); w.Code != 400 {
		t.Errorf("unknown names: %d %s", w.Code, w.Body)
	}
}

func TestCertificateMetrics(t *testing.T) {
	dir := t.TempDir()
	if _, err := identity.Make(identity.Request{Dir: dir, Cluster: "a", Now: time.Now()}); err != nil {
		t.Fatal(err)
	}
	id, err := identity.Open(filepath.Join(dir, string(identity.TaskManager)), identity.TaskManager)
	if err != nil {
		t.Fatal(err)
	}
	s := NewForTaskManager(Options{TLS: id.RESTConfig(nil)}, func(context.Context) (*stats.TaskManager, error) {
		return &stats.TaskManager{Process: &weirpb.Process{}}, nil
	})
	s.now = func() time.Time { return id.Ends().Add(-time.Minute) }
	text := do(s, "GET", "/metrics", nil).Body.String()
	for _, want := range []string{`{certificate="process"} 60` + "\n", `{certificate="authority"} `} {
		if !strings.Contains(text, "\nweir_certificate_remaining_seconds"+want) {
			t.Errorf("no %s in\n%s", want, text)
		}
	}
}

// TestTaskManagerServer checks that a TaskManager serves metrics and health checks, with the same
// token and host checks as a JobManager.
func TestTaskManagerServer(t *testing.T) {
	connected, problem := true, ""
	read := func(context.Context) (*stats.TaskManager, error) {
		return &stats.TaskManager{ID: "tm-1", Process: &weirpb.Process{}, Connected: connected, Problem: problem}, nil
	}
	const token = "a token that somebody made"
	s := NewForTaskManager(Options{Tokens: tokenFile(t, token+"\n")}, read)
	s.now = func() time.Time { return at(10) } // a time at which the test tokens have not expired
	for _, c := range []struct {
		path, token string
		status      int
	}{
		{"/metrics", "", 401}, {"/metrics", token, 200}, {"/metrics?names=flink", token, 200},
		{"/metrics?names=x", token, 400}, {"/jobs", token, 404},
	} {
		w := do(s, "GET", c.path, func(r *http.Request) {
			if c.token != "" {
				r.Header.Set("Authorization", "Bearer "+c.token)
			}
		})
		if w.Code != c.status || c.status == 200 && !strings.Contains(w.Body.String(), "tm") {
			t.Errorf("%s with token %q: %d, want %d\n%s", c.path, c.token, w.Code, c.status, w.Body)
		}
	}
	if w := do(s, "GET", "/metrics",
		func(r *http.Request) { r.Host = "evil.example" }); w.Code != http.StatusMisdirectedRequest {
		t.Errorf("under another host name: %d", w.Code)
	}
	for _, connected = range []bool{true, false} {
		if live, ready := do(s, "GET", "/livez", nil).Code, do(s, "GET", "/readyz", nil).Code; live != 200 ||
			(ready == 200) != connected {
			t.Errorf("connected %v: /livez %d, /readyz %d", connected, live, ready)
		}
	}
	connected, problem = true, "the disk is broken"
	if code := do(s, "GET", "/readyz", nil).Code; code != http.StatusServiceUnavailable {
		t.Errorf("/readyz with a broken disk: %d", code)
	}
}
