package flink

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/metrics"
)

// stats is a distribution in Flink's format.
type stats struct {
	Min  int64  `json:"min"`
	Max  int64  `json:"max"`
	Avg  int64  `json:"avg"`
	P50  double `json:"p50"`
	P90  double `json:"p90"`
	P95  double `json:"p95"`
	P99  double `json:"p99"`
	P999 double `json:"p999"`
}

// double is a float64 that encodes NaN as the string "NaN", as Flink does.
type double float64

// MarshalJSON implements json.Marshaler.
func (d double) MarshalJSON() ([]byte, error) {
	if math.IsNaN(float64(d)) {
		return []byte(`"NaN"`), nil
	}
	return json.Marshal(float64(d))
}

// statsOf converts d to Flink's format. If the distribution is empty, its percentiles are NaN.
func statsOf(d api.Distribution, empty bool) stats {
	if empty {
		none := double(math.NaN())
		return stats{P50: none, P90: none, P95: none, P99: none, P999: none}
	}
	return stats{d.Min, d.Max, d.Avg, double(d.P50), double(d.P90), double(d.P95), double(d.P99), double(d.P999)}
}

// checkpointNumbers holds the fields that Flink reports both for a whole checkpoint and for each of
// its vertices.
type checkpointNumbers struct {
	ID             uint64 `json:"id"`
	Status         string `json:"status"`
	LatestAck      int64  `json:"latest_ack_timestamp"` // -1 before the first ack
	CheckpointSize uint64 `json:"checkpointed_size"`    // bytes written for this checkpoint
	StateSize      uint64 `json:"state_size"`
	Duration       int64  `json:"end_to_end_duration"`
	Alignment      int    `json:"alignment_buffered"` // always 0, as in Flink
	Processed      uint64 `json:"processed_data"`
	Persisted      uint64 `json:"persisted_data"`
	Subtasks       int    `json:"num_subtasks"`
	Acknowledged   int    `json:"num_acknowledged_subtasks"`
}

type checkpoint struct {
	ClassName string `json:"className"`
	checkpointNumbers
	IsSavepoint     bool    `json:"is_savepoint"`
	SavepointFormat *string `json:"savepointFormat"`
	Trigger         int64   `json:"trigger_timestamp"`
	CheckpointType  string  `json:"checkpoint_type"`
	// Tasks holds the stats of each vertex, by vertex id. It is only filled in by
	// CheckpointDetails.
	Tasks map[string]checkpointNumbers `json:"tasks"`
	*completed
	*failed
}

type completed struct {
	ExternalPath *string `json:"external_path"`
	Discarded    bool    `json:"discarded"`
}

type failed struct {
	FailureTimestamp int64  `json:"failure_timestamp"`
	FailureMessage   string `json:"failure_message"`
}

func isSavepoint(c *api.Checkpoint) bool { return c.Kind == "savepoint" || c.Kind == "stop" }

// checkpointType returns Flink's name for the type of c.
func checkpointType(c *api.Checkpoint) string {
	switch {
	case c.Kind == "savepoint":
		return "SAVEPOINT"
	case c.Kind == "stop":
		return "SYNC_SAVEPOINT"
	case c.Unaligned:
		return "UNALIGNED_CHECKPOINT"
	}
	return "CHECKPOINT"
}

