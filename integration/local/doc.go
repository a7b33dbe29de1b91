// Package local tests whole jobs on a cluster in one process.
//
// TestBubble is the second tier of proof (T2): a whole cluster of real code (JobManager,
// TaskManagers, workers, exchange, state backends, checkpoints) in one synctest bubble, for
// 30 minutes of its clock, with gRPC and records over connections in memory and the records
// of the cluster in memory. Processes are ended and replaced, connections break or go
// silent, transactions fail or apply without an answer. Each result of the job must then
// have been committed exactly once. Another job, for a shorter time, reads a topic of Kafka and writes
// one, with brokers in the bubble.
//
// Files are real, in a temporary folder: runs come to a backend by hard link, and that road is
// to be under test too. A system call does not stop the bubble's clock.
//
// The schedule of faults is a function of the seed, how goroutines interleave is not: a seed
// that fails need not fail again. What must replay is in integration/sim.
//
// This package is not for import.
package local
