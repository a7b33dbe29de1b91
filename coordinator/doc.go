// Package coordinator is the checkpoint coordinator of a job. It decides when a checkpoint is
// triggered, which acks it needs, when it is complete, when sinks commit, and which objects of the
// checkpoint store may be deleted. A checkpoint is complete once its pointer is persisted. The
// pointer is an entry in the HA store that names the checkpoint's _metadata file.
//
// The coordinator is a pure step function. The loop of the JobMaster, which runs the job, passes
// events to Step: a tick, an ack, a lost attempt, the result of a write. It executes the returned
// effects in order, and feeds their results back as events. The package does no I/O, starts no
// goroutine, reads no clock, and does not depend on map iteration order.
//
// There are two state machines:
//
//	phase.go       the coordinator: starting, running, ending, committing, finished, …
//	checkpoint.go  one checkpoint: pending, storing, committing, …, completed, subsumed
//
// The other main files are:
//
//	trigger.go     reserves checkpoint ids and triggers checkpoints
//	complete.go    collects acks, persists _metadata and the pointer, or aborts
//	requests.go    manual checkpoints, savepoints, stops and pins
//	attempts.go    decides which of them goes next, and when a savepoint gives way
//	closing.go     closes the phases of sources, and releases those that are held
//	members.go     tracks the current attempt of each subtask
//	recovery.go    chooses the checkpoint to restore
//	cleanup.go     subsumes old checkpoints, and cleans up after the job has ended
//	registry.go    counts the references of checkpoints to objects
//	source.go      releases the snapshot that the job was started from, or replaces it after a takeover
//	orphans.go     deletes objects that no checkpoint lists
//	verify.go      reads the files of the newest checkpoint (files.go) once in an interval
//	suspect.go     has the files read first that other readers have failed at
//	repair.go      has damaged files written again, and protects the job until then
//	folder.go      keeps the job from restarting while its checkpoint folder is missing
//
// The package maintains these invariants:
//   - I4: a write with an unknown result is read back, and nothing is deleted until then.
//   - I5: RestoreFrom names the newest completed checkpoint. If a checkpoint's pointer is being
//     committed, RestoreFrom waits for the result.
//   - I7: checkpoint ids come from ranges that were persisted first.
//   - I10: a checkpoint completes only when every attempt for which it was triggered has acked it.
//     Late, duplicate and unknown acks change nothing.
//   - I11: a failed checkpoint never prevents the next one.
//   - I12, I13: objects are deleted when they are no longer needed, and not before (see registry).
//   - I24: NotifyCompleted is sent only for checkpoints whose pointer is persisted.
//   - I25: notifications may be lost or repeated.
//   - I48: no request starves periodic checkpoints or another request, nor is starved by them.
//   - I52: while the newest checkpoint is known to be damaged, no whole checkpoint is deleted.
//   - I53: failed checkpoints, stops and rescales do not end subtasks that have the only good state,
//     as far as any read has shown.
//   - I58: a source begins its next phase, or is released, only when all records that it waits for
//     have been processed and committed.
//
// Read event.go and effect.go first, then step.go.
//
// This package is not for import.
package coordinator
