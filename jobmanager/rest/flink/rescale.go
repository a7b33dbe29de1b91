package flink

import (
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/metrics"
)

// slotGroup is the name of the slot sharing group that all vertices are in. It is Flink's default
// name.
const slotGroup = "default"

type rescale struct {
	ID             string                    `json:"rescaleUuid"`
	RequirementsID string                    `json:"resourceRequirementsUuid"`
	Number         int                       `json:"rescaleAttemptId"`
	Vertices       map[string]rescaledVertex `json:"vertices"`
	Slots          map[string]rescaledSlots  `json:"slots"`
	States         []any                     `json:"schedulerStates"` // always empty: the job has no scheduler of its own
	Start          int64                     `json:"startTimestampInMillis"`
	End            *int64                    `json:"endTimestampInMillis"`
	State          *string                   `json:"terminalState"`
	Cause          string                    `json:"triggerCause"`
	Reason         *string                   `json:"terminatedReason"`
}

type rescaledVertex struct {
	ID         string `json:"jobVertexId"`
	Name       string `json:"jobVertexName"`
	GroupID    string `json:"slotSharingGroupId"`
	GroupName  string `json:"slotSharingGroupName"`
	Desired    int    `json:"desiredParallelism"`
	Sufficient int    `json:"sufficientParallelism"`
	Before     *int   `json:"preRescaleParallelism"`
	After      *int   `json:"postRescaleParallelism"`
}

type rescaledSlots struct {
	GroupID   string   `json:"slotSharingGroupId"`
	GroupName string   `json:"slotSharingGroupName"`
	Requested resource `json:"requestResourceProfile"`
	Desired   int      `json:"desiredSlots"`
	Minimal   int      `json:"minimalRequiredSlots"`
	Before    *int     `json:"preRescaleSlots"`
	After     *int     `json:"postRescaleSlots"`
	Acquired  resource `json:"acquiredResourceProfile"`
}

// nonZero returns a pointer to n, or nil if n is 0, so that an unknown value is null in JSON.
func nonZero(n int) *int {
	if n == 0 {
		return nil
	}
	return &n
}

// rescaleOf converts r to Flink's format. The result includes the vertices and slots only if
// details is true.
func rescaleOf(j *api.Job, r *api.Rescale, details bool) *rescale {
	f := &rescale{
		ID:             r.ID,
		RequirementsID: r.ID,
		Number:         r.Number,
		Cause:          r.Cause,
		Start:          r.StartedAt.UnixMilli(),
		States:         []any{},
		Vertices:       map[string]rescaledVertex{},
		Slots:          map[string]rescaledSlots{},
	}
	if r.EndedAt != nil {
		end := r.EndedAt.UnixMilli()
		f.End, f.State, f.Reason = &end, &r.State, &r.Reason
	}
	if !details {
		return f
	}
	before, after, desired := 0, 0, 0
	for _, v := range r.Vertices {
		before, after, desired = max(before, v.Before), max(after, v.After), max(desired, v.Wanted)
		for i := range j.Vertices {
			if x := &j.Vertices[i]; x.ID == v.Vertex {
				id := metrics.FlinkID(x.UID)
				f.Vertices[id] = rescaledVertex{
					id, x.Name, j.ID, slotGroup, v.Wanted, 1, nonZero(v.Before), nonZero(v.After),
				}
			}
		}
	}
	unknown := resource{-1, -1, -1, -1, -1, map[string]float64{}}
	f.Slots[j.ID] = rescaledSlots{j.ID, slotGroup, unknown, desired, 1, nonZero(before), nonZero(after), unknown}
	return f
}

// RescaleHistory returns the response to GET /jobs/{id}/rescales/history, newest first.
func RescaleHistory(j *api.Job, _ time.Time) any {
	all := []*rescale{}
	for i := range j.Rescales {
		all = append(all, rescaleOf(j, &j.Rescales[len(j.Rescales)-1-i], false))
	}
	return all
}

// RescaleDetails returns the response to GET /jobs/{id}/rescales/details/{rescale}, or nil if the
// job has no rescale with that id.
func RescaleDetails(j *api.Job, id string) any {
	for i := range j.Rescales {
		if j.Rescales[i].ID == id {
			return rescaleOf(j, &j.Rescales[i], true)
		}
	}
	return nil
}

