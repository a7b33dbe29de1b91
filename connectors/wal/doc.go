// Package wal is a write-ahead log for sinks: it stores results beside a checkpoint until the
// checkpoint has completed, and then writes them to another system. It is for systems that have
// neither transactions that outlive a process nor files that can be renamed.
//
//	counts.To("counts", wal.Sink(func(s *weir.Setup) (wal.Target[Count], error) { return openTable(dsn) }))
//
// The records that a subtask gets between two checkpoints are a Batch. The sink writes them to
// task-owned files beside the job's checkpoints (operator.Owned, taskowned/) and puts their names
// into its state. When the checkpoint has completed, or after a restore from it, the subtask with
// the batch in its state writes it to the Target; batches are written in order. The files are
// deleted after a checkpoint has completed that does not contain them.
//
// A small batch, or the small rest of a large one, is put into the state itself, and costs no request
// to the store. inline.go limits these bytes over all batches that wait.
//
// If the process dies before a later checkpoint has completed, the Target gets a batch again. If it
// stores the batch's ID in the same transaction as the records, and Committed looks there, each
// result is written exactly once; otherwise at least once. Because batches are written in order, it
// is enough to store the last checkpoint of each subtask number, as connectors/sqltable does.
//
// A Target may lose a batch after the files are deleted. A Target that is also a Verifier can
// detect that: the sink's state contains the last batch, and the sink asks the Verifier for it.
//
// A job that is started from a savepoint continues with the savepoint's batches. If the files of a
// batch are missing and the Target does not have it, the job fails, because results would be lost.
//
// Each writer uploads at most one file at a time, in a goroutine that ends with the writer. The
// package maintains I24 (only the batches of completed checkpoints are written to the target).
//
// The layout of a file is in batch.go. Read sink.go first, then core.go.
package wal
