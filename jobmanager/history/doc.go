// Package history keeps the history of jobs for the REST API and the CLI. The runtime bases no
// decisions on it, so an error here can't lose data.
//
// A History holds the checkpoints, failures, rescales and attempts of a running job, and is owned
// by the loop of the job's JobMaster. FromMetadata and Ended build a job's view from its HA
// metadata. All views use the types of client/api. history.go is pure: it uses no I/O, goroutines
// or clock.
//
// # Logs
//
// A Log writes two append-only logs for each job: one with its events, and one with samples of its
// operators' metrics. Both survive leader changes and the end of the job.
//
// The event log is stored in high-availability.storageDir as a sequence of files, called segments.
// Lines are numbered from 1 across all segments. A segment's name is the number of its first line,
// padded to 16 digits:
//
//	events/{cluster id}/{job id}/0000000000000001.jsonl
//
// Each line is an api.Event in JSON. The event's sequence number is not stored, because it equals
// the line number. Fields may be added in later versions. The leader starts a new segment when the
// newest one reaches 256 KiB. While a log exceeds 32 MiB, the leader deletes the second
// oldest. The oldest is kept, because it shows how the job began.
//
// Beside the segments, the leader keeps a summary of all lines before a number (summary.go):
//
//	events/{cluster id}/{job id}/summary-0000000000001700.json
//
// It has failures and other rare events, which therefore outlive their segments. Recoveries are
// computed from the summary and the lines after it. The summary is derived from the stored log, so
// any leader can continue it, or begin it for a log that has none.
//
// The metrics log has such segments below figures/, and no summary. It gets one api.Figures per minute,
// or fewer for jobs with many vertices, so that it always holds at least one day.
//
// The logs need no fencing. Every line carries the epoch of the leader that wrote it. If a line has
// a lower epoch than an earlier line, a deposed leader must have appended it, and readers skip it.
// They also skip truncated and malformed lines.
//
// Objects in an object store can't be appended to. In such a store the leader buffers lines for a
// few seconds, routine ones for a minute or until a client reads, and writes each batch as a
// separate object. The object's name consists of the numbers of its first and last line, and the
// leader's epoch in hexadecimal:
//
//	events/{cluster id}/{job id}/0000000000000001-0000000000000042-1f.jsonl
//
// A Log has one writer goroutine, which Close stops. Append never waits for the storage, so a
// leader that crashes loses the lines that it has not written yet.
//
// Start reading with history.go, then log.go, read.go, filelogs.go and objectlogs.go.
//
// This package is not for import.
package history
