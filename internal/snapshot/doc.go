// Package snapshot opens, scans and writes snapshots as stored bytes. Package savepoint is its
// typed, public face, and the packages below this folder implement the other verbs of `weir
// snapshot` with it.
//
// Operator and State describe what a snapshot contains, and Operator.Scan is the only code that
// takes stored entries apart. A Query selects entries by state and key; with a key, only the blocks
// of its key group are read. ParseKey encodes the keys that users type.
//
// There are three ways to write a snapshot: Snapshot.Copy, a Transform, which changes one while it
// is copied, and a Writer, which sorts new entries. All of them write _metadata last (I3), never
// change their source (I14), and compare the files that they copy with their digests (I4).
// Snapshot.Salvage hides the key groups that are damaged, so that the others can be scanned and
// rewritten. Transform.Regroup moves the entries that are in a wrong key group.
//
// Data is streamed. A scan holds only _metadata and a block of each run, and a Writer the entries
// that it is sorting (sortMemory). Copy runs a task for each subtask or file, as many at a time as keep
// the cores busy (budget.go). The tasks read large ranges ahead (ahead.go), with memory from a Budget
// that several copies may share. All goroutines end before the call that started them returns.
// Several goroutines may use a Snapshot or an Operator, but only one a Scanner, a Transform or a
// Writer.
//
// Read snapshot.go first, then state.go and scan.go; for writing, copy.go, transform.go and
// write.go.
//
// This package is not for import.
package snapshot
