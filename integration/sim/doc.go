// Command sim is a deterministic simulator of Weir's control plane (make sim SEEDS=N). It runs the
// pure cores (jobmanager/jobcore with the state machines of a job, jobmanager/taskmanagers and
// taskmanager/barriercore) against a model of their environment, in one seeded event loop.
//
// There are three simulations. This package simulates the life of one job, package lineages what
// happens between jobs, and package sources the protocol between enumerators, readers and the
// operators that hold them. The last three lines of output are their stats. If a seed
// violates an invariant, the command prints the smallest failing case or its trace, and exits with
// status 1. To print a trace, use -seed N -trace, or -case FILE, or -seed N -lineages for the
// second simulation.
//
// The simulated job has one to three regions (plan.go). Each reads records from two sources, counts
// them by key, and writes the counts to a sink that commits with checkpoints. Rescales and lost
// slots change the parallelism of the count.
// A leader has a model of the JobMaster's I/O around the real core of the job, and a dispatcher
// that shares the slots of the TaskManagers between this job and a second one. Odd seeds use
// unaligned checkpoints. State is stored as run lists in a model object store, which detects a run
// that is deleted too early. Savepoints, rescales, stops, cancels and the second job's start from a
// checkpoint happen at random times. Most drains and rescales preload the state first (preload.go).
// Half of the jobs keep standby copies (copies.go). Some sources read in phases (phase.go). In a
// third of the runs, results wait for timers or asynchronous calls, and the end of the input takes
// several steps (end.go).
//
// Four seeds of five run in the safety mode, whose timeouts are milliseconds (timing.go). Such a
// run has two phases. The first injects faults (faults.go): hosts, workers, subtasks and leaders
// crash, freeze, or are replaced without noticing; messages are lost, delayed or duplicated; the
// network is cut in one or both directions; stores fail, or succeed and report a failure. A write
// that was sent to a store is applied even if its process dies. Files are damaged, and the folder
// goes missing (damage.go). The second phase has no faults, and the job must recover and end. Its
// output must then equal that of a run without faults, except for poison records, which must have
// been skipped (poison.go). None of its workers may remain. The job may fail only if it has to
// restore a damaged checkpoint.
//
// The other seeds run in the liveness mode (liveness.go), with the default timeouts. After a few
// faults that end, a host, link, worker or mount gets one that stays (peer.go, mount.go). The rest
// of the cluster is healthy, and each region must publish results at least once a minute. In some
// of these runs a consumer becomes slow instead, and no request may starve (slow.go).
//
// In both modes, each failure of the job must have a cause that was injected (cause.go).
//
// Each step checks the invariants that it could have violated. docs/dev/invariants.md lists them,
// and mutant.go has the mutants that show that the checks work.
//
// A run uses one goroutine and no clock, so the same seed always gives the same trace. A failing
// seed is minimized (case.go), and the result is kept in testdata/cases as a regression test.
//
// Commands for workers and status reports travel over sessions (session.go), which, like streams,
// lose messages only when they break. Messages between the coordinator and subtasks may be lost,
// delayed or duplicated at any time.
//
// Read world.go (the loop) and faults.go, then leader.go, dispatcher.go, graph.go, adopt.go,
// taskmanager.go, subtask.go, end.go, upload.go, unaligned.go, store.go and check.go.
package main
