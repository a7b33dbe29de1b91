// Package sourcecore has the pure state machines of a source: the subtask of its Enumerator, the
// subtask of each Reader, and the subtasks that keep its Table. Package task is their shell, and
// integration/sim/sources runs them with faults. They have no goroutine, and never call a connector: an
// effect asks a question, and the shell passes the answer as the next event.
//
// An enumerator sends Messages, which reach a reader in order with the barriers. A reader sends
// Reports, of which only the latest matters. Both report a Status to the coordinator.
//
// # Assignment
//
// A reader without splits raises the number of its requests. The enumerator asks the connector for
// each waiting reader, and again after each notification. A split is in exactly one snapshot, because
// it travels in order with the barriers.
//
// # Watermarks
//
// Any reader may get an earlier split next, so none may send a watermark of its own. Each reports the
// times of its splits instead. The enumerator adds the splits that are not assigned or on their way
// (watermark.Source), and sends the result to all readers. When there are no more splits to assign,
// each reader continues with its own watermark (I61).
//
// # Phases
//
//  1. The enumerator has assigned all splits of a phase, and tells its readers.
//  2. Each reader reports that it has finished them, with its result.
//  3. The enumerator reports that, and the coordinator takes a checkpoint that closes the phase.
//  4. When all subtasks have committed that, the connector gets the results, and the readers are told.
//
// Only step 4 changes stored state. So a snapshot is either before or after it, and after a restore
// the other steps are repeated (I58).
//
// # Loads and holds
//
// A table is loaded in the same way, but without a pause: the enumerator tells its readers when it has
// assigned the splits, and each reports to the coordinator when it has read as far as it must. A reader
// that is held (job.SourceDependency) polls only after a checkpoint has closed those loads. When a table is loaded
// again (job.Reload), its operator waits in the same way, and then deletes the rows of earlier loads.
//
// Read message.go first, then step.go, reader.go, enumerator.go and table.go. commits.go has
// the pause of a reader for a sink of whole transactions, and for the backlog of a join.
//
// This package is not for import.
package sourcecore