// checkpointOf converts c to Flink's format. A savepoint is a checkpoint that is then copied to a
// folder of its own. If that copy failed, c is reported as failed even though the checkpoint
// completed.
func checkpointOf(c *api.Checkpoint) *checkpoint {
	if c.SavepointFailure != "" {
		without := *c
		without.Status, without.Failure, without.SavepointFailure = api.CheckpointFailed, c.SavepointFailure, ""
		c = &without
	}
	trigger := c.TriggeredAt.UnixMilli()
	f := &checkpoint{
		ClassName:      strings.ToLower(c.Status),
		IsSavepoint:    isSavepoint(c),
		Trigger:        trigger,
		CheckpointType: checkpointType(c),
		Tasks:          map[string]checkpointNumbers{},
		checkpointNumbers: checkpointNumbers{
			ID:             c.ID,
			Status:         c.Status,
			LatestAck:      -1,
			CheckpointSize: c.NewBytes,
			StateSize:      c.Bytes,
			Duration:       c.DurationMS,
			Processed:      c.ProcessedBytes,
			Persisted:      c.InFlightBytes,
			Subtasks:       c.Subtasks,
			Acknowledged:   c.Acked,
		},
	}
	if c.Acked > 0 {
		f.LatestAck = trigger + c.DurationMS
	}
	if f.IsSavepoint {
		format := cmp.Or(c.Format, api.FormatCanonical)
		f.SavepointFormat = &format
	}
	switch c.Status {
	case api.CheckpointCompleted:
		f.completed = &completed{Discarded: c.Discarded && c.Savepoint == ""}
		if path := cmp.Or(c.Savepoint, c.Path); path != "" {
			f.ExternalPath = &path
		}
	case api.CheckpointFailed:
		f.failed = &failed{trigger + c.DurationMS, c.Failure}
	}
	return f
}

type restored struct {
	ID               uint64 `json:"id"`
	RestoreTimestamp int64  `json:"restore_timestamp"`
	IsSavepoint      bool   `json:"is_savepoint"`
	ExternalPath     string `json:"external_path"`
}

type latest struct {
	Completed *checkpoint `json:"completed"`
	Savepoint *checkpoint `json:"savepoint"`
	Failed    *checkpoint `json:"failed"`
	Restored  *restored   `json:"restored"`
}

// Checkpoints returns the response to GET /jobs/{id}/checkpoints.
func Checkpoints(j *api.Job, _ time.Time) any {
	c := &j.Checkpoints
	history := []*checkpoint{}
	for i := range c.History {
		history = append(history, checkpointOf(&c.History[i]))
	}
	return map[string]any{
		"counts": map[string]int{
			"restored":    c.Restored,
			"total":       c.Completed + c.Failed + c.InProgress,
			"in_progress": c.InProgress,
			"completed":   c.Completed,
			"failed":      c.Failed,
		},
		"summary": summary(c.Summary),
		"latest":  latestOf(j),
		"history": history,
	}
}

// latestOf returns the newest of each of these for the job: completed checkpoint, savepoint, failed
// checkpoint and restored checkpoint. It finds them even if they are too old to appear in the
// checkpoint history.
func latestOf(j *api.Job) latest {
	newest := func(is func(*checkpoint) bool) *checkpoint {
		for _, all := range [][]api.Checkpoint{j.Checkpoints.History, j.Checkpoints.Older} {
			for i := range all {
				if c := checkpointOf(&all[i]); is(c) {
					return c
				}
			}
		}
		return nil
	}
	l := latest{
		Completed: newest(func(c *checkpoint) bool { return c.completed != nil && !c.IsSavepoint }),
		Savepoint: newest(func(c *checkpoint) bool { return c.completed != nil && c.IsSavepoint }),
		Failed:    newest(func(c *checkpoint) bool { return c.failed != nil }),
	}
	if r := j.Checkpoints.RestoredFrom; r != nil {
		l.Restored = &restored{r.ID, 0, isSavepoint(r), r.Path}
		if at := j.Checkpoints.RestoredAt; at != nil {
			l.Restored.RestoreTimestamp = at.UnixMilli()
		}
	}
	return l
}

func summary(s *api.CheckpointSummary) any {
	empty := s == nil
	if empty {
		s = &api.CheckpointSummary{}
	}
	return map[string]stats{
		"checkpointed_size":   statsOf(s.NewBytes, empty),
		"state_size":          statsOf(s.Bytes, empty),
		"end_to_end_duration": statsOf(s.DurationMS, empty),
		"alignment_buffered":  {},
		"processed_data":      statsOf(s.ProcessedBytes, empty),
		"persisted_data":      statsOf(s.InFlightBytes, empty),
	}
}

