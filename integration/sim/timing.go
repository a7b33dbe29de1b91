package main

import (
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
)

// timing holds the cluster's timeouts.
type timing struct {
	lease        time.Duration // time after which an unresponsive process is considered dead
	reportWindow time.Duration // how long a new leader waits for TaskManagers to report their executions
	cancelGrace  time.Duration
	stallTimeout time.Duration
	copiesPause  time.Duration
	blocklist    taskmanagers.PlacementConfig
	stretch      time.Duration // factor for the times of faults, users and polling
}

// compressed is the timing of the safety mode. Timeouts are hardly longer than the delays of messages,
// so that they race with everything.
var compressed = timing{
	lease: 15 * time.Millisecond, reportWindow: 25 * time.Millisecond, cancelGrace: 5 * time.Millisecond,
	stallTimeout: 90 * time.Millisecond, copiesPause: 25 * time.Millisecond, stretch: 1,
	blocklist: taskmanagers.PlacementConfig{Failures: 1, Window: time.Second, Block: 40 * time.Millisecond},
}

// defaults is the timing of the liveness mode, which is that of a cluster with default settings.
var defaults = timing{
	lease: 5 * time.Second, reportWindow: 6 * time.Second, cancelGrace: 2 * time.Second,
	stallTimeout: 30 * time.Second, copiesPause: 10 * time.Second, stretch: 200,
	blocklist: taskmanagers.PlacementConfig{Failures: 4, Window: 10 * time.Minute, Block: 30 * time.Minute},
}

// defaultSettings returns the job's settings in the liveness mode.
func (w *world) defaultSettings() submission.Settings {
	return submission.Settings{
		Parallelism: w.parallelism, SkipsPerHour: w.skipsPerHour, Fallback: "ask", Restart: job.DefaultRestart,
		StandbyCopies: w.hasCopies(),
		Checkpoint: coordinator.Config{
			Interval: 10 * time.Second, TolerableFailures: coordinator.DefaultTolerableFailures, Retained: w.retained,
			Alignment: w.alignment, AlignmentTimeout: w.alignmentTimeout, LocalFolder: true, Concurrent: w.concurrent,
		},
	}
}
