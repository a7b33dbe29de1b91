// Package task runs one subtask attempt. It links the operators of a chain, takes records from the gate or a source
// reader, aligns barriers, takes snapshots, fires timers, and commits completed checkpoints.
//
// It owns the mailbox loop and the phases of an attempt (phase.go). It opens no connections and writes no keyed state
// itself (the backend does), and it decides nothing about failures: it reports them.
//
// # The loop
//
// Operators, state and timers are used by one goroutine only, the caller of Task.Run. One turn of its loop:
//
//  1. read the clock;
//  2. if Runtime.Attention is set, handle the commands in the mailbox and check the outputs;
//  3. do one slice of the backend's copying, serve one query, and emit results of asynchronous operators, or
//     of a step of a join (backlog.go);
//  4. if every output has room: fire a slice of the due timers, or process one batch of records;
//  5. flush batches that have waited long enough.
//
// While the keyed state is read in a remote store, step 4 first announces the keys of the records that wait in the gate.
//
// Records that one call emits beyond the room of the outputs are queued, so a turn never blocks, and barriers, aborts
// and cancels are handled under back pressure too. Without work the loop flushes, and waits for a wake-up or a timer.
//
// # A checkpoint
//
// Package barriercore decides when a checkpoint starts, and whether it is acked. barriers.go passes events to that core,
// and carries out its effects.
//
//  1. The barrier is complete, and the results that it waits for are emitted (mayStart). It is forwarded on all outputs.
//  2. Operators prepare and snapshot their state, and the backend freezes the keyed state.
//  3. Records are processed again, while the frozen entries are copied out in slices.
//  4. Snapshot.Finish writes the run in a goroutine of its own.
//  5. The subtask acks, with its whole run list.
//
// A barrier that has waited longer than its alignment timeout overtakes (inflight.go): the records before it are
// captured, stored in the background, and part of the ack. After a restore such records are processed first. They are
// read while they are processed, and the next checkpoint copies the rest. Channels on which it can't
// overtake are read first from then on, also while the outputs are full (mayOverdraw).
//
// When a checkpoint has completed, operators commit; after the terminal one the attempt is FINISHED.
//
// # Event time
//
// eventtime.go merges the watermarks of channels and fires timers. watermarkops.go sends the
// watermarks of operators that assign event time, and idleness.go orders the end of an idleness
// before the watermarks that follow it. graceperiod.go lets idle channels count again after a
// common pause. keygroups.go and splittimes.go continue each key group and split at its restored
// watermark. duetimers.go lets records pass timers that are due. end.go has the end of the input.
//
// # Sources
//
// Package sourcecore decides about assignments, the watermark of a source, phases and holds. sourceshell.go runs its
// cores for a reader (readershell.go), an enumerator (enumerator.go) or a table (reload.go), and sourcewire.go encodes
// their messages. closing.go has the part of the other subtasks in the end of a phase.
//
// # Poison records
//
// In a careful replay (careful.go) a turn processes one record, which has a trace: its source
// record, or the reason why it has none. Sources make the traces, and drop the records that the job
// skips (skipfilter.go); restored channels do the same for records in flight
// (restoredskipfilter.go). Results that may be earlier records lose the trace (earlierrecords.go).
// A failure or a hang is reported with the work that it has interrupted (blame.go). For an end of
// the process the work is also noted in a file, and the subtasks of a worker take turns
// (exclusive.go). The report also says whether the record follows a skip on trial (trial.go), and
// whether a failing timer is as it was restored (restoredtimer.go).
//
// # Waits
//
// monitor.go passes on the warnings of operators, and finds those that are blocked or get errors from their server.
// stack.go captures the stack of a long call, and tells the program's code from Weir's access to state.
//
// # Tests of operators
//
// For package weirtest, a Stepper (stepper.go) runs the turns in the caller's goroutine. With fed.go the caller also
// takes the place of the gate, and may decide when timers fire.
//
// # Goroutines
//
// Besides the caller of Run there is one goroutine while keyed state is being written, and one while records in flight
// are. Both have ended when Run returns. Post, Counters, Waits and wake-ups may be called from any goroutine. The methods of
// Reporter are called by the loop and must not block.
//
// Invariants: I39 (an ack lists every run), I41 (one goroutine), I47 (no subtask finishes alone), I50 (forward, then
// freeze), I9 (see align), I24 (only completed checkpoints are committed).
//
// Read program.go first, then linker.go, task.go, phase.go, loop.go (records of a gate), source.go
// (records of a source), barriers.go, checkpoint.go.
//
// This package is not for import.
package task
