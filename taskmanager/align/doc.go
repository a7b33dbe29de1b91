// Package align aligns the checkpoint barriers of one subtask. It decides which input channels are
// blocked, when the subtask takes its snapshot, and which records in flight become a part of that
// snapshot.
//
// # Aligned checkpoints
//
// A barrier divides the records of a channel into those before a checkpoint and those after it. The
// snapshot must have the effects of all records before the barrier, and of none after it. A subtask
// with several channels gets the barrier once on each channel, at different times.
//
// Suppose that barrier 7 has arrived on channel A, but not yet on channel B. If the subtask took
// its snapshot now, the snapshot would lack the records that are still before the barrier on B. The
// sources have already stored positions after those records, so a restore would lose them. If the
// subtask continued to read A while it waited for B, the snapshot would have records from after the
// barrier, and a restore would count them twice. So the aligner blocks each channel whose barrier
// has arrived (Aligner.barrier). When the barrier has arrived on the last channel, the checkpoint
// starts and all channels are unblocked (Aligner.startAll).
//
// # Unaligned checkpoints
//
// Under back pressure a barrier waits behind full queues, and the alignment can take so long that
// the checkpoint times out. A barrier can therefore carry an alignment timeout. Once the barrier is
// older than that timeout, it overtakes the queued records (Aligner.overtake). A barrier that has
// already overtaken records upstream does so without waiting for the timeout. The checkpoint then
// starts immediately, and is called unaligned. On each channel whose barrier is still missing, the
// subtask captures the records before the barrier: it stores a copy of them with the snapshot, and
// a restore processes that copy first.
//
// On some channels a barrier must not overtake records (see Options.Overtakes). The aligner calls
// these channels strict. Even an unaligned checkpoint starts only after its barrier has arrived on
// all strict channels. A strict channel also restricts each subtask upstream of it. Such a subtask
// starts an unaligned checkpoint only after all the subtask's producers have sent the barrier,
// because the job could otherwise deadlock (Options.AwaitProducers).
//
// # Aborted checkpoints
//
// If a checkpoint has failed elsewhere, its barrier might never arrive on some channel. The aligner
// would then keep the other channels blocked for ever. So a cancellation, or the barrier of a newer
// checkpoint, aborts the alignment and unblocks all channels (Aligner.cancel, Aligner.meet).
//
// # Structure
//
// The aligner is a pure step function, which package barriercore calls. It never blocks, reads no
// clock, and sees no records. It maintains these invariants of docs/dev/invariants.md:
//   - I9: the ids of the barriers that a subtask starts or aborts strictly increase. No record from
//     after a barrier is processed before the snapshot is taken, and each record from before the
//     barrier is either processed or captured.
//   - I11: an aborted checkpoint leaves no channel blocked.
//
// Read event.go first, then align.go, which begins with a diagram of the states.
//
// This package is not for import.
package align
