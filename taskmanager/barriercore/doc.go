// Package barriercore is the state machine of a subtask's part in a checkpoint, from the arrival of
// the barrier to the ack. Package align decides when the barrier has arrived on enough channels.
// This package decides whether the snapshot may be taken at that moment, and whether it is acked
// afterwards. Package coordinator collects the acks.
//
// The core has no goroutine, reads no clock, and sees neither records nor state. Its caller, the
// shell, keeps those and carries out the effects. The shell is package task in the product, and a
// model of a subtask in integration/sim and integration/sim/sources.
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
// Most checkpoints are never delayed or waiting. Several checkpoints may be writing, but only one
// may be waiting. A checkpoint is acked when its state, and any records that its barrier has
// overtaken, are durable (Core.settle).
//
// An abort rolls nothing back. The snapshot is still written, and only its ack is dropped. That is
// safe because each later ack lists all files of the state, so no checkpoint depends on the
// completion of an earlier one (I39).
//
// # Rules
//
//   - Without a leader, every barrier that arrives is cancelled (Core.receive). Otherwise a
//     checkpoint that the dead leader has triggered at only some sources would block channels for
//     as long as there is no leader (I11).
//   - No snapshot is taken while the end-of-input hooks run (Core.receive, Core.Draining). A
//     snapshot does not record how far a hook has got, so a restore would repeat results that have
//     been committed (I8).
//   - The barrier of a stop, of the end of a phase, or of the job's end waits for due timers and
//     asynchronous calls (Core.tryStart). No later checkpoint would commit their results in time
//     (I27, I28, I58).
//   - The barrier of a savepoint, an upgrade or a rescale waits for due timers only for a moment
//     (Core.DefersTimers), because firing them all can take hours.
//   - After a stop barrier the subtask emits nothing, unless the stop fails (Core.Stopped). The job
//     that continues from the stop emits those results instead (I27).
//   - A failed write declines the checkpoint (Core.written), so no checkpoint completes with a part
//     missing (I23).
//
// The numbers refer to docs/dev/invariants.md. Read step.go first, then core.go.
//
// This package is not for import.
package barriercore
