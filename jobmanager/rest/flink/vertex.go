package flink

import (
	"cmp"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/metrics"
)

type attempt struct {
	Subtask        int              `json:"subtask"`
	Status         string           `json:"status"`
	Attempt        int              `json:"attempt"` // starts at 0
	Endpoint       string           `json:"endpoint"`
	span                            // start and end of the attempt
	StartTime      int64            `json:"start_time"` // duplicate of start-time for Flink's dashboard
	Metrics        ioMetrics        `json:"metrics"`
	TaskManagerID  string           `json:"taskmanager-id"`
	StatusDuration map[string]int64 `json:"status-duration"`
}

func attemptOf(s *api.Subtask, now time.Time) attempt {
	a := attempt{
		Subtask:        s.Index,
		Status:         s.State,
		Attempt:        s.AttemptNumber,
		Endpoint:       endpoint(s),
		span:           attemptSpan(s, now),
		Metrics:        group{[]api.Subtask{*s}}.metrics(),
		TaskManagerID:  cmp.Or(s.TaskManagerID, unassigned),
		StatusDuration: statusDuration(s, now),
	}
	a.StartTime = a.Start
	return a
}

// endpoint returns the address at which a subtask receives records, or else its host.
func endpoint(s *api.Subtask) string { return cmp.Or(s.Address, s.Host, unassigned) }

func host(s *api.Subtask) string { return cmp.Or(s.Host, unassigned) }

// Vertex returns the response to GET /jobs/{id}/vertices/{vertex}.
func Vertex(v *api.Vertex, now time.Time) any {
	subtasks := []attempt{}
	for i := range v.Subtasks {
		subtasks = append(subtasks, attemptOf(&v.Subtasks[i], now))
	}
	return map[string]any{
		"id":             metrics.FlinkID(v.UID),
		"name":           v.Name,
		"parallelism":    v.Parallelism,
		"maxParallelism": maxParallelism,
		"now":            now.UnixMilli(),
		"subtasks":       subtasks,
		"aggregated":     group{v.Subtasks}.aggregated(now),
	}
}

// Attempt returns the response to GET /jobs/{id}/vertices/{vertex}/subtasks/{index}, and to
// …/attempts/{attempt} below it.
func Attempt(_ *api.Job, _ *api.Vertex, s *api.Subtask, now time.Time) any { return attemptOf(s, now) }

// FindAttempt returns an attempt of a subtask by its number, or nil.
func FindAttempt(s *api.Subtask, number int) *api.Subtask {
	if s.AttemptNumber == number {
		return s
	}
	if s.Past == nil {
		return nil
	}
	for i := range s.Past.Earlier {
		if s.Past.Earlier[i].AttemptNumber == number {
			return &s.Past.Earlier[i]
		}
	}
	return nil
}

type subtaskTimes struct {
	Subtask    int              `json:"subtask"`
	Endpoint   string           `json:"endpoint"`
	Host       string           `json:"host"` // Flink 2 dropped this field, but its dashboard still reads it
	Duration   int64            `json:"duration"`
	Timestamps map[string]int64 `json:"timestamps"`
}

// SubtaskTimes returns the response to GET /jobs/{id}/vertices/{vertex}/subtasktimes.
func SubtaskTimes(v *api.Vertex, now time.Time) any {
	all := []subtaskTimes{}
	for i := range v.Subtasks {
		s := &v.Subtasks[i]
		states := statesOf(s)
		t := subtaskTimes{s.Index, endpoint(s), host(s), -1, stateTimestamps(subtaskStates, states)}
		if len(states) > 0 {
			end := now
			if api.Terminal(s.State) {
				end = s.Since
			}
			t.Duration = end.Sub(states[0].Since).Milliseconds()
		}
		all = append(all, t)
	}
	return map[string]any{"id": metrics.FlinkID(v.UID), "name": v.Name, "now": now.UnixMilli(), "subtasks": all}
}

type vertexTaskManager struct {
	Endpoint      string         `json:"endpoint"`
	Status        string         `json:"status"`
	span                         // start and end of the subtasks on this TaskManager
	Metrics       ioMetrics      `json:"metrics"`
	StatusCounts  map[string]int `json:"status-counts"`
	TaskManagerID string         `json:"taskmanager-id"`
	Aggregated    aggregated     `json:"aggregated"`
}

// VertexTaskManagers returns the response to GET /jobs/{id}/vertices/{vertex}/taskmanagers.
func VertexTaskManagers(v *api.Vertex, now time.Time) any {
	var order []string
	groups := map[string]*group{}
	for _, s := range v.Subtasks {
		g := groups[s.TaskManagerID]
		if g == nil {
			g = &group{}
			groups[s.TaskManagerID] = g
			order = append(order, s.TaskManagerID)
		}
		g.subtasks = append(g.subtasks, s)
	}
	all := []vertexTaskManager{}
	for _, id := range order {
		g := groups[id]
		all = append(all, vertexTaskManager{
			Endpoint:      endpoint(&g.subtasks[0]),
			Status:        api.StateOf(g.subtasks),
			span:          g.span(now),
			Metrics:       g.metrics(),
			StatusCounts:  g.counts(),
			TaskManagerID: cmp.Or(id, unassigned),
			Aggregated:    g.aggregated(now),
		})
	}
	return map[string]any{"id": metrics.FlinkID(v.UID), "name": v.Name, "now": now.UnixMilli(), "taskmanagers": all}
}

type backpressure struct {
	Subtask  int     `json:"subtask"`
	Attempt  int     `json:"attempt-number"`
	Level    string  `json:"backpressureLevel"`
	OldLevel string  `json:"backpressure-level"` // duplicate of Level for Flink's dashboard
	Ratio    float64 `json:"ratio"`
	Idle     float64 `json:"idleRatio"`
	Busy     float64 `json:"busyRatio"`
}

// pressureLevel returns Flink's back pressure level for a subtask that was unable to send for the
// given fraction of its time.
func pressureLevel(ratio float64) string {
	switch {
	case ratio <= .1:
		return "ok"
	case ratio <= .5:
		return "low"
	}
	return "high"
}

// Backpressure returns the response to GET /jobs/{id}/vertices/{vertex}/backpressure. If no subtask
// has reported metrics yet, the status is "deprecated", which is Flink's value for missing data.
func Backpressure(v *api.Vertex, now time.Time) any {
	all, highest := []backpressure{}, 0.
	for i := range v.Subtasks {
		s := &v.Subtasks[i]
		if s.Metrics == nil {
			continue
		}
		m := s.Metrics
		level := pressureLevel(m.BackpressuredRatio)
		all = append(all, backpressure{
			s.Index, s.AttemptNumber, level, level, m.BackpressuredRatio, m.IdleRatio, m.BusyRatio,
		})
		highest = max(highest, m.BackpressuredRatio)
	}
	if len(all) == 0 {
		return map[string]any{"status": "deprecated"}
	}
	level := pressureLevel(highest)
	return map[string]any{
		"status":             "ok",
		"backpressureLevel":  level,
		"backpressure-level": level,
		"end-timestamp":      now.UnixMilli(),
		"subtasks":           all,
	}
}

// FindVertex returns the vertex of j with the given Flink id, or nil.
func FindVertex(j *api.Job, id string) *api.Vertex {
	for i := range j.Vertices {
		if metrics.FlinkID(j.Vertices[i].UID) == id {
			return &j.Vertices[i]
		}
	}
	return nil
}
