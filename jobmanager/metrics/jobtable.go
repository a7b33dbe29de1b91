package metrics

import (
	"time"

	"github.com/weirstream/weir/internal/cluster/stats"
)

// running is a job together with the time of the request.
type running struct {
	*stats.Running
	now time.Time
}

// secondsIn returns how long the job has been in state, or 0 if it is in another state.
func (r running) secondsIn(state string) float64 {
	if r.State != state || r.Since.IsZero() {
		return 0
	}
	return max(0, r.now.Sub(r.Since).Seconds())
}

// integrity returns a getter for a result of the verification of checkpoints, unless that is off.
func integrity(of func(*stats.Integrity) float64) func(running) float64 {
	return func(r running) float64 {
		if r.Integrity == nil {
			return none
		}
		return of(r.Integrity)
	}
}

// scheduled returns a getter for a duration that only a job with scheduled savepoints has.
func scheduled(of func(running) time.Duration) func(running) float64 {
	return func(r running) float64 {
		if r.SavepointInterval == 0 {
			return none
		}
		return max(0, of(r).Seconds())
	}
}

// last returns a getter for a value of the last completed checkpoint. The getter returns otherwise
// if there is no checkpoint.
func last(of func(*stats.Checkpoint) float64, otherwise float64) func(running) float64 {
	return func(r running) float64 {
		if r.Last == nil {
			return otherwise
		}
		return of(r.Last)
	}
}

// phase returns a getter for the duration of a phase of the last checkpoint in the slowest subtask.
func phase(of func(*stats.Phases) time.Duration) func(running) float64 {
	return last(func(c *stats.Checkpoint) float64 {
		if c.Phases == nil {
			return none
		}
		return of(c.Phases).Seconds()
	}, none)
}

