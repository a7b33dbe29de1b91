// Package manifest stores what a start needs in a job's checkpoint folder, so that the job can be
// continued without the HA metadata: from a replica, or after the HA store was lost.
//
// The job's JobMaster writes it when it starts and when the content changes, never for a checkpoint.
// The only other writer is a cluster that continues the job without having seen its end (End).
// Readers must expect a manifest that is missing or out of date, because it is
// written in the background and replicas lag. It is deleted with the last checkpoint of its folder.
// If the job has left a savepoint instead, it stays until the job is continued or leaves the job history.
//
// The package has no goroutines and no state. Read format.go first.
package manifest
