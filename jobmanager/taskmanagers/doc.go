// Package taskmanagers decides which TaskManagers are alive and which jobs get their slots. It has
// three state machines without I/O: Liveness, Pool and Placement. The JobManager's dispatcher owns
// them and executes their effects.
//
// # Liveness
//
// Liveness decides when a TaskManager with a broken connection counts as lost. A reset connection
// may mean that the process was killed. But a proxy, a firewall or an overloaded host can also
// cause a reset, and then the TaskManager reconnects within moments with all its tasks still
// running.
//
// To tell these cases apart, Liveness probes the TaskManager's port (CheckPort). If the connection
// is refused, the process has exited and the TaskManager is lost immediately. Otherwise the
// TaskManager may reconnect within the same timeout that applies to missed heartbeats.
//
// # Pool
//
// Pool assigns the slots of TaskManagers to jobs. A slot holds one subtask of every vertex, so a
// job needs as many slots as its highest parallelism. A job gets either all its missing slots or
// none, so two jobs never deadlock with half of the slots each. Requests are considered in arrival
// order. The pool never revokes a slot: it tells the job to leave the TaskManager, and the job
// requests replacements.
//
// During an upgrade the slots belong to the lineage (Keep): those that one of its jobs releases are
// not free, but wait for its next job. A lineage that lacks slots is served before all other jobs.
//
// The pool also places the standby copies of jobs, and gives a lost slot to its copy before it serves
// other requests (copies.go).
//
// # Placement
//
// Placement decides which TaskManagers get tasks. Drained TaskManagers get none. Unhealthy
// TaskManagers, and those on hosts that fail repeatedly, get tasks only if no other slots are free.
//
// A host is blocked after it has lost PlacementConfig.Failures processes (TaskManagers or workers)
// within PlacementConfig.Window. Losses within ten seconds count as one, because all processes die
// together when a host does. If a job loses workers on several hosts, the job is at fault and the
// losses count against no host. A host is not blocked if that would leave fewer open hosts than
// blocked ones. A block expires after PlacementConfig.Block.
//
// A host, or a pair of hosts, is blocked for a single job if that job fails there repeatedly or runs
// into a deadline (jobblocks.go). The Pool keeps the job off it if the job fits elsewhere (exclude.go).
//
// This package is not for import.
package taskmanagers