// jobRows are the metrics of a job that has not ended. Flink reports -1 for checkpoint values
// before the first checkpoint.
var jobRows = append([]row[running]{
	{"job_running", gauge, "1 while the job is RUNNING, else 0.", "", 0, 0, func(r running) float64 {
		return bit(r.State == "RUNNING")
	}},
	{
		"job_uptime_seconds", gauge, "Time for which the job has been RUNNING without a restart.", "uptime", long, 1000,
		func(r running) float64 { return r.secondsIn("RUNNING") },
	},
	{
		"job_restarts_total", counter, "Restarts of the job or of a part of it, those for a new parallelism included.",
		"numRestarts", long, 0, func(r running) float64 { return float64(r.Restarts) },
	},
	{
		"job_skipped_records_total", counter, "Poison records that the job and those that it continues have skipped.",
		"", 0, 0, func(r running) float64 { return float64(r.Skipped) },
	},
	{"job_missing_slots", gauge, "Slots that the job waits for.", "", 0, 0, func(r running) float64 {
		return float64(r.MissingSlots)
	}},
	{
		`job_checkpoints_total{result="completed"}`, counter, "Checkpoints that have ended.",
		"numberOfCompletedCheckpoints", long, 0, func(r running) float64 { return float64(r.Completed) },
	},
	{
		`job_checkpoints_total{result="failed"}`, counter, "", "numberOfFailedCheckpoints", long, 0,
		func(r running) float64 { return float64(r.Aborted) },
	},
	{
		"job_checkpoints_in_progress", gauge, "Checkpoints in progress.", "numberOfInProgressCheckpoints", long, 0,
		func(r running) float64 { return float64(r.InProgress) },
	},
	{
		"job_last_checkpoint_age_seconds", gauge,
		"Time since the last checkpoint was completed; absent before the first.", "", 0, 0, func(r running) float64 {
			return last(func(c *stats.Checkpoint) float64 { return max(0, r.now.Sub(c.At).Seconds()) }, none)(r)
		},
	},
	{
		"job_last_checkpoint_duration_seconds", gauge, "Duration of the last completed checkpoint.", "", 0, 0,
		last(func(c *stats.Checkpoint) float64 { return c.Duration.Seconds() }, none),
	},
	{
		`job_last_checkpoint_phase_seconds{phase="start_delay"}`, gauge,
		"Duration of a phase of the last checkpoint, in the subtask in which it took longest: " +
			"until the first barrier arrived (start_delay), until the last one arrived (alignment), " +
			"while processing was paused (sync), and in the background (async).", "", 0, 0,
		phase(func(p *stats.Phases) time.Duration { return p.StartDelay }),
	},
	{
		`job_last_checkpoint_phase_seconds{phase="alignment"}`, gauge, "", "", 0, 0,
		phase(func(p *stats.Phases) time.Duration { return p.Alignment }),
	},
	{`job_last_checkpoint_phase_seconds{phase="sync"}`, gauge, "", "", 0, 0, phase(func(p *stats.Phases) time.Duration {
		return p.Sync
	})},
	{
		`job_last_checkpoint_phase_seconds{phase="async"}`, gauge, "", "", 0, 0,
		phase(func(p *stats.Phases) time.Duration {
			return p.Async
		}),
	},
	{
		"job_last_checkpoint_bytes", gauge, "Size of all state in the last checkpoint.", "", 0, 0,
		last(func(c *stats.Checkpoint) float64 { return float64(c.Bytes) }, none),
	},
	{
		"job_last_checkpoint_written_bytes", gauge,
		"Size of the changed state that was written for the last checkpoint.", "", 0, 0,
		last(func(c *stats.Checkpoint) float64 { return float64(c.NewBytes) }, none),
	},
	{
		"job_checkpoint_verified_timestamp_seconds", gauge,
		"When the newest checkpoint was last verified; absent before the first time.", "", 0, 0,
		integrity(func(i *stats.Integrity) float64 {
			if i.ProvedAt.IsZero() {
				return none
			}
			return float64(i.ProvedAt.UnixMilli()) / 1000
		}),
	},
	{
		"job_checkpoint_verification_overdue_seconds", gauge,
		"Time since then, or since the submission, beyond the interval of verifications.", "", 0, 0,
		integrity(func(i *stats.Integrity) float64 { return i.Overdue.Seconds() }),
	},
	{
		"job_checkpoint_damaged_files", gauge, "Files of the newest checkpoint that were found damaged or missing.",
		"", 0, 0, integrity(func(i *stats.Integrity) float64 { return float64(i.Damaged) }),
	},
	{
		"job_checkpoint_repaired_files_total", counter, "Damaged files that have been replaced.", "", 0, 0,
		integrity(func(i *stats.Integrity) float64 { return float64(i.Repaired) }),
	},
	{
		"job_scheduled_savepoint_age_seconds", gauge,
		"Age of the newest scheduled savepoint, also of an earlier job of the lineage. Without one, the time since the schedule began.",
		"", 0, 0, scheduled(func(r running) time.Duration { return r.now.Sub(r.SavepointAt) }),
	},
	{
		"job_scheduled_savepoint_interval_seconds", gauge,
		"Interval of scheduled savepoints. Both metrics are absent for a job without a schedule.", "", 0, 0,
		scheduled(func(r running) time.Duration { return r.SavepointInterval }),
	},

	{flink: "lastCheckpointDuration", form: long, value: last(func(c *stats.Checkpoint) float64 {
		return float64(c.Duration.Milliseconds())
	}, -1)},
	{flink: "lastCheckpointSize", form: long, value: last(func(c *stats.Checkpoint) float64 {
		return float64(c.NewBytes)
	}, -1)},
	{flink: "lastCheckpointFullSize", form: long, value: last(func(c *stats.Checkpoint) float64 {
		return float64(c.Bytes)
	}, -1)},
	{flink: "lastCheckpointMetadataSize", form: long, value: last(func(c *stats.Checkpoint) float64 {
		return float64(c.MetadataBytes)
	}, -1)},
	{flink: "lastCheckpointProcessedData", form: long, value: last(func(c *stats.Checkpoint) float64 {
		return float64(c.Processed)
	}, -1)},
	{flink: "lastCheckpointPersistedData", form: long, value: last(func(c *stats.Checkpoint) float64 {
		return float64(c.Overtaken)
	}, -1)},
	{flink: "lastCompletedCheckpointId", form: long, value: last(func(c *stats.Checkpoint) float64 {
		return float64(c.ID)
	}, -1)},
	{flink: "lastCheckpointCompletedTimestamp", form: long, value: last(func(c *stats.Checkpoint) float64 {
		return float64(c.At.UnixMilli())
	}, -1)},
	{flink: "lastCheckpointRestoreTimestamp", form: long, value: func(r running) float64 {
		if r.RestoredAt.IsZero() {
			return -1
		}
		return float64(r.RestoredAt.UnixMilli())
	}},
	{flink: "totalNumberOfCheckpoints", form: long, value: func(r running) float64 {
		return float64(r.Completed + r.Aborted + r.InProgress)
	}},
	{flink: "numRescales", form: long, value: func(r running) float64 { return float64(r.Rescales) }},
	{flink: "downtime", form: long, times: 1000, value: func(r running) float64 {
		return r.secondsIn("RESTARTING") + r.secondsIn("FAILING")
	}},
	{flink: "runningTime", form: long, times: 1000, value: func(r running) float64 { return r.secondsIn("RUNNING") }},
	{flink: "createdTime", form: long, times: 1000, value: func(r running) float64 { return r.secondsIn("CREATED") }},
	{flink: "restartingTime", form: long, times: 1000, value: func(r running) float64 { return r.secondsIn("RESTARTING") }},
	{flink: "cancellingTime", form: long, times: 1000, value: func(r running) float64 { return r.secondsIn("CANCELLING") }},
	{flink: "failingTime", form: long, times: 1000, value: func(r running) float64 { return r.secondsIn("FAILING") }},
}, recoveryRows()...)

