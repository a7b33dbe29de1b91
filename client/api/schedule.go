package api

import "time"

// SavepointSchedule describes the scheduled savepoints of a job. It covers the earlier jobs of its
// lineage too.
type SavepointSchedule struct {
	IntervalMS int64     `json:"interval"`  // time between two savepoints
	Retention  int       `json:"retention"` // number of savepoints to keep
	Folder     string    `json:"folder"`    // where new ones are written
	Since      time.Time `json:"since"`     // when the schedule began
	Kept       int       `json:"kept"`      // number of savepoints that are kept now
	// Newest is the path of the newest scheduled savepoint, and NewestAt the time of its state. Both
	// are absent if there is none.
	Newest   string     `json:"newest,omitempty"`
	NewestAt *time.Time `json:"newest-at,omitempty"`
	// NextAt is when the next savepoint is due; it waits for the end of an upgrade. NextAt is absent
	// while a savepoint is being taken.
	NextAt *time.Time `json:"next-at,omitempty"`
	// Failure tells why the last attempt has failed. It is absent after a success.
	Failure string `json:"failure,omitempty"`
	// Warning says what a start from one of the savepoints needs besides the savepoint, if anything.
	Warning string `json:"warning,omitempty"`
}
