package flink

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/metrics"
)

// accumulator is Flink's representation of a program's counter or named result. The value is always
// encoded as a string.
type accumulator struct {
	Name  string `json:"name"`
	Type  string `json:"type"`
	Value string `json:"value"`
}

// Types of accumulators.
const (
	counter = "LongCounter"
	text    = "String"
)

// accumulators returns the counters of subtasks, summed by name.
func accumulators(subtasks ...api.Subtask) []accumulator {
	sums := map[string]uint64{}
	for i := range subtasks {
		if m := subtasks[i].Metrics; m != nil {
			for name, n := range m.User {
				sums[name] += n
			}
		}
	}
	return counters(sums)
}

func counters(sums map[string]uint64) []accumulator {
	all := []accumulator{}
	for _, name := range slices.Sorted(maps.Keys(sums)) {
		all = append(all, accumulator{name, counter, strconv.FormatUint(sums[name], 10)})
	}
	return all
}

// results returns the named results of a job that has ended, as accumulators.
func results(r *api.Result) []accumulator {
	if r == nil {
		return []accumulator{}
	}
	all := counters(r.Sums)
	for _, name := range slices.Sorted(maps.Keys(r.Texts)) {
		all = append(all, accumulator{name, text, r.Texts[name]})
	}
	return all
}

// serializeAll returns the value of each accumulator as a serialized Java object, by name.
func serializeAll(all []accumulator) map[string][]byte {
	m := map[string][]byte{}
	for _, a := range all {
		m[a.Name] = a.serialize()
	}
	return m
}

// JobAccumulators returns the response to GET /jobs/{id}/accumulators: the counters summed over all
// subtasks, followed by the named results. If serialized is true, it also includes the values as
// Java objects.
func JobAccumulators(j *api.Job, serialized bool) any {
	var subtasks []api.Subtask
	for _, v := range j.Vertices {
		subtasks = append(subtasks, v.Subtasks...)
	}
	all := append(accumulators(subtasks...), results(j.Result)...)
	objects := map[string][]byte{}
	if serialized {
		objects = serializeAll(all)
	}
	return map[string]any{
		"job-accumulators": []any{}, "user-task-accumulators": all, "serialized-user-task-accumulators": objects,
	}
}

// VertexAccumulators returns the response to GET /jobs/{id}/vertices/{vertex}/accumulators.
func VertexAccumulators(v *api.Vertex, _ time.Time) any {
	return map[string]any{"id": metrics.FlinkID(v.UID), "user-accumulators": accumulators(v.Subtasks...)}
}

type subtaskAccumulators struct {
	Subtask      int           `json:"subtask"`
	Attempt      int           `json:"attempt"`
	Endpoint     string        `json:"endpoint"`
	Host         string        `json:"host"` // Flink 2 dropped this field, but its dashboard still reads it
	Accumulators []accumulator `json:"user-accumulators"`
}

// SubtasksAccumulators returns the response to GET
// /jobs/{id}/vertices/{vertex}/subtasks/accumulators.
func SubtasksAccumulators(v *api.Vertex, _ time.Time) any {
	all := []subtaskAccumulators{}
	for i := range v.Subtasks {
		s := &v.Subtasks[i]
		all = append(all, subtaskAccumulators{s.Index, s.AttemptNumber, endpoint(s), host(s), accumulators(*s)})
	}
	return map[string]any{"id": metrics.FlinkID(v.UID), "parallelism": v.Parallelism, "subtasks": all}
}

// AttemptAccumulators returns the response to GET
// /jobs/{id}/vertices/{vertex}/subtasks/{index}/attempts/{attempt}/accumulators.
func AttemptAccumulators(j *api.Job, v *api.Vertex, s *api.Subtask, _ time.Time) any {
	return map[string]any{
		"subtask":           s.Index,
		"attempt":           s.AttemptNumber,
		"id":                fmt.Sprintf("%s_%s_%d_%d", j.ID, metrics.FlinkID(v.UID), s.Index, s.AttemptNumber),
		"user-accumulators": accumulators(*s),
	}
}
