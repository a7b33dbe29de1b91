package local

import (
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/metrics"
	"github.com/weirstream/weir/operator"
)

// measuringCount is a count that also updates a gauge and a histogram.
type measuringCount struct {
	*count
	key  *operator.Gauge
	keys *operator.Histogram
}

func (p measuringCount) Process(c *weir.Ctx[uint64], r rec, out *weir.Collector[uint64]) error {
	p.key.Set(float64(r.Key))
	p.keys.Observe(float64(r.Key))
	return p.count.Process(c, r, out)
}

// valueOf returns the sum of all series with a name and a label, and whether there is one.
func valueOf(all []*dto.MetricFamily, name, label, value string) (sum float64, ok bool) {
	for _, f := range all {
		for _, m := range f.Metric {
			for _, l := range m.Label {
				if f.GetName() == name && l.GetName() == label && l.GetValue() == value {
					sum, ok = sum+m.GetCounter().GetValue()+m.GetGauge().GetValue()+float64(m.GetHistogram().GetSampleCount()), true
				}
			}
		}
	}
	return sum, ok
}

// TestMetrics checks that a job's activity appears in the metrics of its TaskManagers and of the
// JobManager, and that the loss of a worker is counted as a recovery.
func TestMetrics(t *testing.T) {
	t.Parallel()
	s := newTestClusterOf(t, 1, 2*time.Minute, func(env *weir.Env, s *testCluster) {
		env.From("events", s.events(-1)).
			KeyBy(func(r rec) uint64 { return r.Key }).
			Process("count", func(s *weir.Setup) measuringCount {
				return measuringCount{newCount(s), s.Gauge("last key"), s.Histogram("keys", keys/2, keys)}
			}).
			To("sums", sums(""))
	})
	id := s.submit(2, "heap", api.Restore{})
	runs := 0 // a TaskManager on which the job runs
	for name, label := range map[string]string{
		"weir_operator_records_in_total":     "events",
		"weir_operator_sent_bytes_total":     "events",
		"weir_operator_received_bytes_total": "count",
		"weir_operator_busy_seconds_total":   "count",
		"weir_operator_state_bytes":          "count",
		"weir_user_last_key":                 "count",
		"weir_user_keys":                     "count",
	} {
		for {
			v := 0.0
			for i := range 3 {
				f, err := s.c.Metrics(s.ctx, i)
				if err != nil {
					t.Fatal(err)
				}
				if len(f.Workers) > 0 {
					runs = i
				}
				here, _ := valueOf(metrics.OfTaskManager(f, time.Now(), false), name, "operator", label)
				v += here
			}
			if v > 0 {
				break
			}
			pollPause()
		}
	}
	for { // the JobMaster has the same metrics, with rates
		f, err := s.api.JobMetrics(s.ctx, id, true)
		if err != nil {
			t.Fatal(err)
		}
		if len(f.Subtasks) > 0 && f.Completed > 0 && f.Last != nil && f.Last.Phases != nil {
			break
		}
		pollPause()
	}
	if !s.c.KillWorker(runs) {
		t.Fatal("there is no worker to kill")
	}
	for {
		f, err := s.api.Metrics(s.ctx)
		if err != nil {
			t.Fatal(err)
		}
		r := &f.Cluster.Jobs[0].Recoveries
		if r.Count[stats.ProcessLost] > 0 && r.Spent[stats.ProcessLost][stats.Starting] > 0 {
			break
		}
		pollPause()
	}
}
