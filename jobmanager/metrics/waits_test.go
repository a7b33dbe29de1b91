package metrics

import (
	"maps"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/proto/weirpb"
)

func TestWaitingSeconds(t *testing.T) {
	r := stats.Running{Job: stats.Job{ID: "1", Name: "pay"}, Waits: []stats.Wait{{
		UID: "ledger", Kind: "sink", Server: "db:5432", Duration: 90 * time.Second,
		Error: "read tcp 10.0.0.2:51234->10.0.0.1:5432:\nreset",
	}}}
	got, seconds := map[string]string{}, 0.0
	for _, f := range OfJobManager(&stats.JobManager{Process: &weirpb.Process{}, Cluster: &stats.Cluster{Jobs: []stats.Running{r}}}, time.Now()) {
		if f.GetName() == "weir_job_waiting_seconds" {
			seconds = f.Metric[0].Gauge.GetValue()
			for _, l := range f.Metric[0].Label {
				got[l.GetName()] = l.GetValue()
			}
		}
	}
	want := map[string]string{"job": "pay", "operator": "ledger", "kind": "sink", "server": "db:5432", "error": "read tcp 10.0.0.1:5432: reset"}
	if seconds != 90 || !maps.Equal(got, want) {
		t.Errorf("%v s, %v", seconds, got)
	}
}
