// Package instrument is the part of `weir chaos` that has to be in the job's program: a sink that
// records, and the calls with which a subtask lets the command pace and interrupt it. It decides
// nothing, and is inactive unless the environment variable Env is set when the job is planned.
//
// Each attempt of a subtask has one connection to the command's unix socket. It sends an Event as
// JSON, and waits for the Reply. The package starts no goroutine.
//
// A sink that is chained to windows also lists which window each result is of. It learns the keys as
// the subtask's operator.Tracer, which also lets the command slow the subtask down.
//
// Read protocol.go, then subtask.go, recorder.go and firings.go.
//
// This package is not for import.
package instrument
