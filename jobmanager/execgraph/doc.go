// Package execgraph decides how the subtasks of a job are deployed, monitored, cancelled and
// restarted. It tracks the job's state, its failover regions and the current attempt of each
// subtask, and it applies the restart strategy.
//
// The package is pure: Step takes a time and an event and appends effects to the caller's slice. It
// uses no network, file, clock or lock, so the effects depend only on the events. The caller is the
// JobMaster, which manages one job in the leading JobManager (the leader). The JobMaster executes
// the effects and feeds their results back as events. In the comments, "the graph" is the execution
// graph (type Graph), not the job graph, and "the coordinator" is the job's checkpoint coordinator.
//
// # Terms
//
// A TaskManager is the daemon on a host, and a worker is the process that runs the job's subtasks
// there. The leader's slot pool grants the job slots on TaskManagers, and subtask i of every vertex
// runs in slot i. A standby copy is a copy of a slot's state files on another TaskManager. In an
// upgrade, a job hands its state over to a new job, its successor. A region is a connected
// component of the job graph and consists of whole vertices. Its subtasks exchange records, so they
// start, fail and restart together, while other regions keep running.
//
// One run of a subtask is called an attempt, or an execution. It is identified by the subtask, an
// incarnation number and an attempt id. Each deployment of a region gets a new incarnation number
// and a new attempt id, and all subtasks of the region share both. The attempt id (job.Attempt)
// consists of the leader's epoch and a counter. The reports and checkpoint files of a subtask carry
// its attempt id, so the messages of a replaced attempt are recognized and ignored.
//
// # Deployment and failover
//
// A region is deployed in three steps (step.go): the coordinator chooses the checkpoint to restore,
// the deployment is persisted in the HA store, and only then is the deployment sent to the workers.
// If the workers got the deployment first and the leader died, the next leader would find
// executions that it knows nothing of, and would use their incarnation and attempt numbers again.
//
// After a failure, the region's remaining attempts are cancelled (fail.go). The region is deployed
// again only when each of these attempts has ended, or has been lost with its worker (I2). If the
// region were deployed earlier, two attempts of one subtask would read the same input and write to
// the same sink.
//
// # What a new leader does
//
// Subtasks keep running when the leader dies, and only their checkpoints stop. Package
// coordinator/ha elects the next leader, whose epoch is higher. From then on the HA store rejects
// the transactions of the old leader (I1), and so the new one can trust what it reads there.
//
//  1. The new leader makes a Graph from the persisted deployment (New). The job is RECONCILING.
//  2. Each TaskManager connects to the new leader and reports its executions (Registered).
//  3. The graph compares the reports with the persisted deployment (takeover.go). If all subtasks
//     of a region still run, the graph adopts the region, which means that the region keeps
//     running. The remaining regions restart from the newest checkpoint. The graph waits for
//     missing reports only until Start.ReportDeadline.
//  4. The workers of adopted regions confirm that they know the new leader (lost.go). The graph
//     then emits Adopted, and package coordinator resumes the checkpoints.
//
// # Files
//
//	graph.go     states of jobs, regions and executions, and their transitions
//	event.go     events
//	effect.go    effects
//	step.go      slots, workers and deployment
//	fail.go      failover, cancellation and termination
//	lost.go      lost workers, lost TaskManagers and broken connections
//	takeover.go  adoption of running executions by a new leader
//	rescale.go   changes of parallelism
//	move.go      moves to other TaskManagers
//	preload.go   the wait while the next hosts download state, before a rescale, move or upgrade
//	placement.go which slot each subtask gets after a rescale or a move
//	copies.go    the places and workers of standby copies
//
// Read them in this order. The package maintains these invariants of docs/dev/invariants.md: I2 (a
// subtask has at most one live attempt), I6 (a terminal state is never left), and I32 (the failure
// of a worker affects only the regions that ran in it).
//
// This package is not for import.
package execgraph
