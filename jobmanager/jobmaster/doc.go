// Package jobmaster runs one job under one leader. A JobMaster is an event loop around the job's
// state machines, which jobmanager/jobcore connects. It converts messages and requests to events,
// executes the effects, such as messages to send and writes to make, and passes their results back
// as events. It makes no protocol decisions itself. It also keeps the job's history, and runs the
// autoscaler, which acts like a client (autoscaler.go; advice.go computes the parallelism).
//
// A JobMaster knows TaskManagers only by id. The JobManager's dispatcher tracks their membership,
// slots and connections. The JobMaster calls the dispatcher through the Leader interface.
//
// # Goroutines
//
// Each job has one loop goroutine (internal/base/loop), which owns the state machines. Other goroutines
// post closures to it. The loops of the JobMaster and the dispatcher post to each other, and
// neither waits for the other.
//
// Writes to the HA store and the checkpoint store run outside the loop, through loop.Go. HA writes
// are queued and run one at a time, so that transactions keep their order. Only skips and the
// deletion of a checkpoint's HA entry (its pointer) bypass the queue.
//
// Invariants: I1 (all HA writes go through ha.Jobs and are fenced by this leader's key), I2 (every
// command carries the leader's epoch, and every response its attempt and incarnation), I6 (a
// terminal state is persisted before any clean-up).
//
// # Files
//
//	master.go        the Master and its loop; read this first
//	taskmanagers.go  messages from TaskManagers
//	effects_*.go     execution of each state machine's effects
//	writes.go        writes to the HA store
//	requests.go      client requests
//	takeover.go      reading the checkpoints that an earlier leader left, and the snapshot to start from
//	cleanup.go       deleting the files of an ended job
//	manifest.go      keeping the manifest beside the checkpoints current
//	preload.go       the preload before a move; standby.go has the requests of a blue/green upgrade
//	verification.go  reading the files of the newest checkpoint, and alerts about them
//	storecheck.go    probes of the checkpoint store
//	waits.go         what the job waits for
//	replay.go        careful replays; skips.go stores the records that a lineage skips
//	delivery.go      size limits of restored state
//	queries.go       queries of keyed state
//	alignment.go     watermark alignment of sources
//	report.go        counters of subtasks; view.go and metrics.go present the job
//
// This package is not for import.
package jobmaster
