// Package barriercore is the state machine of a subtask's part in a checkpoint, from the arrival of
// the barrier to the ack. Package align decides when the barrier has arrived on enough channels.
// This package decides whether the snapshot may be taken at that moment, and whether it is acked
// afterwards. Package coordinator collects the acks.
//
// The core has no goroutine, reads no clock, and sees neither records nor state. Its caller is
// called the shell. The shell has the goroutine, the clock, the records and the state, and it
// carries out the core's effects. In the product, the shell is package task. In the simulations
// (integration/sim and integration/sim/sources), it is a model of a subtask.
//
// # The life of a checkpoint
//
//	delayed ──▶ aligning ──▶ waiting ──▶ writing ──▶ acked
//	   └───────────┴────────────┴───────────┴──────▶ cancelled or declined
//
//	delayed   the barrier was injected while the end-of-input hooks were running
//	aligning  the barrier is missing on some channels (package align)
//	waiting   the alignment has ended, but results that belong before the barrier are still to come
//	writing   the barrier has been forwarded, and the snapshot is being stored in the background
//
// The end-of-input hooks are the functions that operators run after their last record, and they may
// emit results. Most checkpoints skip the states delayed and waiting. Several checkpoints may be in
// the state writing, but only one may be in the state waiting. A checkpoint is acked when its
// snapshot is durable, including any records that the barrier has overtaken (Core.settle).
//
// An abort rolls nothing back. The snapshot is still written, and only its ack is dropped. That is
// safe because each later ack lists all files of the state, so no checkpoint depends on the
// completion of an earlier one (I39).
//
// # Rules
//
//   - While the subtask has no leader (the JobManager that is in charge), every barrier that
//     arrives is cancelled (Core.receive). The last leader may have died after it had triggered a
//     checkpoint at only some sources. If the barriers of that checkpoint were aligned, they would
//     block channels for as long as there is no leader (I11).
//   - No snapshot is taken while the end-of-input hooks run (Core.receive, Core.Draining). A
//     snapshot does not record how far a hook has got, so a restore would repeat results that have
//     been committed (I8).
//   - Three kinds of barriers wait until due timers have fired and asynchronous calls have finished
//     (Core.tryStart), because the results can't be left to a later checkpoint (I27, I28, I58). The
//     first kind is the stop barrier, which belongs to the savepoint with which a job is stopped.
//     While the subtask still has input, that barrier waits only for the timers. The second is the
//     terminal barrier, which is the last barrier of a job whose input has ended. No checkpoint
//     follows either of them. The third kind closes a phase of a source. For example, a source may
//     read the rows of a table in one phase, and the table's change log in the next. All results of
//     one phase must be committed before the next phase begins. A source's phases have nothing to
//     do with the type Phase.
//   - Due timers normally fire before the next record is processed, so they delay any barrier that
//     is queued behind that record. Firing all due timers can take hours. If the checkpoint is for
//     a savepoint, an upgrade or a rescale, timers may therefore delay its barrier by at most
//     MaxTimerWait. The remaining timers are then deferred (Core.DefersTimers).
//   - After a stop barrier the subtask emits nothing, unless the stop fails (Core.Stopped). The job
//     that is later restored from the stop's checkpoint emits the remaining results instead (I27).
//   - A failed write declines the checkpoint (Core.written), so no checkpoint completes with a part
//     missing (I23).
//
// The numbers refer to docs/dev/invariants.md. Read step.go first, then core.go.
//
// This package is not for import.
package barriercore
