package metrics

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// Metric is a metric with the id that it has in Flink.
type Metric struct {
	ID     string
	Number float64
	form   form
	text   string // the value, if it is no number
	// histogram is set for a metric of a program that has several values.
	histogram *weirpb.Histogram
}

// flinkMetrics returns the Flink metrics of rows for one object.
func flinkMetrics[T any](rows []row[T], t T) []Metric {
	all := make([]Metric, 0, len(rows))
	for i := range rows {
		if m, ok := rows[i].metric(t); ok {
			all = append(all, m)
		}
	}
	return all
}

// metric returns the row's value with Flink's id and in Flink's unit. It returns false if the row
// has no Flink id or no value for t.
func (r *row[T]) metric(t T) (Metric, bool) {
	if r.flink == "" {
		return Metric{}, false
	}
	v := r.value(t)
	if r.times != 0 {
		v *= r.times
	}
	if r.form == long {
		v = math.Trunc(v)
	}
	return Metric{ID: r.flink, Number: v, form: r.form}, !math.IsNaN(v)
}

// Name prefixes that Flink's Prometheus reporter uses for each scope.
const (
	ofJobManager  = "flink_jobmanager_"
	ofJob         = "flink_jobmanager_job_"
	ofTaskManager = "flink_taskmanager_"
	ofTask        = "flink_taskmanager_job_task_"
	ofOperator    = "flink_taskmanager_job_task_operator_"
)

// flinkFamilies are metrics under the names of Flink's reporter, which has gauges and summaries
// only.
type flinkFamilies struct {
	families
	scope string
	names map[string]*dto.MetricFamily // by id
}

// setScope sets the name prefix for the metrics that are added next.
func (f *flinkFamilies) setScope(scope string) {
	f.scope, f.names = scope, map[string]*dto.MetricFamily{}
}

// named returns the family of an id. Ids are converted to names once.
func (f *flinkFamilies) named(id string, t dto.MetricType) *dto.MetricFamily {
	m, known := f.names[id]
	if !known {
		m = f.family(f.scope+inPrometheus(id), id+" (scope: "+strings.Trim(strings.TrimPrefix(f.scope, "flink"),
			"_")+")", t)
		f.names[id] = m
	}
	return m
}

func (f *flinkFamilies) put(labels []*dto.LabelPair, all []Metric) {
	for i := range all {
		m := &all[i]
		if m.histogram != nil {
			putSummary(f.named(m.ID, dto.MetricType_SUMMARY), labels, m.histogram)
			continue
		}
		put(f.named(m.ID, dto.MetricType_GAUGE), labels, m.Number)
	}
}

// flinkLabels returns labels from alternating names and values. Like Flink, it replaces special
// characters in the values.
func flinkLabels(pairs ...string) []*dto.LabelPair {
	for i := 1; i < len(pairs); i += 2 {
		pairs[i] = inPrometheus(pairs[i])
	}
	return labels(pairs...)
}

// FlinkOfJobManager returns the metrics of a JobManager as Flink's Prometheus reporter names them.
func FlinkOfJobManager(j *stats.JobManager, now time.Time) []*dto.MetricFamily {
	f := &flinkFamilies{}
	f.setScope(ofJobManager)
	f.put(flinkLabels("host", j.Host), JobManagerMetrics(j))
	if j.Cluster == nil {
		return f.nonEmpty()
	}
	f.setScope(ofJob)
	for i := range j.Cluster.Jobs {
		r := &j.Cluster.Jobs[i]
		f.put(flinkLabels("job_id", r.ID, "host", j.Host, "job_name", cmp.Or(r.Name, r.ID)), JobMetrics(r, now))
	}
	return f.nonEmpty()
}

