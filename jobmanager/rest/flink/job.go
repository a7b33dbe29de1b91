package flink

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/metrics"
)

// Flink has several job types and schedulers. Weir always reports these.
const (
	streaming = "STREAMING" // job type
	adaptive  = "Adaptive"  // the scheduler that adapts the parallelism to the free slots
)

// maxParallelism is the number of key groups.
const maxParallelism = 1 << 16

// jobStates and subtaskStates list all states that Flink has. A response that is keyed by state
// must contain every one of them, even with the value 0.
var (
	jobStates = []string{
		"INITIALIZING", "CREATED", "RUNNING", "FAILING", "FAILED", "CANCELLING", "CANCELED", "FINISHED", "RESTARTING",
		"SUSPENDED", "RECONCILING",
	}
	subtaskStates = []string{
		"CREATED", "SCHEDULED", "DEPLOYING", "INITIALIZING", "RUNNING", "FINISHED", "CANCELING", "CANCELED", "FAILED",
		"RECONCILING",
	}
)

// zeroByState returns a map from each state to 0.
func zeroByState[N int | int64](states []string) map[string]N {
	m := make(map[string]N, len(states))
	for _, s := range states {
		m[s] = 0
	}
	return m
}

// stateTimestamps maps each state name in all to the time at which the state was entered. The times
// come from the history in states. A state that was never entered maps to 0.
func stateTimestamps(all []string, states []api.StateSince) map[string]int64 {
	m := zeroByState[int64](all)
	for _, s := range states {
		m[s.State] = s.Since.UnixMilli()
	}
	return m
}

// span is a period of time in Flink's format.
type span struct {
	Start    int64 `json:"start-time"` // -1 if it has not begun
	End      int64 `json:"end-time"`   // -1 if it has not ended
	Duration int64 `json:"duration"`   // measured until now if it has not ended; -1 if it has not begun
}

// spanOf returns the span from start to end. If end is -1, the duration is measured until now.
func spanOf(start, end int64, now time.Time) span {
	switch {
	case start < 0:
		return span{-1, -1, -1}
	case end < 0:
		return span{start, -1, now.UnixMilli() - start}
	}
	return span{start, end, end - start}
}

// jobSpan returns the time from the submission of a job to its end.
func jobSpan(j *api.Job, now time.Time) span {
	end := int64(-1)
	if j.EndedAt != nil {
		end = j.EndedAt.UnixMilli()
	}
	return spanOf(j.SubmittedAt.UnixMilli(), end, now)
}

type jobStatus struct {
	ID     string `json:"id"`
	Status string `json:"status"`
}

// Jobs returns the response to GET /jobs.
func Jobs(jobs []*api.Job, _ time.Time) any {
	list := []jobStatus{}
	for _, j := range jobs {
		list = append(list, jobStatus{j.ID, j.State})
	}
	return map[string]any{"jobs": list}
}

// Status returns the response to GET /jobs/{id}/status.
func Status(j *api.Job, _ time.Time) any { return map[string]string{"status": j.State} }

type jobSummary struct {
	JID              string `json:"jid"`
	Name             string `json:"name"`
	JobType          string `json:"jobType"`
	SchedulerType    string `json:"schedulerType"`
	State            string `json:"state"`
	span                    // start and end of the job
	LastModification int64  `json:"last-modification"`
	// Tasks holds the number of subtasks in each state, keyed by the state's name in lower case.
	// The key "total" has their sum.
	Tasks            map[string]int `json:"tasks"`
	PendingOperators int            `json:"pending-operators"`
}

// JobsOverview returns the response to GET /jobs/overview.
func JobsOverview(jobs []*api.Job, now time.Time) any {
	return map[string]any{"jobs": summaries(jobs, now)}
}

