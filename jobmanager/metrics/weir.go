package metrics

import (
	"cmp"
	"crypto/x509"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/weirstream/weir/internal/cluster/stats"
)

// families collects the metric families of one response.
type families struct {
	all []*dto.MetricFamily
	at  map[string]*dto.MetricFamily
}

// family returns the family with this name, creating it if necessary. It returns nil if the name is
// already used with another type, which Prometheus would refuse.
func (f *families) family(name, help string, t dto.MetricType) *dto.MetricFamily {
	m := f.at[name]
	switch {
	case m == nil:
		m = &dto.MetricFamily{Name: &name, Help: &help, Type: &t}
		if f.at == nil {
			f.at = map[string]*dto.MetricFamily{}
		}
		f.at[name], f.all = m, append(f.all, m)
	case m.GetType() != t:
		return nil
	}
	return m
}

// nonEmpty returns the families that have at least one series.
func (f *families) nonEmpty() []*dto.MetricFamily {
	return slices.DeleteFunc(f.all, func(m *dto.MetricFamily) bool { return len(m.Metric) == 0 })
}

// put adds a value to m, unless it is none.
func put(m *dto.MetricFamily, labels []*dto.LabelPair, v float64) {
	switch {
	case m == nil || math.IsNaN(v):
	case m.GetType() == dto.MetricType_COUNTER:
		m.Metric = append(m.Metric, &dto.Metric{Label: labels, Counter: &dto.Counter{Value: &v}})
	default:
		m.Metric = append(m.Metric, &dto.Metric{Label: labels, Gauge: &dto.Gauge{Value: &v}})
	}
}

// labels returns labels from alternating names and values. It omits labels with an empty value.
func labels(pairs ...string) (all []*dto.LabelPair) {
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			all = append(all, &dto.LabelPair{Name: &pairs[i], Value: &pairs[i+1]})
		}
	}
	return all
}

func and(labels []*dto.LabelPair, more []*dto.LabelPair) []*dto.LabelPair {
	return slices.Concat(labels, more)
}

// prefix begins all of Weir's metric names.
const prefix = "weir_"

// split returns the name of a row and its fixed labels.
func split(name string) (string, []*dto.LabelPair) {
	name, fixed, _ := strings.Cut(strings.TrimSuffix(name, "}"), "{")
	var pairs []string
	for pair := range strings.SplitSeq(fixed, ",") {
		if key, value, ok := strings.Cut(pair, "="); ok {
			pairs = append(pairs, key, strings.Trim(value, `"`))
		}
	}
	return prefix + name, labels(pairs...)
}

func (k kind) dto() dto.MetricType {
	if k == counter {
		return dto.MetricType_COUNTER
	}
	return dto.MetricType_GAUGE
}

// subject is the source of one series: a single object, or all subtasks of an operator.
type subject[T any] struct {
	labels []*dto.LabelPair
	all    []T
}

// one returns a subject for a single object.
func one[T any](t T, pairs ...string) []subject[T] { return []subject[T]{{labels(pairs...), []T{t}}} }

// add adds a series to f for each subject and each row that has a Weir name.
func add[T any](f *families, rows []row[T], subjects []subject[T]) {
	for _, r := range rows {
		if r.name == "" || len(subjects) == 0 {
			continue
		}
		name, fixed := split(r.name)
		m := f.family(name, r.help, r.kind.dto())
		for _, t := range subjects {
			l := t.labels
			if fixed != nil {
				l = and(l, fixed)
			}
			put(m, l, r.join(t.all))
		}
	}
}

// join aggregates the row's values for several objects. It returns none if no object has a value.
func (r *row[T]) join(all []T) float64 {
	v := none
	for _, t := range all {
		v = r.kind.join(v, r.value(t))
	}
	return v
}

// join aggregates the values of two subtasks. Either value may be none.
func (k kind) join(a, b float64) float64 {
	switch {
	case math.IsNaN(a):
		return b
	case math.IsNaN(b):
		return a
	case k == lowest:
		return min(a, b)
	case k == highest:
		return max(a, b)
	}
	return a + b
}

// jobLabels returns the labels of a job. They include its id if another job in the same response
// has the same name.
func jobLabels(j *stats.Job, names map[string]int) []string {
	pairs := []string{"job", cmp.Or(j.Name, j.ID), "job_id", "", "installed", j.Installed}
	if names[pairs[1]] > 1 {
		pairs[3] = j.ID
	}
	return pairs
}

// addBuildInfo adds the metric with the version of the program.
func (f *families) addBuildInfo(version string) {
	put(f.family(prefix+"build_info", "1, with the version of the program.", dto.MetricType_GAUGE),
		labels("version", version), 1)
}