// CheckpointDetails returns the response to GET /jobs/{id}/checkpoints/details/{checkpoint}. It has
// an entry for every vertex of the job, because Flink's dashboard requires that.
func CheckpointDetails(j *api.Job, d *api.CheckpointDetails) any {
	c := checkpointOf(&d.Checkpoint)
	for i := range j.Vertices {
		c.Tasks[metrics.FlinkID(j.Vertices[i].UID)] = vertexStats(&j.Vertices[i], d)
	}
	return c
}

// subtaskStats returns the checkpoint stats of the subtasks of v. It returns nil if they are
// unknown because an earlier leader took the checkpoint.
func subtaskStats(v *api.Vertex, d *api.CheckpointDetails) []api.CheckpointSubtask {
	i := slices.IndexFunc(d.Vertices, func(p api.CheckpointVertex) bool { return p.ID == v.ID })
	if i < 0 {
		return nil
	}
	return d.Vertices[i].Subtasks
}

// vertexStats aggregates the checkpoint stats of the subtasks of v. If these stats are unknown and
// the checkpoint has completed, all subtasks count as acknowledged.
func vertexStats(v *api.Vertex, d *api.CheckpointDetails) checkpointNumbers {
	subtasks := subtaskStats(v, d)
	n := checkpointNumbers{ID: d.ID, Status: d.Status, LatestAck: -1, Duration: -1, Subtasks: len(subtasks)}
	if subtasks == nil {
		n.Subtasks = v.Parallelism
		if d.Status == api.CheckpointCompleted {
			n.Acknowledged = n.Subtasks
		}
	}
	for _, s := range subtasks {
		if s.AckedAt == nil {
			continue
		}
		n.Acknowledged++
		n.LatestAck, n.Duration = max(n.LatestAck, s.AckedAt.UnixMilli()), max(n.Duration, s.DurationMS)
		n.CheckpointSize += s.NewBytes
		n.StateSize += s.Bytes
		n.Processed += s.ProcessedBytes
		n.Persisted += s.InFlightBytes
	}
	return n
}

type subtaskCheckpoint struct {
	ClassName string `json:"className"`
	Index     int    `json:"index"`
	Status    string `json:"status"`
	*acked
}

type acked struct {
	Ack            int64             `json:"ack_timestamp"`
	Duration       int64             `json:"end_to_end_duration"`
	CheckpointSize uint64            `json:"checkpointed_size"`
	StateSize      uint64            `json:"state_size"`
	Checkpoint     map[string]int64  `json:"checkpoint"`
	Alignment      map[string]uint64 `json:"alignment"`
	StartDelay     int64             `json:"start_delay"`
	Unaligned      bool              `json:"unaligned_checkpoint"`
	Aborted        bool              `json:"aborted"`
}

type vertexCheckpoint struct {
	checkpointNumbers
	Summary  any                 `json:"summary"`
	Subtasks []subtaskCheckpoint `json:"subtasks"`
}

// CheckpointVertex returns the response to GET
// /jobs/{id}/checkpoints/details/{checkpoint}/subtasks/{vertex}.
func CheckpointVertex(v *api.Vertex, d *api.CheckpointDetails) any {
	f := vertexCheckpoint{checkpointNumbers: vertexStats(v, d), Subtasks: []subtaskCheckpoint{}}
	all := subtaskStats(v, d)
	for _, s := range all {
		if s.AckedAt == nil {
			f.Subtasks = append(f.Subtasks,
				subtaskCheckpoint{ClassName: "pending", Index: s.Index, Status: "pending_or_failed"})
			continue
		}
		f.Subtasks = append(f.Subtasks, subtaskCheckpoint{"completed", s.Index, "completed", &acked{
			Ack:            s.AckedAt.UnixMilli(),
			Duration:       s.DurationMS,
			CheckpointSize: s.NewBytes,
			StateSize:      s.Bytes,
			Checkpoint:     map[string]int64{"sync": s.SyncMS, "async": s.AsyncMS},
			Alignment: map[string]uint64{
				"buffered":  0,
				"processed": s.ProcessedBytes,
				"persisted": s.InFlightBytes,
				"duration":  uint64(s.AlignmentMS),
			},
			StartDelay: s.StartDelayMS,
			Unaligned:  s.Unaligned,
			Aborted:    d.Status == api.CheckpointFailed,
		}})
	}
	f.Summary = subtaskSummary(all)
	return f
}

