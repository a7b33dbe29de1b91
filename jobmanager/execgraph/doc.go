// Package execgraph decides how the subtasks of a job are deployed, monitored, cancelled and
// restarted. It tracks the job's state, its failover regions and the current attempt of each
// subtask, and it applies the restart strategy.
//
// The package is pure: Step takes a time and an event and appends effects to the caller's slice. It
// uses no network, file, clock or lock, so the effects depend only on the events. The JobMaster
// executes the effects and feeds their results back as events.
//
// A region is a connected component of the job graph and consists of whole vertices. Its subtasks
// start, fail and restart together while other regions keep running. A region is redeployed only
// when every goroutine of its previous attempt has returned, or its process is gone (I2).
//
// Invariants: I2 (a subtask has at most one live attempt), I6 (a terminal state is never left), I32
// (the failure of a worker affects only the regions that ran in it).
//
//	graph.go     states of jobs, regions and executions, and their transitions
//	event.go     events
//	effect.go    effects
//	step.go      slots, workers and deployment
//	lost.go      lost workers, lost TaskManagers and broken connections
//	takeover.go  adoption of running executions by a new leader
//	fail.go      failover, cancellation and termination
//	rescale.go   changes of parallelism
//	move.go      moves to other TaskManagers
//	preload.go   the wait for the state before either, and before the hand-over of an upgrade
//	placement.go which slot a subtask gets afterwards
//	copies.go    the places and workers of standby copies
//
// This package is not for import.
package execgraph
