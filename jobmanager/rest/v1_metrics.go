package rest

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/metrics"
)

// This file implements Flink's metric routes. Metric ids, values and errors are the same as in
// Flink.

// badParameter returns the error that Flink reports for a parameter that it can't parse.
func badParameter(kind, name, value string) error {
	return api.NewError(api.ErrInvalid, "BAD_REQUEST", fmt.Sprintf(
		"org.apache.flink.runtime.rest.handler.RestHandlerException: "+
			"Bad request, could not parse parameters: Cannot resolve %s parameter (%s) from value %q.",
		kind, name, value))
}

// isFlinkID reports whether text has the form of a Flink job or vertex id: 32 hex digits.
func isFlinkID(text string) bool {
	_, err := hex.DecodeString(text)
	return err == nil && len(text) == 32
}

// queryList returns the comma-separated values of all query parameters with the given name. The
// result is empty if the parameter is absent or consists only of commas.
func queryList(r *http.Request, name string) (parts []string) {
	for _, value := range r.URL.Query()[name] {
		// A bare "get=" asks for the metric with an empty name.
		if trimmed := strings.TrimRight(value, ","); trimmed != "" || value == "" {
			parts = append(parts, strings.Split(trimmed, ",")...)
		}
	}
	return parts
}

type flinkMetric struct {
	ID    string  `json:"id"`
	Value *string `json:"value,omitempty"`
}

// writeMetrics responds with the values of the metrics named in ?get=. Without that parameter it
// lists the ids of all metrics.
func (s *Server) writeMetrics(w http.ResponseWriter, r *http.Request, all []metrics.Metric) error {
	resp := []flinkMetric{}
	names, wanted := queryList(r, "get"), map[string]bool{}
	for _, name := range names {
		wanted[name] = true
	}
	for i := range all {
		switch m := &all[i]; {
		case len(names) == 0:
			resp = append(resp, flinkMetric{ID: m.ID})
		case wanted[m.ID]:
			text := m.Text()
			resp = append(resp, flinkMetric{m.ID, &text})
		}
	}
	return s.writeOK(w, r, resp)
}

func (s *Server) jobManagerMetrics(w http.ResponseWriter, r *http.Request) error {
	f, err := s.opts.Cluster.Metrics(r.Context())
	if err != nil {
		return err
	}
	return s.writeMetrics(w, r, metrics.JobManagerMetrics(f))
}

func (s *Server) taskManagerMetrics(w http.ResponseWriter, r *http.Request) error {
	all, err := s.opts.Cluster.TaskManagerMetrics(r.Context())
	if err != nil {
		return err
	}
	for _, h := range all {
		if h.TaskManager == r.PathValue("taskmanager") {
			return s.writeMetrics(w, r, metrics.TaskManagerMetrics(h.Process))
		}
	}
	return s.writeMetrics(w, r, nil)
}

// runningJob returns the metrics of the job named in the path. It returns nil if the job does not
// exist or has ended.
func (s *Server) runningJob(r *http.Request, subtasks bool) (*stats.Running, error) {
	id := r.PathValue("id")
	if !isFlinkID(id) {
		return nil, badParameter("path", "jobid", id)
	}
	f, err := s.opts.Cluster.JobMetrics(r.Context(), job.ID(id), subtasks)
	if api.MarkOf(err) == api.ErrNotFound {
		return nil, nil
	}
	return f, err
}

func (s *Server) jobMetrics(w http.ResponseWriter, r *http.Request) error {
	f, err := s.runningJob(r, false)
	if f == nil || err != nil {
		return s.noMetrics(w, r, err)
	}
	return s.writeMetrics(w, r, metrics.JobMetrics(f, s.now()))
}

// noMetrics returns err if it is set, and otherwise responds with an empty list of metrics.
func (s *Server) noMetrics(w http.ResponseWriter, r *http.Request, err error) error {
	if err != nil {
		return err
	}
	return s.writeOK(w, r, []flinkMetric{})
}

// subtasksOf returns the metrics of the job named in the path, and the metrics of each subtask of
// the vertex named in the path. If the vertex does not exist, it returns no subtasks and no error.
func (s *Server) subtasksOf(r *http.Request) (f *stats.Running, all []stats.Subtask, err error) {
	id := r.PathValue("vertex")
	if f, err = s.runningJob(r, true); err != nil {
		return nil, nil, err
	}
	if !isFlinkID(id) {
		return nil, nil, badParameter("path", "vertexid", id)
	}
	if f == nil {
		return nil, nil, nil
	}
	for _, v := range f.Graph.Vertices {
		if v.Hidden || metrics.FlinkID(f.Graph.VertexUID(v.ID)) != strings.ToLower(id) {
			continue
		}
		for _, t := range f.Subtasks {
			if t.ID.Vertex == v.ID {
				all = append(all, t)
			}
		}
	}
	return f, all, nil
}