// subtaskSummary returns the distribution of each stat over the subtasks that have acknowledged the
// checkpoint.
func subtaskSummary(all []api.CheckpointSubtask) any {
	of := func(number func(api.CheckpointSubtask) int64) stats {
		var numbers []int64
		for _, s := range all {
			if s.AckedAt != nil {
				numbers = append(numbers, number(s))
			}
		}
		return statsOf(api.DistributionOf(numbers), len(numbers) == 0)
	}
	return map[string]any{
		"checkpointed_size":   of(func(s api.CheckpointSubtask) int64 { return int64(s.NewBytes) }),
		"state_size":          of(func(s api.CheckpointSubtask) int64 { return int64(s.Bytes) }),
		"end_to_end_duration": of(func(s api.CheckpointSubtask) int64 { return s.DurationMS }),
		"checkpoint_duration": map[string]stats{
			"sync":  of(func(s api.CheckpointSubtask) int64 { return s.SyncMS }),
			"async": of(func(s api.CheckpointSubtask) int64 { return s.AsyncMS }),
		},
		"alignment": map[string]stats{
			"buffered":  {},
			"processed": of(func(s api.CheckpointSubtask) int64 { return int64(s.ProcessedBytes) }),
			"persisted": of(func(s api.CheckpointSubtask) int64 { return int64(s.InFlightBytes) }),
			"duration":  of(func(s api.CheckpointSubtask) int64 { return s.AlignmentMS }),
		},
		"start_delay": of(func(s api.CheckpointSubtask) int64 { return s.StartDelayMS }),
	}
}

type checkpointConfig struct {
	Mode             string              `json:"mode"`
	Interval         int64               `json:"interval"`
	Timeout          int64               `json:"timeout"`
	MinPause         int64               `json:"min_pause"`
	MaxConcurrent    int                 `json:"max_concurrent"`
	Externalization  api.Externalization `json:"externalization"`
	StateBackend     string              `json:"state_backend"`
	Storage          string              `json:"checkpoint_storage"`
	Unaligned        bool                `json:"unaligned_checkpoints"`
	TolerableFailed  int                 `json:"tolerable_failed_checkpoints"`
	AlignedTimeout   int64               `json:"aligned_checkpoint_timeout"`
	AfterTasksFinish bool                `json:"checkpoints_after_tasks_finish"`
	Changelog        bool                `json:"state_changelog_enabled"`
	Materialization  int64               `json:"changelog_periodic_materialization_interval"`
	// ChangelogStorage is always null. Weir has no state changelog, because its checkpoints are
	// always incremental.
	ChangelogStorage *string `json:"changelog_storage"`
}

// CheckpointConfig returns the response to GET /jobs/{id}/checkpoints/config.
func CheckpointConfig(c api.CheckpointConfig) any {
	f := checkpointConfig{
		Mode:             c.Mode,
		Interval:         c.Interval,
		Timeout:          c.Timeout,
		MinPause:         c.MinPause,
		MaxConcurrent:    c.MaxConcurrent,
		Externalization:  c.Externalization,
		StateBackend:     c.StateBackend,
		Storage:          c.CheckpointStorage,
		Unaligned:        c.Unaligned,
		TolerableFailed:  c.TolerableFailed,
		AlignedTimeout:   c.AlignedTimeout,
		AfterTasksFinish: c.AfterTasksFinish,
		Materialization:  -1,
	}
	if f.Interval == 0 { // periodic checkpoints are disabled
		f.Interval = math.MaxInt64
	}
	return f
}
