// Package cdc reads tables of PostgreSQL and then their changes, by logical replication:
//
//	db := postgres.Database("postgres://weir:secret@db:5432/shop")
//	customers, orders := cdc.Of[int64, Customer]("customers"), cdc.Of[int64, Order]("orders")
//	shop := env.From("shop", cdc.Tables(db, "copy_shop", customers, orders))
//	changes := shop.Pick("orders", orders)
//
// Guarantee: each key yields its row once, as the load has seen it, and then each later change once,
// in the order of the commits. docs/postgres-changes.md has the requirements and the refusals.
//
// The source creates a replication slot, and never drops it. Drop the slot when you retire the job,
// or the server's disk fills.
package cdc

// Implementation notes
//
// # Phases
//
//  1. The enumerator checks the server, and that no slot has the name. A checkpoint records this claim.
//     So a job without that state never takes a slot, which would be another job's.
//  2. The enumerator creates the publication and the slot, waits for the transactions that are older than
//     the slot, and divides each relation (a table or a partition) into chunks. Readers load each in a
//     short transaction, keep its snapshot, and write a mark to the log.
//  3. One reader reads the log from the start of the slot. It drops a change exactly if the snapshot of
//     its key contains the transaction. Once the log has passed the end of the load and has brought
//     all marks, the tables are loaded, and the snapshots are forgotten. If a relation comes later, this
//     reader interrupts the log, and loads the relation in the same way.
//
// The server silently skips what lies before the slot's confirmed position. So the reader confirms
// only the position of the oldest retained checkpoint, and refuses a slot that is ahead of its state.
// What changes rows or hides changes without a trace in the log is found in the catalogue (origin).
//
// # Goroutines
//
// The enumerator has one that prepares the slot and finds chunks. A reader has one that loads a chunk,
// or three for the log: one decodes, one reports to the server, and one watches the catalogue and the
// standbys' slots. Subtask 0 has another that measures the retained log. They pass their results through
// channels and atomics; the state that checkpoints contain belongs to the subtask's goroutine.
//
// Read split.go, position.go, visibility.go, origin.go, needs.go and changes.go, which decide and do no
// I/O; then enumerator.go and prepare.go; then reader.go, load.go, log.go, stream.go and lateload.go.