// OfJobManager returns the metrics of a JobManager.
func OfJobManager(j *stats.JobManager, now time.Time) []*dto.MetricFamily {
	f := &families{}
	f.addBuildInfo(j.Version)
	add(f, processRows, one(j.Process, "process", "jobmanager"))
	add(f, jobManagerRows, one(j))
	if j.Store != nil {
		putHistogram(f.family(prefix+"etcd_request_seconds", "Time that requests to etcd took.",
			dto.MetricType_HISTOGRAM), nil, j.Store)
	}
	if j.Cluster == nil {
		return f.nonEmpty()
	}
	add(f, clusterRows, one(j.Cluster))
	names := map[string]int{}
	for i := range j.Cluster.Jobs {
		names[cmp.Or(j.Cluster.Jobs[i].Name, j.Cluster.Jobs[i].ID)]++
	}
	var jobs []subject[running]
	for i := range j.Cluster.Jobs {
		r := &j.Cluster.Jobs[i]
		jobs = append(jobs, subject[running]{labels(jobLabels(&r.Job, names)...), []running{{r, now}}})
		for _, a := range r.Advice {
			add(f, adviceRows, one(a, append(jobLabels(&r.Job, names), "operator", a.UID)...))
		}
		if c := r.Copies; c != nil {
			add(f, copiesRows, one(c, jobLabels(&r.Job, names)...))
			for _, host := range slices.Sorted(maps.Keys(c.Uncovered)) {
				add(f, uncoveredRows, one(struct{}{}, append(jobLabels(&r.Job, names), "host", host, "reason", c.Uncovered[host])...))
			}
		}
		for _, w := range r.Waits {
			add(f, waitRows, one(w, append(jobLabels(&r.Job, names),
				"operator", w.UID, "kind", w.Kind, "server", w.Server, "error", errorLabel(w.Error))...))
		}
		for _, w := range r.Calls {
			add(f, callRows, one(w, append(jobLabels(&r.Job, names), "operator", w.UID, "call", w.Call, "host", w.Host)...))
		}
		for _, w := range r.Stores {
			add(f, storeWaitRows, one(w, append(jobLabels(&r.Job, names),
				"kind", w.Kind, "host", w.Host, "taskmanager", w.TaskManager, "server", w.Server, "error", errorLabel(w.Error))...))
		}
		for _, w := range r.Stalls {
			add(f, stallRows, one(w, append(jobLabels(&r.Job, names),
				"kind", w.Kind, "host", w.Host, "taskmanager", w.TaskManager, "operator", w.UID)...))
		}
	}
	add(f, jobRows, jobs)
	for _, failed := range j.Cluster.Unreplaced {
		add(f, failedRows, one(failed, "job", cmp.Or(failed.Name, failed.ID), "job_id", failed.ID,
			"installed", failed.Installed))
	}
	return f.nonEmpty()
}

// localAddress matches the address of the client in an error of package net, such as
// "read tcp 10.0.0.2:51234->10.0.0.1:5432".
var localAddress = regexp.MustCompile(`\S+:\d+->`)

// errorLabel returns an error as the value of a label: one short line, without the port that differs
// for each connection. Each other value is another series, and another alert.
func errorLabel(text string) string {
	const maxBytes = 200
	return stats.Shorten(localAddress.ReplaceAllString(strings.Join(strings.Fields(text), " "), ""), maxBytes)
}

// OfCertificates returns the metrics of a process's certificates. The keys of all become labels.
func OfCertificates(all map[string]*x509.Certificate, now time.Time) []*dto.MetricFamily {
	f := &families{}
	for _, kind := range slices.Sorted(maps.Keys(all)) {
		add(f, certificateRows, one(certificate{all[kind], now}, "certificate", kind))
	}
	return f.nonEmpty()
}

// OfTaskManager returns the metrics of a TaskManager and its workers. If each is set, every subtask
// has its own series.
func OfTaskManager(t *stats.TaskManager, now time.Time, each bool) []*dto.MetricFamily {
	f := &families{}
	f.addBuildInfo(t.Version)
	names := map[string]int{}
	for i := range t.Workers {
		names[cmp.Or(t.Workers[i].Name, t.Workers[i].ID)]++
	}
	processes := one(t.Process, "taskmanager", t.ID, "process", "taskmanager")
	var operators []subject[subtask]
	for i := range t.Workers {
		w := &t.Workers[i]
		pairs := append(jobLabels(&w.Job, names), "taskmanager", t.ID)
		if w.Process != nil {
			processes = append(processes, one(w.Process, append(pairs, "process", "worker")...)...)
		}
		operators = append(operators, byOperator(&w.Job, pairs, now, each)...)
	}
	add(f, processRows, processes)
	add(f, taskManagerRows, one(t, "taskmanager", t.ID))
	add(f, subtaskRows, operators)
	u := &user{now: now, each: each}
	for i := range t.Workers {
		w := &t.Workers[i]
		u.add(f, &w.Job, append(jobLabels(&w.Job, names), "taskmanager", t.ID))
	}
	return f.nonEmpty()
}

// byOperator returns one subject for each operator of a job or, if each is set, for each subtask.
func byOperator(j *stats.Job, pairs []string, now time.Time, each bool) (all []subject[subtask]) {
	for i := range j.Subtasks {
		s := subtask{Subtask: &j.Subtasks[i], now: now}
		if n := len(all); each || n == 0 || all[n-1].all[0].ID.Vertex != s.ID.Vertex {
			if j.Graph.Vertices[s.ID.Vertex].Hidden {
				continue
			}
			own := append(slices.Clip(pairs), "operator", j.Graph.VertexUID(s.ID.Vertex))
			if each {
				own = append(own, "subtask", strconv.Itoa(s.ID.Index))
			}
			all = append(all, subject[subtask]{labels: labels(own...)})
		}
		all[len(all)-1].all = append(all[len(all)-1].all, s)
	}
	return all
}