type rescaleCounts struct {
	Ignored    int `json:"ignored"`
	InProgress int `json:"inProgress"`
	Completed  int `json:"completed"`
	Failed     int `json:"failed"`
}

// countRescales counts the job's rescales by state. The result took maps each state to the
// durations, in milliseconds, of the rescales that ended in it. The key "" has the durations of all
// ended rescales.
func countRescales(j *api.Job) (c rescaleCounts, took map[string][]int64) {
	took = map[string][]int64{}
	for _, r := range j.Rescales {
		switch r.State {
		case api.RescaleCompleted:
			c.Completed++
		case api.RescaleFailed:
			c.Failed++
		case api.RescaleIgnored:
			c.Ignored++
		default:
			c.InProgress++
			continue
		}
		ms := r.EndedAt.Sub(r.StartedAt).Milliseconds()
		took[r.State], took[""] = append(took[r.State], ms), append(took[""], ms)
	}
	return c, took
}

// RescaleOverview returns the response to GET /jobs/{id}/rescales/overview.
func RescaleOverview(j *api.Job, _ time.Time) any {
	newest := map[string]*rescale{"completed": nil, "failed": nil, "ignored": nil}
	names := map[string]string{
		api.RescaleCompleted: "completed", api.RescaleFailed: "failed", api.RescaleIgnored: "ignored",
	}
	for i := range j.Rescales {
		if name := names[j.Rescales[i].State]; name != "" {
			newest[name] = rescaleOf(j, &j.Rescales[i], false)
		}
	}
	counts, _ := countRescales(j)
	return map[string]any{"rescalesCounts": counts, "latest": newest}
}

// RescaleSummary returns the response to GET /jobs/{id}/rescales/summary.
func RescaleSummary(j *api.Job, _ time.Time) any {
	counts, took := countRescales(j)
	of := func(state string) stats { return statsOf(api.DistributionOf(took[state]), len(took[state]) == 0) }
	return map[string]any{
		"rescalesCounts":                         counts,
		"rescalesDurationStatsInMillis":          of(""),
		"completedRescalesDurationStatsInMillis": of(api.RescaleCompleted),
		"ignoredRescalesDurationStatsInMillis":   of(api.RescaleIgnored),
		"failedRescalesDurationStatsInMillis":    of(api.RescaleFailed),
	}
}

type rescaleConfig struct {
	History int `json:"rescaleHistoryMax"`
	// Mode is always null, because a job uses its configured parallelism and not all available
	// slots.
	Mode        *string `json:"schedulerExecutionMode"`
	SlotTimeout int64   `json:"submissionResourceWaitTimeoutInMillis"`
	SlotWait    int64   `json:"submissionResourceStabilizationTimeoutInMillis"`
	// SlotIdle is always 0, because a job releases unused slots immediately.
	SlotIdle      int64 `json:"slotIdleTimeoutInMillis"`
	Cooldown      int64 `json:"executingCooldownTimeoutInMillis"`
	Stabilization int64 `json:"executingResourceStabilizationTimeoutInMillis"`
	// Delay is always 0, because a rescale triggers a checkpoint instead of waiting for the next
	// one.
	Delay int64 `json:"maximumDelayForTriggeringRescaleInMillis"`
	// FailedOnes is always 1: if the checkpoint that a rescale triggers fails, the job does not
	// wait for another, but rescales from the previous checkpoint.
	FailedOnes int `json:"rescaleOnFailedCheckpointCount"`
}

// RescaleConfig returns the response to GET /jobs/{id}/rescales/config. All values are constants in
// Weir.
func RescaleConfig(*api.Job, time.Time) any {
	return rescaleConfig{
		History:       api.RescaleHistory,
		SlotTimeout:   job.SlotTimeout.Milliseconds(),
		SlotWait:      job.SlotWait.Milliseconds(),
		Cooldown:      job.ScaleUpAfter.Milliseconds(),
		Stabilization: job.SlotWait.Milliseconds(),
		FailedOnes:    1,
	}
}
