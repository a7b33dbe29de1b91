// Package operations tracks long-running client requests. For a job, these are checkpoint,
// savepoint, stop, cancel with savepoint, and rescale. For a snapshot, they are disposal and
// verification. An operation is persisted under the client's trigger id before it starts, so the
// next leader can resume it. Its outcome is persisted before the client sees it.
//
// Core is a pure state machine: it does no I/O, starts no goroutine, reads no clock and does not
// depend on map order. Each JobMaster has a Core for its job. The dispatcher has one for disposals
// and verifications, which belong to no job. The owner passes in events, such as a request, the
// result of a write or a completed checkpoint. It executes the returned effects in order, and
// passes their results back as events.
//
// A savepoint is made by taking a checkpoint and copying it. The checkpoint is pinned (protected
// from deletion) under the trigger id until it is copied. The job does not wait for the copy. A
// rescale takes a checkpoint and then redeploys the job from it.
//
// A new leader decides what to do with each operation from the HA metadata alone. An ended
// operation stays ended. An operation that has a pinned checkpoint resumes with the copy. Any other
// operation starts over.
//
// Invariants: I4 (an operation does not start unless it is known to be persisted), I6 (an ended
// operation never starts again), I27 (a stop is complete when the job's result is persisted).
//
// Read phase.go (the phases and their transitions), then event.go, effect.go, step.go and withdraw.go.
//
// This package is not for import.
package operations