func (s *Server) vertexMetrics(w http.ResponseWriter, r *http.Request) error {
	f, subtasks, err := s.subtasksOf(r)
	if err != nil {
		return err
	}
	var all []metrics.Metric
	for i := range subtasks {
		of := metrics.SubtaskMetrics(&f.Job, &subtasks[i], s.now())
		for n := range of {
			of[n].ID = strconv.Itoa(subtasks[i].ID.Index) + "." + of[n].ID
		}
		all = append(all, of...)
	}
	return s.writeMetrics(w, r, all)
}

func (s *Server) subtaskMetrics(w http.ResponseWriter, r *http.Request) error {
	f, subtasks, err := s.subtasksOf(r)
	if err != nil {
		return err
	}
	index, err := strconv.Atoi(r.PathValue("index"))
	if err != nil || index < 0 {
		return badParameter("path", "subtaskindex", r.PathValue("index"))
	}
	for i := range subtasks {
		if subtasks[i].ID.Index == index {
			return s.writeMetrics(w, r, metrics.SubtaskMetrics(&f.Job, &subtasks[i], s.now()))
		}
	}
	return s.writeMetrics(w, r, nil)
}

// coordinatorMetrics always responds with an empty list. In Flink this route has the metrics of
// operator coordinators, such as split enumerators. Weir runs those in workers, not in the
// JobManager.
func (s *Server) coordinatorMetrics(w http.ResponseWriter, r *http.Request) error {
	_, _, err := s.subtasksOf(r)
	return s.noMetrics(w, r, err)
}

func (s *Server) watermarks(w http.ResponseWriter, r *http.Request) error {
	f, subtasks, err := s.subtasksOf(r)
	if err != nil {
		return err
	}
	// A job that has ended has no watermarks, but an unknown vertex is still an error.
	if len(subtasks) == 0 {
		if _, _, err := s.findVertex(r); err != nil {
			return err
		}
	}
	resp := []flinkMetric{}
	for i := range subtasks {
		for _, m := range metrics.SubtaskMetrics(&f.Job, &subtasks[i], s.now()) {
			if m.ID == "currentInputWatermark" {
				text := m.Text()
				resp = append(resp, flinkMetric{strconv.Itoa(subtasks[i].ID.Index) + "." + m.ID, &text})
			}
		}
	}
	return s.writeOK(w, r, resp)
}

// aggregatedMetric is one metric aggregated over several jobs, TaskManagers or subtasks.
type aggregatedMetric struct {
	ID   string          `json:"id"`
	Min  json.RawMessage `json:"min,omitempty"`
	Max  json.RawMessage `json:"max,omitempty"`
	Avg  json.RawMessage `json:"avg,omitempty"`
	Sum  json.RawMessage `json:"sum,omitempty"`
	Skew json.RawMessage `json:"skew,omitempty"`
}

// aggregations are the values of ?agg=.
var aggregations = []string{"min", "max", "avg", "sum", "skew"}

// aggregate responds with the metrics named in ?get=, aggregated over objects. Each element of
// objects holds the metrics of one job, TaskManager or subtask. Without ?get= it lists the ids of
// all metrics.
func (s *Server) aggregate(w http.ResponseWriter, r *http.Request, objects [][]metrics.Metric) error {
	wanted := queryList(r, "agg")
	for i, a := range wanted {
		if wanted[i] = strings.ToLower(a); !slices.Contains(aggregations, wanted[i]) {
			return badParameter("query", "agg", a)
		}
	}
	if len(wanted) == 0 {
		wanted = aggregations
	}
	var names []string // the requested metrics, without duplicates
	at := map[string]int{}
	for _, name := range queryList(r, "get") {
		if _, known := at[name]; !known {
			at[name], names = len(names), append(names, name)
		}
	}
	if len(names) == 0 {
		resp, seen := []flinkMetric{}, map[string]bool{}
		for _, all := range objects {
			for _, m := range all {
				if !seen[m.ID] {
					seen[m.ID] = true
					resp = append(resp, flinkMetric{ID: m.ID})
				}
			}
		}
		return s.writeOK(w, r, resp)
	}
	found, values := make([]bool, len(names)), make([][]float64, len(names))
	for _, all := range objects {
		for i := range all {
			n, ok := at[all[i].ID]
			if !ok {
				continue
			}
			found[n] = true
			if all[i].IsNumber() {
				values[n] = append(values[n], all[i].Number)
			}
		}
	}
	resp := []aggregatedMetric{}
	// If any metric is unknown, the whole response is empty. Flink's tools rely on that.
	if slices.Contains(found, false) {
		return s.writeOK(w, r, resp)
	}
	for i, name := range names {
		if len(values[i]) > 0 {
			resp = append(resp, aggregateValues(name, values[i], wanted))
		}
	}
	return s.writeOK(w, r, resp)
}

