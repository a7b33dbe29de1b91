// Package coordinator is the checkpoint coordinator of a job. It decides when a checkpoint is
// triggered, when it is complete, when sinks commit, which checkpoint a restart restores, and which
// files of the checkpoint storage may be deleted.
//
// The coordinator is a pure step function. The JobMaster, which runs the job, passes events to
// Step: a tick, an ack, a lost attempt, the result of a write. It executes the returned effects in
// order, and passes their results back as events. The package does no I/O, starts no goroutine,
// reads no clock, and does not depend on the order of maps.
//
// # When a checkpoint is complete
//
//  1. The coordinator takes the next id from a persisted range, and has the subtasks without inputs
//     inject a barrier (Coordinator.trigger).
//  2. Each subtask aligns the barrier, stores its snapshot, and acks (packages taskmanager/align
//     and taskmanager/barriercore). The coordinator collects the acks (Coordinator.acked).
//  3. After the last ack, the coordinator writes the file _metadata, which lists the files of all
//     snapshots (Coordinator.store, which runs after every event).
//  4. When _metadata is durable, one transaction in the HA store writes the checkpoint's pointer,
//     an entry that names that file (Coordinator.metadataWritten).
//  5. The checkpoint is complete at the moment when that transaction is applied. When the
//     coordinator learns of it, it tells the sinks to commit, and deletes older checkpoints
//     (Coordinator.complete).
//
// Neither the last ack nor the file _metadata makes a checkpoint complete. Only the pointer does,
// because a new leader finds checkpoints only through their pointers. Suppose that sinks committed
// after step 3, and that the leader died before step 4. The next leader would restore the previous
// checkpoint, and the job would publish the same results again (I24). The pointer is an entry in
// the HA store, and not a file, because a deposed leader can still write files. The HA store, in
// contrast, rejects that leader's transactions (I1).
//
// The transaction may time out and be applied all the same. The coordinator can then neither abort
// the checkpoint, which would delete files that a pointer names, nor treat it as complete. It reads
// the pointer back and repeats the transaction until it knows the result (I4). A restart waits for
// that result (I5).
//
// # What a new leader does
//
// A new leader makes a new Coordinator, and passes it the persisted pointers
// (Coordinator.tookOver). The checkpoints that were in progress are forgotten, and their ids are
// never used again (I7). Package jobmanager/execgraph decides which subtasks keep running; the new
// leader is said to adopt them. The coordinator tells those subtasks to abort the forgotten
// checkpoints, and notifies them of the newest completed one again, because the old leader may have
// died before it sent that notification (Coordinator.adopted).
//
// # Terms
//
// An attempt is one deployment of a subtask. An attempt is dead if it has been replaced or its job
// has ended, so that no leader will adopt it. An execution (job.Execution) identifies one attempt
// of one subtask. A member is the coordinator's record of a subtask, and holds the subtask's
// current execution. A plan index is the index of an operator in the job's plan.
//
// An object is a file in the checkpoint storage. A run, or sorted run, is an immutable, sorted set
// of files with keyed state. A full checkpoint lists only runs that the current attempts have
// written, and no run of a restored snapshot. A checkpoint is subsumed when newer ones have made it
// unnecessary. The terminal checkpoint is the job's last one, which is taken after the end of the
// job's input or for a stop. The source snapshot is the savepoint, or the checkpoint of another
// job, that the job was started from. A pin keeps a checkpoint from being deleted while the
// checkpoint is copied to a savepoint, or while another job starts from it.
//
// A request asks for a checkpoint outside of the periodic schedule, and is identified by its
// trigger id. A stop is a request that ends the job with a last checkpoint. A stop with drain first
// ends the sources, as if their input had ended. If a savepoint has delayed other checkpoints for
// too long, it is aborted and tried again later. The savepoint is then said to give way.
//
// The verification reads the files of the newest checkpoint to find damage. A pass is one reading
// of all those files. A file is suspect if it may be damaged, for example because a subtask has
// failed to read it. A suspect file must be verified before the job may restart.
//
// A source may read its input in phases. For example, it may first read the rows of a database
// table, and then the database's log of changes. A source's phases have nothing to do with the type
// Phase. Between two phases, the source waits until the job has processed all records that the
// source has emitted so far. A checkpoint that proves that these records have been processed is
// said to close the phase.
//
// # Files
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
//	requests.go    handles manual checkpoints, savepoints, stops and pins
//	attempts.go    decides which request goes next, and when a slow savepoint gives way
//	closing.go     tells waiting sources when all earlier records have been processed
//	members.go     tracks the current attempt of each subtask, also across a change of leader
//	recovery.go    chooses the checkpoint to restore
//	cleanup.go     subsumes old checkpoints, and cleans up after the job has ended
//	registry.go    counts the references of checkpoints to files
//	source.go      tracks whether the job still depends on its source snapshot
//	orphans.go     deletes files that no checkpoint lists
//	verify.go      periodically reads the files of the newest checkpoint, to find damage
//	suspect.go     verifies a file first if another reader has failed to read it
//	repair.go      has subtasks write damaged files again, and keeps the job running until then
//	folder.go      keeps the job from restarting while its checkpoint folder is missing
//
// # Invariants
//
// The numbers refer to docs/dev/invariants.md.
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
//   - I48: periodic checkpoints and requested ones, such as savepoints, never starve each other.
//   - I52: while the newest checkpoint is known to be damaged, no intact checkpoint is deleted.
//   - I53: while the newest checkpoint is known or suspected to be damaged, the running subtasks
//     may have the only intact state. These subtasks are therefore not ended for a stop, for a
//     rescale, or because checkpoints have failed.
//   - I58: a source that waits between two phases continues only when its earlier records have been
//     processed and committed. For example, it reads a database's log only after the table's rows
//     have been committed.
//
// Read event.go and effect.go first, then step.go, trigger.go and complete.go.
//
// This package is not for import.
package coordinator
