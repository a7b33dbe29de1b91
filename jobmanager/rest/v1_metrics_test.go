package rest

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/metrics"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

func (m *fakeCluster) Metrics(context.Context) (*stats.JobManager, error) {
	f := &stats.JobManager{
		Version: "0.1.0", Process: &weirpb.Process{HeapBytes: 5 << 20, LimitBytes: 1 << 30, Cores: 2},
		Leads: m.lead.Self, Epoch: 3,
	}
	if m.lead.Self {
		f.Cluster = &stats.Cluster{TaskManagers: 2, Slots: 4, FreeSlots: 1, Jobs: []stats.Running{*orders(false)}}
	}
	return f, m.err
}

func (m *fakeCluster) JobMetrics(_ context.Context, id job.ID, subtasks bool) (*stats.Running, error) {
	switch id {
	case jobA:
		return orders(subtasks), m.err
	case jobB:
		return nil, m.err
	}
	return nil, fmt.Errorf("job %s: %w", id, api.ErrNotFound)
}

func (m *fakeCluster) TaskManagerMetrics(context.Context) ([]stats.Host, error) {
	return []stats.Host{
		{TaskManager: "tm-1", Process: &weirpb.Process{HeapBytes: 100}},
		{TaskManager: "tm-2", Process: &weirpb.Process{HeapBytes: 300}},
	}, m.err
}

// orders returns the metrics of a running job with one source of 4 subtasks. The subtask with index
// i has read 10*i records in 10 s.
func orders(subtasks bool) *stats.Running {
	g, err := job.NewGraph(&metapb.Plan{Operators: []*metapb.Operator{{
		Uid: "count", Name: "orders", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE,
	}}}, 4)
	if err != nil {
		panic(err)
	}
	f := &stats.Running{
		Job: stats.Job{ID: jobA, Name: "orders", Graph: g}, State: api.StateRunning, Since: at(0), Restarts: 1,
		Completed: 4,
	}
	if !subtasks {
		return f
	}
	var recent stats.Recent
	r := &weirpb.Report{}
	for i := range uint64(4) {
		r.Subtasks = append(r.Subtasks,
			&weirpb.Counters{Subtask: uint32(i), Epoch: 3, Attempt: 2, RecordsIn: 10 * i, BusyMs: 2000, IdleMs: 8000})
	}
	recent.Add(at(5), r)
	for _, id := range g.Subtasks() {
		s, _ := recent.Subtask(id, job.Attempt{Epoch: 3, N: 2})
		f.Subtasks = append(f.Subtasks, s)
	}
	return f
}

