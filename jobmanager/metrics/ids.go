package metrics

import (
	"math"
	"strconv"
	"time"

	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/proto/weirpb"
)

// JobManagerMetrics returns the metrics for GET /jobmanager/metrics.
func JobManagerMetrics(j *stats.JobManager) []Metric {
	all := flinkMetrics(processRows, j.Process)
	if j.Cluster != nil {
		all = append(all, flinkMetrics(clusterRows, j.Cluster)...)
	}
	return all
}

// TaskManagerMetrics returns the metrics for GET /taskmanagers/{id}/metrics. p is the sum of the
// TaskManager and its workers.
func TaskManagerMetrics(p *weirpb.Process) []Metric {
	return append(flinkMetrics(processRows, p), flinkMetrics(workersRows, p)...)
}

// JobMetrics returns the metrics for GET /jobs/{id}/metrics.
func JobMetrics(r *stats.Running, now time.Time) []Metric {
	path := "n/a"
	if r.Last != nil && r.Last.Path != "" {
		path = r.Last.Path
	}
	return append(flinkMetrics(jobRows, running{r, now}), Metric{ID: "lastCheckpointExternalPath", text: path})
}

// SubtaskMetrics returns the metrics for GET
// /jobs/{id}/vertices/{vertex}/subtasks/{subtask}/metrics. The ids of an operator's metrics begin
// with the operator's name.
func SubtaskMetrics(j *stats.Job, s *stats.Subtask, now time.Time) []Metric {
	at := subtask{s, now, isSource(j.Graph, s.ID.Vertex)}
	all := flinkMetrics(subtaskRows, at)
	for _, o := range operatorMetrics(j, at) {
		name := inREST.Replace(operatorName(o.Operator)) + "."
		for _, m := range o.metrics {
			m.ID = name + m.ID
			if m.histogram == nil {
				all = append(all, m)
				continue
			}
			for _, v := range distributionOf(m.histogram) {
				all = append(all, Metric{ID: m.ID + v.name, Number: v.value, form: v.form})
			}
		}
	}
	return all
}

// IsNumber reports whether the metric can be aggregated.
func (m *Metric) IsNumber() bool { return m.text == "" && m.form != boolean }

// Text returns the value as Flink's REST API shows it.
func (m *Metric) Text() string {
	switch {
	case m.text != "":
		return m.text
	case m.form == boolean:
		return strconv.FormatBool(m.Number != 0)
	case m.form == double:
		return javaNumber(m.Number, 64)
	case m.form == float:
		return javaNumber(m.Number, 32)
	case m.Number >= math.MaxInt64:
		return strconv.Itoa(math.MaxInt64)
	}
	return strconv.FormatInt(int64(m.Number), 10)
}

// JSONNumber returns v as Flink writes it in aggregated metrics.
func JSONNumber(v float64) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return strconv.Quote(javaNumber(v, 64))
	}
	return javaNumber(v, 64)
}
