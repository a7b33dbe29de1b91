// Package jobmanager implements the control plane of a cluster. A JobManager campaigns for the
// leadership. While it leads, its Dispatcher accepts jobs, stores their binaries, tracks the
// TaskManagers, allocates their slots, and runs one JobMaster (package jobmaster) for each job. The
// package never handles data records, runs user code, or imports a state backend.
//
// # Goroutines
//
//   - Run campaigns, and starts and stops the Dispatcher. It ends a term without waiting for
//     goroutines that are blocked on an unresponsive network file system. stall.go and stepdown.go
//     decide when a leader gives way.
//   - The Dispatcher's loop (internal/base/loop) owns the jobs, the registered TaskManagers and the slot
//     pool. Other goroutines access them by posting closures to the loop.
//   - Each upgrade in progress and each pass of the collector has a goroutine, which sends requests
//     to the loop and waits for the responses.
//   - Each JobMaster and each TaskManager stream (package session) has its own goroutines.
//
// Loops post events to each other, but a loop never waits for another loop.
//
// # Operations
//
// Savepoints, stops, checkpoints, rescales, disposals and verifications are long-running
// operations, driven by the state machine in package operations. A JobMaster applies the effects
// for its own job. Disposals and verifications belong to no job and are handled in disposal.go and
// verification.go.
//
// Two more state machines make the decisions that involve several jobs. Package lineage decides
// whether a job may start (decide.go), and the steps of upgrades (upgrade.go). Package retention
// decides which snapshot files are deleted (collector.go).
//
// # Takeover
//
// A new leader loads the HA metadata and starts a JobMaster for each unfinished job
// (dispatcher.go). The JobMaster reads the job's checkpoints, and jobcore/lifecycle.go passes them
// to the job's state machines. TaskManagers register and report their running subtasks, and each
// JobMaster compares these reports with the persisted deployment of its job. The comment of package
// execgraph describes these steps. takeoverreport.go only summarizes their outcome for the log and
// the REST API. recovery.go has nothing to do with a takeover: it implements `weir recover`, for a
// cluster that has lost its HA metadata. A job whose program is too old is not taken over, but ended
// (outdated.go).
//
// Package execgraph decides which subtasks keep running and which restart: execgraph/takeover.go
// after the loss of the leader, and execgraph/lost.go after the loss of a worker or TaskManager.
//
// # Invariants
//
//   - I1: every write to the HA store goes through ha.Jobs and is fenced by this leader's key.
//   - I2: every command carries the leader's epoch, and every response carries the attempt and the
//     incarnation.
//   - I6: a job's terminal state is persisted before any of its data is cleaned up.
//
// Start reading with jobmanager.go, dispatcher.go, taskmanagers.go and jobmasters.go. jobtable.go
// has the phases of a job and their transitions. origin.go handles the snapshots that jobs start
// from. The files api_*.go implement the requests of the REST API.
//
// This package is not for import.
package jobmanager