// TestFlinkMetrics checks that the metric routes respond byte for byte as Flink does.
func TestFlinkMetrics(t *testing.T) {
	s := newTestServer(t, sampleCluster(), nil)
	of, vertex := "/v1/jobs/"+jobA, "/v1/jobs/"+jobA+"/vertices/"+metrics.FlinkID("count")
	const cannot = `{"errors":["org.apache.flink.runtime.rest.handler.RestHandlerException: Bad request, could not parse parameters: Cannot resolve `
	for path, want := range map[string]string{
		"/v1/jobmanager/metrics?get=taskSlotsTotal,numRunningJobs,nothing": `[{"id":"numRunningJobs","value":"1"},{"id":"taskSlotsTotal","value":"4"}]`,
		"/v1/jobmanager/metrics?get=taskSlotsTotal&get=taskSlotsTotal":     `[{"id":"taskSlotsTotal","value":"4"}]`,
		"/v1/jobmanager/metrics?get=":                                      `[]`,
		"/v1/taskmanagers/tm-2/metrics?get=Status.JVM.Memory.Heap.Used":    `[{"id":"Status.JVM.Memory.Heap.Used","value":"300"}]`,
		"/v1/taskmanagers/tm-9/metrics":                                    `[]`,
		of + "/metrics?get=numRestarts,lastCheckpointExternalPath,uptime":  `[{"id":"uptime","value":"10000"},{"id":"numRestarts","value":"1"},{"id":"lastCheckpointExternalPath","value":"n/a"}]`,
		"/v1/jobs/" + jobB + "/metrics":                                    `[]`,
		"/v1/jobs/" + strings.Repeat("9", 32) + "/metrics":                 `[]`,
		"/v1/jobs/x/metrics": cannot +
			`path parameter (jobid) from value \"x\"."]}`,
		of + "/vertices/x/metrics": cannot +
			`path parameter (vertexid) from value \"x\"."]}`,
		vertex + "/subtasks/-1/metrics": cannot +
			`path parameter (subtaskindex) from value \"-1\"."]}`,
		vertex + "/metrics?get=3.numRecordsIn,3.Source__orders.numRecordsIn":      `[{"id":"3.numRecordsIn","value":"30"},{"id":"3.Source__orders.numRecordsIn","value":"30"}]`,
		vertex + "/subtasks/2/metrics?get=numRecordsInPerSecond,isBackPressured":  `[{"id":"numRecordsInPerSecond","value":"2.0"},{"id":"isBackPressured","value":"false"}]`,
		vertex + "/subtasks/7/metrics":                                            `[]`,
		vertex + "/jm-operator-metrics":                                           `[]`,
		vertex + "/watermarks":                                                    `[]`, // a source has none
		"/v1/taskmanagers/metrics?get=Status.JVM.Memory.Heap.Used&agg=min,MAX":    `[{"id":"Status.JVM.Memory.Heap.Used","min":100.0,"max":300.0}]`,
		"/v1/taskmanagers/metrics?get=Status.JVM.Memory.Heap.Used,x":              `[]`,
		"/v1/taskmanagers/metrics?get=Status.JVM.Threads.Count&taskmanagers=tm-1": `[{"id":"Status.JVM.Threads.Count","min":0.0,"max":0.0,"avg":0.0,"sum":0.0,"skew":0.0}]`,
		"/v1/taskmanagers/metrics?agg=foo": cannot +
			`query parameter (agg) from value \"foo\"."]}`,
		"/v1/jobs/metrics?get=numRestarts,lastCheckpointExternalPath&agg=sum": `[{"id":"numRestarts","sum":1.0}]`,
		"/v1/jobs/metrics?get=numRestarts&jobs=" + jobB:                       `[]`,
		"/v1/jobs/metrics?jobs=x": cannot +
			`query parameter (jobs) from value \"x\"."]}`,
		vertex + "/subtasks/metrics?get=numRecordsIn":                            `[{"id":"numRecordsIn","min":0.0,"max":30.0,"avg":15.0,"sum":60.0,"skew":66.66666666666666}]`,
		vertex + "/subtasks/metrics?get=numRecordsIn&agg=sum&subtasks=1,1,2-9,x": `[{"id":"numRecordsIn","sum":70.0}]`,
	} {
		w := do(s, "GET", path, nil)
		got := strings.TrimSuffix(w.Body.String(), "\n")
		if bad := strings.HasPrefix(want, cannot); got != want || (w.Code == http.StatusBadRequest) != bad {
			t.Errorf("%s: %d\n%s, want\n%s", path, w.Code, got, want)
		}
	}
	if w := do(s, "GET", strings.Replace(vertex, metrics.FlinkID("count"), strings.Repeat("9", 32), 1)+"/watermarks",
		nil); w.Code != 404 {
		t.Errorf("watermarks of an unknown vertex: %d", w.Code)
	}
	m := sampleCluster()
	m.list[1].Vertices = m.list[0].Vertices
	// Flink's dashboard requests the watermarks of ended jobs too, and shows an error for each 404.
	if w := do(newTestServer(t, m, nil), "GET", strings.Replace(vertex, jobA, jobB, 1)+"/watermarks",
		nil); w.Code != 200 || w.Body.String() != "[]\n" {
		t.Errorf("watermarks of a job that has ended: %d %s", w.Code, w.Body)
	}
}

// TestAutoscaler checks that Weir reports the metrics that the autoscaler of Flink's Kubernetes
// operator needs to scale a source.
func TestAutoscaler(t *testing.T) {
	s := newTestServer(t, sampleCluster(), nil)
	vertex := "/v1/jobs/" + jobA + "/vertices/" + metrics.FlinkID("count") + "/subtasks/metrics"
	ids := do(s, "GET", vertex, nil).Body.String()
	for _, id := range []string{
		"busyTimeMsPerSecond", "backPressuredTimeMsPerSecond", "Source__orders.numRecordsInPerSecond",
		"Source__orders.numRecordsIn", "Source__orders.numRecordsOut",
	} {
		if !strings.Contains(ids, `{"id":"`+id+`"}`) {
			t.Errorf("%s is missing in %s", id, ids)
		}
	}
	const needed = "Status.JVM.Memory.Heap.Max,Status.JVM.Memory.Heap.Used,Status.Flink.Memory.Managed.Used,Status.JVM.Memory.Metaspace.Used,Status.JVM.GarbageCollector.All.TimeMsPerSecond"
	if w := do(s, "GET", "/v1/taskmanagers/metrics?agg=min,max,avg&get="+needed, nil); strings.Count(w.Body.String(),
		`"id"`) != 5 {
		t.Errorf("TaskManagers: %s", w.Body)
	}
}

// TestManyNames checks that a request for 10,000 metrics, most of them unknown, gets a normal
// response.
func TestManyNames(t *testing.T) {
	s := newTestServer(t, sampleCluster(), nil)
	names := []string{"numRestarts"}
	for i := range 10_000 {
		names = append(names, fmt.Sprintf("nothing%d", i))
	}
	query := "?get=" + url.QueryEscape(strings.Join(names, ","))
	for path, want := range map[string]string{
		"/v1/jobs/" + jobA + "/metrics": `[{"id":"numRestarts","value":"1"}]`, "/v1/jobs/metrics": `[]`,
	} {
		if w := do(s, "GET", path+query, nil); w.Code != 200 || strings.TrimSpace(w.Body.String()) != want {
			t.Errorf("%s: %d %.200s", path, w.Code, w.Body)
		}
	}
}
