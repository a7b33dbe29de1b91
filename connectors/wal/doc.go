// Package wal is a write-ahead log for sinks: it stores results beside a checkpoint until the
// checkpoint has completed, and then writes them to another system. It is for systems that have
// neither transactions that outlive a process nor files that can be renamed.
//
//	counts.To("counts", wal.Sink(func(s *weir.Setup) (wal.Target[Count], error) { return openTable(dsn) }))
//
// The records that a subtask gets between two checkpoints are a [Batch]. When the checkpoint has
// completed, or after a restore from it, the subtask writes the batch to your [Target]. Batches are
// written in order, and the subtask waits meanwhile.
//
// Up to 16 KiB of records wait in the subtask's state, and cost no request to the store. That limit
// is 1/256 of [FileSize], and at most 512 KiB divided by the parallelism. Commands that show or
// export state include these records, also after they are written. Further records wait in files
// below taskowned/ in the job's checkpoint folder, so the sink needs the checkpoint storage
// filesystem.
//
// If the process dies before a later checkpoint has completed, the Target gets a batch again. If it
// stores the batch's ID in the same transaction as the records, and Committed looks there, each
// result is written exactly once; otherwise at least once. Because batches are written in order, it
// is enough to store the last checkpoint of each subtask number, as connectors/sqltable does.
//
// Make a Target that can fail over to a replica a [Verifier]. The sink's state contains the last
// batch, and the sink asks the Verifier for it. Without one, the sink warns after a recovery at
// another site; see docs/guarantees.md for what Weir can't detect.
//
// A job that is started from a savepoint continues with the savepoint's batches. If the files of a
// batch are missing and the Target does not have it, the job fails, because results would be lost.
//
// A copy of the job with another Target writes the unwritten batches there, unless Committed finds
// their ids. So keep the ids apart for each Target.
//
// weir recover opens the Target, and calls only Verify and Committed. A drill drops the unwritten
// batches; if Runtime.Drill is set, do not open the Target of production. The drill warns of the sink,
// unless a wrapper of its writer has the method HandlesDrills; see operator.RecoveryWriter.
package wal

// Implementation notes
//
// The files of a batch are task-owned (operator.Owned), and their names are in the sink's state.
// They are deleted after a checkpoint has completed that does not contain them. inline.go limits
// the bytes in the state over all batches that wait.
//
// Each writer uploads at most one file in the background, in a goroutine that ends with the writer.
// The package maintains I24 (only the batches of completed checkpoints are written to the target).
//
// The layout of a file is in batch.go. Read sink.go first, then core.go.
