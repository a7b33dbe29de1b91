// Package operator connects user code with the runtime. Receiver and Collector pass records
// on, Setup declares the state, timers, results and counters of an operator, and Source and
// Sink are the interfaces of connectors.
//
// One goroutine calls all methods of the operators, source readers and sink writers of a subtask.
// Methods that may be called from other goroutines say so. Emitting a record from another goroutine
// fails the attempt.
//
// The first error that a function returns, or passes to Runtime.Fail, ends the attempt before the
// next record. No snapshot is taken after an error.
//
// docs/connectors/writing.md shows how to write a source and a sink.
package operator

// Implementation notes
//
// Records go from operator to operator by direct typed calls, without any, reflection,
// channels or allocations. Operators are connected once, when a subtask starts; only that
// step uses untyped values.
//
// The goroutine of a subtask is the mailbox loop of taskmanager/task. Runtime.Attention may be
// raised from any goroutine. foreignemission.go detects records from other goroutines.
//
// The package never uses the network, files or the JobManager.
//
// Read record.go, then setup.go, then source.go and sink.go.
