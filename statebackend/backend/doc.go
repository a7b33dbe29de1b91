// Package backend is the keyed state of one subtask: a table.Store in memory, the run list that its
// snapshots consist of, and, with state.backend.type: pebble, a cold tier on local disk for entries
// that do not fit into memory.
//
// Without a cold tier the job fails when the state exceeds its budget, and the error names the
// largest state. Snapshots are incremental in both cases: each adds the run of its cut to the run
// list.
//
// The cold tier reads the files of the run list (A1). It is opened by the first eviction, or by Restore
// if the runs are too large to be loaded at once: Restore then only attaches the runs' files, and a file
// is read when a record needs it. Afterwards Advance loads the timers, then the other entries,
// bundle by bundle, while memory is below four fifths of the budget.
//
// Over the budget, Advance evicts one bundle of key groups at a time, in the manner of a clock.
// Dirty entries are first written as an eviction run. While a cut is being written only clean
// entries may leave memory (A2), so memory can exceed the budget by the entries that are changed
// meanwhile; Full then makes records wait.
//
// Goroutines: the subtask's mailbox goroutine calls all methods; Snapshot.Finish runs anywhere.
//
// Invariants: A1, A2, A3 (nothing depends on which checkpoints completed), I17 (restore ∘ snapshot
// = identity). Read backend.go first, then cold.go.
//
// This package is not for import.
package backend
