package job

import "time"

// Timeouts for acquiring slots. A job waits only a limited time for its slots, and scales up when
// more become available.
const (
	// SlotWait is how long a job waits for all of its slots before it starts with those that are
	// available.
	SlotWait = 10 * time.Second
	// SlotTimeout is how long a job that has never run waits for its minimum number of slots before
	// it fails.
	SlotTimeout = 5 * time.Minute
	// ScaleUpAfter is how long a job with fewer slots than it wants must run undisturbed before it
	// is scaled up. The delay lets slots that arrive one by one cause a single restart.
	ScaleUpAfter = 30 * time.Second
)

// Autoscaling has the settings job.autoscaler.* of a job.
type Autoscaling struct {
	Acts bool // if false, the autoscaler only gives advice
	// Utilization is the fraction of its time that a subtask is busy. A vertex whose utilization is
	// below Low or above High is rescaled to reach Target.
	Low, Target, High float64
	Min, Max          int           // bounds of the parallelism
	Cooldown          time.Duration // time without measurements after a start or rescale
	Window            time.Duration // period over which the load is measured
	ScaleDownAfter    time.Duration // how long a vertex must have too many subtasks before it is scaled down
	CatchUp           time.Duration // time within which a source should work off its lag
}