// causes and phases are label values, indexed by stats.Cause and stats.RecoveryPhase.
var (
	causes = [stats.Causes]string{"process_lost", "subtask_failed", "other"}
	phases = [stats.RecoveryPhases]string{"stop", "delay", "prepare", "start"}
)

// recoveryRows returns a row for each cause, and one for each cause and phase.
func recoveryRows() (all []row[running]) {
	for c, cause := range causes {
		all = append(all, row[running]{
			name: `job_recoveries_total{cause="` + cause + `"}`, kind: counter,
			help:  "Recoveries after a failure, by its cause.",
			value: func(r running) float64 { return float64(r.Recoveries.Count[c]) },
		})
	}
	for c, cause := range causes {
		for p, phase := range phases {
			all = append(all, row[running]{
				name: `job_recovery_seconds_total{cause="` + cause + `",phase="` + phase + `"}`, kind: counter,
				help: "Time that recoveries took: until subtasks had stopped (stop), " +
					"for the delay of the restart strategy (delay), until slots, " +
					"workers and a snapshot were available (prepare), and until all subtasks ran (start).",
				value: func(r running) float64 { return r.Recoveries.Spent[c][p].Seconds() },
			})
		}
	}
	return all
}

// These are the metrics of what a job waits for; see stats.Running.
var (
	waitRows = waitDuration("job_waiting_seconds",
		"Time for which the operator has been blocked in one call, or has had errors from its server.")
	callRows = waitDuration("job_call_seconds",
		"Time for which one call of the operator has lasted, from 30 s on.")
	storeWaitRows = waitDuration("job_store_waiting_seconds",
		"Time for which the checkpoint store or the HA store has hung or failed for one process.")
	stallRows = waitDuration("job_stalled_seconds",
		"Time for which the job has been waiting for a worker or a subtask.")
)

func waitDuration(name, help string) []row[stats.Wait] {
	return []row[stats.Wait]{{name, gauge, help, "", 0, 0, func(w stats.Wait) float64 { return w.Duration.Seconds() }}}
}

// copiesRows are the metrics of a job with standby copies.
var copiesRows = []row[*stats.Copies]{
	{
		"job_copies_behind_seconds", gauge, "Longest time for which a standby copy has lacked files of a completed checkpoint.",
		"", 0, 0, func(c *stats.Copies) float64 { return c.Behind.Seconds() },
	},
	{
		"job_copies_remaining_bytes", gauge, "Size of the files that standby copies have yet to download.", "", 0, 0,
		func(c *stats.Copies) float64 { return float64(c.RemainingBytes) },
	},
	{
		"job_copies_uncovered_hosts", gauge, "Hosts whose loss would need a download of state; 0 if the job is covered, or has no slot yet.",
		"", 0, 0, func(c *stats.Copies) float64 { return float64(len(c.Uncovered)) },
	},
}

// uncoveredRows are the metrics of a host that the standby copies of a job do not cover.
var uncoveredRows = []row[struct{}]{
	{
		"job_copies_host_uncovered", gauge, "1 for a host whose loss would need a download of state.", "", 0, 0,
		func(struct{}) float64 { return 1 },
	},
}

// adviceRows are the metrics of a vertex whose load the autoscaler has measured.
var adviceRows = []row[stats.Advice]{
	{
		"autoscaler_parallelism", gauge, "Parallelism with which the operator was measured.", "", 0, 0,
		func(a stats.Advice) float64 { return float64(a.Parallelism) },
	},
	{
		"autoscaler_advised_parallelism", gauge, "Parallelism that the autoscaler recommends for its load.", "", 0, 0,
		func(a stats.Advice) float64 { return float64(a.Advised) },
	},
	{
		"autoscaler_utilization_ratio", gauge,
		"Fraction of time that its subtasks would be busy if the job kept up with its input; above 1 it can't keep up.",
		"", 0, 0, func(a stats.Advice) float64 { return a.Utilization },
	},
}
