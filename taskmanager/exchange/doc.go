// Package exchange moves records and events between subtasks. It distributes the records that a subtask emits,
// hands them over in batches, and stops a producer that is faster than its consumer.
//
// It owns the channels of a job inside one worker process, the connections to the job's other workers, and the
// wire format of the data path (format.go). It runs no user code except an edge's Hash and Target, does not align
// barriers (taskmanager/align), and decides nothing about failures: it reports which worker was lost.
//
// # The way of one record
//
//	producer's subtask                                          consumer's subtask
//
//	Output ──▶ lane ──────────── batch ───────────▶ channel ──▶ Gate      in one worker
//	Output ──▶ lane ──▶ remoteLane                  channel ──▶ Gate      between workers
//	                        │ frames                   ▲
//	                        ▼                          │
//	                      peer ──── connection ────▶ peer
//
// The parts:
//
//   - Output is the producer's end of an edge. It has a lane for each consumer, which collects a batch.
//   - channel is a bounded queue, in order, between two subtasks that an edge connects. It holds batches and
//     events, and belongs to the consumer's Gate.
//   - remoteLane is the producer's end of a channel to another worker. It encodes batches to frames of about
//     32 KiB, and keeps them while the consumer has granted no credit.
//   - peer is another worker: one connection for each pair of workers and incarnation. The worker with the
//     smaller id dials.
//   - Gate is the consumer's end of all channels of a subtask. Poll returns their items in turn, and decodes
//     frames in the consumer's goroutine: the strings of a frame share one immutable copy.
//   - Fabric is one incarnation of the job in this worker, with its channels and peers. Network is the worker's
//     end of the data path, with its listeners and fabrics.
//
// A consumer must not be able to tell where its producer runs. So records that would differ from decoded ones
// go through their codec inside a worker, too (sender.recodes).
//
// Inside a worker, used batches go back to the producer. Batches and frames are only as large as their records
// need, and wide shuffles limit their messages (pace.go, watermarks.go), so that costs follow the data rather than the channels.
// Their outputs also prefetch the memory of their lanes (laneprefetch.go).
//
// Only Edge and the loops over records (receiver.go, intake.go) are generic. The code for each batch is not, and
// sees batches without their records (batch.go).
//
// # Back pressure
//
// No call blocks. A channel has room for some batches (a share of the worker's memory, counted in batches inside
// a worker and in bytes of credit between workers), and a reserve of one batch or frame. Channels share nothing, so
// a blocked one delays no other. The hand-over that uses up the room raises Runtime.Attention; the task's loop then
// takes no further record until Output.Room returns true. Records that one call emits beyond the room are queued
// all the same, and counted (OutputStats.Overdrawn). Events need no room.
//
// The room is also limited in records: to those that the consumer takes from the channel in about a second
// (debloat.go). The producer measures that at each hand-over, from the batches that were released or, between workers,
// acknowledged in credit frames. The size of batches follows the limit. A consumer takes nothing from its channels while
// it processes restored records, so they stay at their minimum until those are used up.
//
// A consumer that reads its state in a remote store is as fast as it has reads in flight. Meanwhile its keyed channels
// hold more records than it takes in a second, and it looks at them before their turn (lookahead.go).
//
// # Barriers that overtake
//
// A barrier always has its place in the queue. A barrier that may overtake is also announced (Gate.Attend, News),
// and the consumer may store the records before it in the checkpoint without processing them
// (Gate.BeginCapture, Capture). The records stay in the queue and are processed afterwards. Only the consumer
// captures: if the barrier waits in a remoteLane for credit, the frames before it are sent without credit
// (Output.Expedite), up to maxOverdraft.
//
// No barrier overtakes on strict channels: those of broadcast, forward and direct edges. A consumer
// that waits for a barrier there reads them first (Gate.PollStrict), and a broadcast channel has
// the least room that works.
//
// After a restore, Gate.Restore delivers captured records before everything else. They are read while they are
// consumed (piecereader.go). A checkpoint has them as pieces (pieceformat.go).
//
// # Goroutines
//
// An Output belongs to the goroutine of its subtask, and so does a Gate. Wake functions are called from any
// goroutine. They must be short, must not call back into this package, and the loop must remember the call until
// it looks again. A Network has one accepting goroutine for each listener and one for each handshake; a Fabric has
// a reading, a writing and a pinging goroutine for each connection (silence.go); a Gate that restores has one that
// reads ahead. All of them have returned when Close returns.
//
// Lock order: Fabric.mu, Gate.mu, remoteLane.mu, peer.mu. Wake functions are called with none held.
//
// Invariants: a channel delivers everything in order and once, or the fabric fails and names the peer (the
// channel's part of I9); no record of another incarnation, or of a sender without the job's secret, reaches a gate;
// a batch has one owner at a time (stream.Batch).
//
// Connections prove that both ends know the job's secret, and frames have checksums against damage, not against
// forgery. On a network that is not trusted they use TLS (NetworkOptions.TLS, secure.go).
//
// Read edge.go first, then output.go, receiver.go, sender.go, gate.go and debloat.go; then format.go, lane.go and peer.go;
// then capture.go, restored.go and pieces.go.
//
// This package is not for import.
package exchange