// aggregateValues computes the wanted aggregations of values, which must not be empty.
func aggregateValues(id string, values []float64, wanted []string) aggregatedMetric {
	a := aggregatedMetric{ID: id}
	sum := 0.0
	for _, v := range values {
		sum += v
	}
	avg := sum / float64(len(values))
	for _, name := range wanted {
		switch name {
		case "min":
			a.Min = json.RawMessage(metrics.JSONNumber(slices.Min(values)))
		case "max":
			a.Max = json.RawMessage(metrics.JSONNumber(slices.Max(values)))
		case "avg":
			a.Avg = json.RawMessage(metrics.JSONNumber(avg))
		case "sum":
			a.Sum = json.RawMessage(metrics.JSONNumber(sum))
		case "skew":
			deviation, skew := 0.0, 0.0
			for _, v := range values {
				deviation += math.Abs(v-avg) / float64(len(values))
			}
			if avg != 0 {
				skew = min(100, deviation/avg*100)
			}
			a.Skew = json.RawMessage(metrics.JSONNumber(skew))
		}
	}
	return a
}

func (s *Server) taskManagersMetrics(w http.ResponseWriter, r *http.Request) error {
	hosts, err := s.opts.Cluster.TaskManagerMetrics(r.Context())
	if err != nil {
		return err
	}
	chosen := queryList(r, "taskmanagers")
	var all [][]metrics.Metric
	for _, h := range hosts {
		if len(chosen) == 0 || slices.Contains(chosen, h.TaskManager) {
			all = append(all, metrics.TaskManagerMetrics(h.Process))
		}
	}
	return s.aggregate(w, r, all)
}

func (s *Server) jobsMetrics(w http.ResponseWriter, r *http.Request) error {
	chosen := queryList(r, "jobs")
	for _, id := range chosen {
		if !isFlinkID(id) {
			return badParameter("query", "jobs", id)
		}
	}
	f, err := s.opts.Cluster.Metrics(r.Context())
	if err != nil {
		return err
	}
	var all [][]metrics.Metric
	if f.Cluster != nil {
		for i := range f.Cluster.Jobs {
			if j := &f.Cluster.Jobs[i]; len(chosen) == 0 || slices.Contains(chosen, j.ID) {
				all = append(all, metrics.JobMetrics(j, s.now()))
			}
		}
	}
	return s.aggregate(w, r, all)
}

func (s *Server) subtasksMetrics(w http.ResponseWriter, r *http.Request) error {
	f, subtasks, err := s.subtasksOf(r)
	if err != nil {
		return err
	}
	var all [][]metrics.Metric
	for _, c := range subtaskRanges(r) {
		for i := range subtasks {
			if n := subtasks[i].ID.Index; c[0] <= n && n <= c[1] {
				all = append(all, metrics.SubtaskMetrics(&f.Job, &subtasks[i], s.now()))
			}
		}
	}
	return s.aggregate(w, r, all)
}

// subtaskRanges parses ?subtasks=0,2-4 into inclusive ranges. A subtask that is named twice counts
// twice in the aggregations.
func subtaskRanges(r *http.Request) (ranges [][2]int) {
	parts := queryList(r, "subtasks")
	if len(parts) == 0 {
		return [][2]int{{0, math.MaxInt}}
	}
	for _, text := range parts {
		first, last, isRange := strings.Cut(text, "-")
		if !isRange {
			last = first
		}
		from, err1 := strconv.Atoi(strings.TrimSpace(first))
		to, err2 := strconv.Atoi(strings.TrimSpace(last))
		if err1 == nil && err2 == nil { // like Flink, ignore malformed ranges
			ranges = append(ranges, [2]int{from, to})
		}
	}
	return ranges
}
