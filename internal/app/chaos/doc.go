// Package chaos is `weir chaos`. It runs a user's job on a cluster of package localcluster, first
// undisturbed and then with faults, and compares the committed records and the final keyed state.
//
// The job's subtasks wait for this package before each poll, in each checkpoint and around each
// commit (package instrument). So the throttle decides how much input is read, and a fault hits
// while a subtask that has just processed records is suspended at a breakpoint.
//
// An output counts as different only if all undisturbed runs agree on it. The first two read the
// input at different paces and in opposite orders. After a difference, control runs rule out that the
// pauses or the parallelism alone have caused it. Rescales have a run of their own, so that outputs
// which depend on the parallelism are still compared after all other faults.
//
// Late records make the results of windows differ from run to run, but no run may publish a window
// twice (windows.go). A job with windows gets one more run for that rule, in which it is rescaled while
// its subtasks are at different watermarks and have records in flight (lag.go).
//
// A job with standby copies gets one more run, in which hosts and copies are lost (copies.go).
//
// One goroutine drives the runs, and one serves each subtask's connection. They share a monitor,
// which has a mutex.
//
// Read chaos.go, then verdict.go, run.go, inject.go and monitor.go.
//
// This package is not for import.
package chaos
