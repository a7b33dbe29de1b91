// Package barriercore is the pure state machine of a subtask's half of a checkpoint, from the arrival of
// the barrier to the ack. It owns the subtask's align.Aligner. Package task is its shell, and
// integration/sim and integration/sim/sources run it with faults. It has no goroutine, reads no clock,
// and sees neither records nor state: the shell keeps those, and names them by the checkpoint's id.
//
// # The life of a checkpoint
//
//	delayed ──▶ aligning ──▶ waiting ──▶ writing ──▶ acked
//	   └───────────┴────────────┴───────────┴──────▶ cancelled or declined
//
//	delayed   the barrier was injected while the end-of-input hooks run
//	aligning  the barrier is missing on some channels (package align)
//	waiting   the barrier is complete, and waits for results that belong before it
//	writing   the barrier is forwarded; the state, and the records that it has overtaken, are being stored
//
// Most checkpoints are neither delayed nor waiting. Several may be writing, and only one is
// waiting. An abort rolls nothing back: the parts of the snapshot are still written, but not acked.
//
// # Rules
//
//   - Without a leader, every barrier that arrives is cancelled (Core.receive).
//   - While the end-of-input hooks run, an injected barrier is delayed (Core.receive), and those of
//     channels are not taken (Core.Draining).
//   - The barrier of a stop, of the end of a phase, or of the job's end waits for timers and
//     asynchronous calls (Core.tryStart).
//   - The barrier of a savepoint, of an upgrade or of a rescale waits for due timers only for a moment
//     (Core.DefersTimers).
//   - After a stop barrier the subtask emits nothing, until the stop fails (Core.Stopped).
//
// Invariants: I9 and I11 (see align), I8 (no snapshot has half of the end of the input), I23 (a failed
// write declines the checkpoint), I27 and I58 (what a complete barrier waits for).
//
// Read step.go first, then core.go.
//
// This package is not for import.
package barriercore