// FlinkOfTaskManager returns the metrics of a TaskManager with its workers and subtasks as Flink's
// Prometheus reporter names them.
func FlinkOfTaskManager(t *stats.TaskManager, now time.Time) []*dto.MetricFamily {
	f := &flinkFamilies{}
	f.setScope(ofTaskManager)
	f.put(flinkLabels("host", t.Host, "tm_id", t.ID), TaskManagerMetrics(t.All()))
	type task struct {
		subtask
		*stats.Job
		pairs  []string
		labels []*dto.LabelPair
	}
	var tasks []task
	for i := range t.Workers {
		j := &t.Workers[i].Job
		vertex, id, name := job.VertexID(-1), "", ""
		for i := range j.Subtasks {
			s := &j.Subtasks[i]
			if j.Graph.Vertices[s.ID.Vertex].Hidden {
				continue
			}
			if s.ID.Vertex != vertex {
				vertex, id, name = s.ID.Vertex, FlinkID(j.Graph.VertexUID(s.ID.Vertex)), taskName(j.Graph, s.ID.Vertex)
			}
			attempt := max(s.Counters.Attempt, 1) - 1
			pairs := []string{
				"job_id", j.ID, "task_id", id, "task_attempt_id",
				fmt.Sprintf("%s_%s_%d_%d", j.ID, id, s.ID.Index, attempt), "host", t.Host, "task_name", name,
				"task_attempt_num", strconv.Itoa(int(attempt)), "job_name", cmp.Or(j.Name, j.ID), "tm_id", t.ID,
				"subtask_index", strconv.Itoa(s.ID.Index),
			}
			tasks = append(tasks, task{subtask{s, now, isSource(j.Graph, vertex)}, j, pairs, flinkLabels(pairs...)})
		}
	}
	f.setScope(ofTask)
	for i := range subtaskRows {
		r := &subtaskRows[i]
		if r.flink == "" || len(tasks) == 0 {
			continue
		}
		m := f.named(r.flink, dto.MetricType_GAUGE)
		for _, t := range tasks {
			if v, ok := r.metric(t.subtask); ok {
				put(m, t.labels, v.Number)
			}
		}
	}
	f.setScope(ofOperator)
	for _, t := range tasks {
		for _, o := range operatorMetrics(t.Job, t.subtask) {
			f.put(and(t.labels, flinkLabels("operator_id", FlinkID(o.Uid), "operator_name", operatorName(o.Operator))),
				o.metrics)
		}
	}
	return f.nonEmpty()
}

// ofOneOperator holds the metrics of one operator in a subtask.
type ofOneOperator struct {
	*metapb.Operator
	metrics []Metric
}

// operatorMetrics returns the metrics of each operator in a subtask. Weir counts records only where
// they enter and leave a subtask, not between the operators of a chain.
func operatorMetrics(j *stats.Job, s subtask) (all []ofOneOperator) {
	g, v := j.Graph, s.ID.Vertex
	operators := g.Vertices[v].Operators
	head, producer := operators[0], soleProducer(g, v)
	for _, o := range operators {
		op := ofOneOperator{Operator: g.Plan.Operators[o]}
		source, sink := op.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE,
			op.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK
		out := recordsOut
		if o == head {
			op.meter("numRecordsIn", s, recordsIn)
			op.add("currentInputWatermark", long, s.watermark())
			if source || sink { // these emit or write each record that they read
				producer, out = o, recordsIn
			}
		}
		if o == producer {
			op.meter("numRecordsOut", s, out)
			op.add("currentOutputWatermark", long, s.watermark())
		}
		if o == head && sink {
			op.add("numRecordsSend", long, float64(s.Counters.RecordsIn))
		}
		if o == head && source {
			op.add("watermarkLag", long, s.lag())
		}
		op.addDeclared(j, s, o)
		if len(op.metrics) > 0 {
			all = append(all, op)
		}
	}
	return all
}

func (o *ofOneOperator) add(id string, f form, v float64) {
	if !math.IsNaN(v) {
		o.metrics = append(o.metrics, Metric{ID: id, Number: v, form: f})
	}
}

// meter adds a counter with its rate.
func (o *ofOneOperator) meter(id string, s subtask, of func(*weirpb.Counters) uint64) {
	o.add(id, long, float64(of(s.Counters)))
	o.add(id+"PerSecond", double, s.Rate(of))
}

// addDeclared adds the metrics that the program has declared in this operator.
func (o *ofOneOperator) addDeclared(j *stats.Job, s subtask, operator int) {
	id := func(name string) string {
		for _, p := range programRows {
			if p.as == name {
				return p.flink
			}
		}
		return name
	}
	here := func(declared uint32) bool { return operatorOf(j.Graph, s.ID.Vertex, declared) == operator }
	for _, c := range s.Counters.User {
		if name := id(c.Name); name != "" && here(c.Operator) {
			o.add(name, long, float64(c.Value))
		}
	}
	for _, g := range s.Counters.Gauges {
		if name := id(g.Name); name != "" && here(g.Operator) {
			o.add(name, double, g.Value)
		}
	}
	for _, h := range s.Counters.Histograms {
		if isWhole(h) && here(h.Operator) {
			o.metrics = append(o.metrics, Metric{ID: h.Name, histogram: h})
		}
	}
}
