package rest

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/pprof/profile"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/jobmanager/profiles"
	"github.com/weirstream/weir/proto/weirpb"
)

// Profile returns a profile with one sample for the vertex "count". The function name looks like
// HTML, so that tests can check that it is escaped.
func (m *fakeCluster) Profile(_ context.Context, q api.ProfileQuery) ([]inspect.ProcessProfile, error) {
	if q.TaskManager == "frozen" {
		return nil, api.NewError(api.ErrConflict, "TASKMANAGER_SILENT", "TaskManager frozen (h1) does not respond")
	}
	if q.Kind == api.ProfileGoroutines {
		return []inspect.ProcessProfile{{
			TaskManager: "tm-1", Profiled: &weirpb.Profiled{Profiles: [][]byte{[]byte("goroutine 1 [running] {subtask: 0, uid: count}:\nmain.main()\n\ngoroutine 2 [select]:\nmain.x()\n")}},
		}}, m.err
	}
	f := &profile.Function{ID: 1, Name: "main.<img>"}
	l := &profile.Location{ID: 1, Line: []profile.Line{{Function: f}}}
	unit := &profile.ValueType{Type: "cpu", Unit: "nanoseconds"}
	p := &profile.Profile{SampleType: []*profile.ValueType{unit}, PeriodType: unit, Period: 1,
		Function: []*profile.Function{f}, Location: []*profile.Location{l},
		Sample: []*profile.Sample{{
			Value: []int64{7}, Location: []*profile.Location{l},
			Label: map[string][]string{"uid": {"count"}, "subtask": {"0"}},
		}}}
	var b bytes.Buffer
	err := p.Write(&b)
	return []inspect.ProcessProfile{{TaskManager: "tm-1", Profiled: &weirpb.Profiled{Profiles: [][]byte{b.Bytes()}}}}, err
}

func TestProfiler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, sampleCluster(), nil)
		for _, of := range []string{
			"/jobs/" + jobA, "/taskmanagers/tm-1", "/jobmanager", "/v1/taskmanagers/tm-1", "/v1/jobmanager",
		} {
			post := func(body string) int {
				return do(s, "POST", of+"/profiler", func(r *http.Request) {
					r.Body = http.NoBody
					if body != "" {
						r.Body = readCloser{strings.NewReader(body)}
					}
				}).Code
			}
			if got := post(`{"mode":"ITIMER","duration":30}`); got != 200 && !strings.HasPrefix(of, "/v1") {
				t.Errorf("%s: %d", of, got)
			}
			synctest.Wait()
			if got := post(`{"mode":"LOUD","duration":30}`); got != 400 {
				t.Errorf("%s with a wrong mode: %d", of, got)
			}
			var list struct {
				ProfilingList []api.Profiling `json:"profilingList"`
			}
			if err := json.Unmarshal(do(s, "GET", of+"/profiler", nil).Body.Bytes(), &list); err != nil ||
				len(list.ProfilingList) == 0 || list.ProfilingList[0].OutputFile == "" {
				t.Fatalf("%s: %+v, %v", of, list, err)
			}
			w := do(s, "GET", of+"/profiler/"+list.ProfilingList[0].OutputFile, nil)
			if p, err := profile.Parse(w.Body); err != nil ||
				profiles.LabelOf(p.Sample[0], profiles.LabelUID) != "count" {
				t.Errorf("%s: %v, %v", of, p, err)
			}
			if w := do(s, "GET", of+"/profiler/..%2Fx", nil); w.Code != 404 {
				t.Errorf("%s: an unknown file: %d", of, w.Code)
			}
		}
		if w := do(s, "GET", "/taskmanagers/frozen/thread-dump", nil); w.Code != 409 ||
			!strings.Contains(w.Body.String(), "TaskManager frozen (h1) does not respond") {
			t.Errorf("stacks of a frozen TaskManager: %d %s", w.Code, w.Body)
		}
	})
}

type readCloser struct{ *strings.Reader }

func (readCloser) Close() error { return nil }

func TestFlameGraph(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, sampleCluster(), nil)
		get := func(path string) string { return strings.TrimSpace(do(s, "GET", path, nil).Body.String()) }
		const graph = "/v1/jobs/" + jobA + "/vertices/1/flamegraph"
		for _, kind := range []string{"on_cpu", "FULL"} {
			if got := get(graph + "?type=" + kind); got != `{"endTimestamp":-3}` {
				t.Errorf("%s, first request: %s", kind, got)
			}
		}
		synctest.Wait()
		const want = `{"data":{"name":"root","value":7,"children":[{"name":"count","value":7,"children":[{"name":"main.&lt;img&gt;","value":7,"children":[]}]}]},"endTimestamp":1795262410000}`
		if got := strings.NewReplacer(`\u0026`, "&").Replace(get(graph + "?type=on_cpu&subtaskindex=0")); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		if got := get(strings.Replace(graph, "/1/", "/count/", 1) +
			"?type=on_cpu&subtaskindex=1"); !strings.Contains(got, `"children":[]`) {
			t.Errorf("another subtask: %s", got)
		}
		for path, want := range map[string]string{
			strings.Replace(graph, "/1/", "/9/", 1):        "has no vertex",
			graph + "?type=loud":                           "is not one of",
			strings.Replace(graph, jobA, "x", 1):           "job id",
			strings.Replace(graph, jobA, jobB, 1):          "has no vertex",
			"/jobs/" + jobA + "/vertices/..%2F/flamegraph": "has no vertex",
		} {
			if got := get(path); !strings.Contains(got, want) {
				t.Errorf("%s: %s, want %s", path, got, want)
			}
		}
		time.Sleep(time.Second)
	})
}