func summaries(jobs []*api.Job, now time.Time) []jobSummary {
	list := []jobSummary{}
	for _, j := range jobs {
		o := jobSummary{
			JID:              j.ID,
			Name:             j.Name,
			JobType:          streaming,
			SchedulerType:    adaptive,
			State:            j.State,
			span:             jobSpan(j, now),
			LastModification: j.SubmittedAt.UnixMilli(),
			Tasks:            map[string]int{"total": 0},
		}
		for _, s := range subtaskStates {
			o.Tasks[strings.ToLower(s)] = 0
		}
		for _, v := range j.Vertices {
			for i := range v.Subtasks {
				t := &v.Subtasks[i]
				o.Tasks["total"]++
				o.Tasks[strings.ToLower(t.State)]++
				o.LastModification = max(o.LastModification, t.Since.UnixMilli())
			}
		}
		o.LastModification = max(o.LastModification, o.End)
		list = append(list, o)
	}
	return list
}

type jobDetails struct {
	JID              string           `json:"jid"`
	Name             string           `json:"name"`
	IsStoppable      bool             `json:"isStoppable"`
	State            string           `json:"state"`
	JobType          string           `json:"job-type"`
	SchedulerType    string           `json:"schedulerType"`
	span                              // start and end of the job
	MaxParallelism   int              `json:"maxParallelism"`
	ApplicationID    string           `json:"application-id"`
	Now              int64            `json:"now"`
	Timestamps       map[string]int64 `json:"timestamps"`
	Vertices         []vertexSummary  `json:"vertices"`
	StatusCounts     map[string]int   `json:"status-counts"` // number of vertices in each state
	Plan             plan             `json:"plan"`
	PendingOperators int              `json:"pending-operators"`
}

type vertexSummary struct {
	ID                 string         `json:"id"`
	SlotSharingGroupID string         `json:"slotSharingGroupId"`
	Name               string         `json:"name"`
	MaxParallelism     int            `json:"maxParallelism"`
	Parallelism        int            `json:"parallelism"`
	Status             string         `json:"status"`
	span                              // from the first subtask's start to the last one's end
	Tasks              map[string]int `json:"tasks"`
	Metrics            ioMetrics      `json:"metrics"`
}

// Job returns the response to GET /jobs/{id}.
func Job(j *api.Job, now time.Time) any {
	d := jobDetails{
		JID:            j.ID,
		Name:           j.Name,
		IsStoppable:    true,
		State:          j.State,
		JobType:        streaming,
		SchedulerType:  adaptive,
		span:           jobSpan(j, now),
		MaxParallelism: maxParallelism,
		ApplicationID:  j.ID,
		Now:            now.UnixMilli(),
		Timestamps:     stateTimestamps(jobStates, j.States),
		Vertices:       []vertexSummary{},
		StatusCounts:   zeroByState[int](subtaskStates),
		Plan:           planOf(j),
	}
	d.Timestamps["INITIALIZING"] = j.SubmittedAt.UnixMilli()
	for i := range j.Vertices {
		v := &j.Vertices[i]
		g := group{subtasks: v.Subtasks}
		d.StatusCounts[v.State]++
		d.Vertices = append(d.Vertices, vertexSummary{
			ID:                 metrics.FlinkID(v.UID),
			SlotSharingGroupID: j.ID,
			Name:               v.Name,
			MaxParallelism:     maxParallelism,
			Parallelism:        v.Parallelism,
			Status:             v.State,
			span:               g.span(now),
			Tasks:              g.counts(),
			Metrics:            g.metrics(),
		})
	}
	return d
}

// JobConfig returns the response to GET /jobs/{id}/config. It always reports object reuse, which is
// Flink's term for passing records between chained operators without copying them.
func JobConfig(j *api.Job, _ time.Time) any {
	return map[string]any{"jid": j.ID, "name": j.Name, "execution-config": map[string]any{
		"restart-strategy":  restartStrategy(j.Settings),
		"job-parallelism":   j.Parallelism,
		"object-reuse-mode": true,
		"user-config":       j.Settings,
	}}
}

// restartStrategy describes the restart strategy in settings as one line of text.
func restartStrategy(settings map[string]string) string {
	strategy := settings["restart-strategy.type"]
	prefix := "restart-strategy." + strategy + "."
	text := strategy
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if name, ok := strings.CutPrefix(key, prefix); ok {
			text += ", " + name + " " + settings[key]
		}
	}
	return text
}
