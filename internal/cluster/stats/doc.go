// Package stats defines the stats that processes, jobs and subtasks report. Package metrics exposes
// them as named metrics.
//
// Each second, a worker reports its counters and process stats (weirpb.Report) to its TaskManager,
// which forwards the counters to the JobMaster. Both cache the latest counters in a Recent, so that
// a request for metrics never has to reach a worker. JobManagers and TaskManagers serve such
// requests with the types JobManager and TaskManager.
//
// WarningLimit bounds the warnings of operators.
//
// The package is linked into job programs, so it must stay small. It starts no goroutine.
//
// Read stats.go, then recent.go and process.go.
//
// This package is not for import.
package stats
