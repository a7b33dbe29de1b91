// Package taskmanager is the agent of one host. It offers slots to the leading JobManager, starts
// and supervises one worker for each job that has slots here, forwards commands and reports between
// the JobManager and the workers, and caches job binaries. It runs no user code and handles no
// records.
//
// # Goroutines
//
// One goroutine owns every field of TaskManager: the loop, which TaskManager.Run runs. Other
// goroutines hand it functions (TaskManager.do, loop.Ask), which must not block.
// The other goroutines are:
//
//   - connectForever, which keeps one gRPC stream to the leading JobManager and reconnects when it
//     breaks (session.go);
//   - agentService.Attach for each worker, which reads the worker's control stream (attach.go), and
//     one that writes to it from a queue, so a worker that does not read does not delay the loop;
//   - one for each worker process that waits for its exit, and one locked to its thread that starts
//     all of them: the kernel sends Pdeathsig when the *thread* that started a process ends
//     (process.go).
//
// # Failure
//
// When the stream to the JobManager breaks, the workers continue. The agent immediately notifies
// them that the leader is lost, and they cancel the checkpoints that they have not acked, which
// can't complete without that ack. When the agent dies, its workers die with it (Pdeathsig). A
// worker's exit is reported immediately, with its reason. Where the kernel would kill the whole
// container for a lack of memory, the agent first kills the worker that is at fault
// (memoryguard.go).
//
// The agent kills a worker that answers no pings and does no work (liveness.go). It makes the data
// folder again when that was emptied (datafolder.go), and reports one that fails or hangs (disk.go).
//
// The agent remembers the last state of each subtask, ended sources, the last commits, and exits
// that no leader has received. It sends all of them when it registers with a leader, and later
// reports follow the registration on the same stream, so a new leader misses nothing. So do
// recent warnings of operators (warnings.go). If a
// JobManager does not respond to a registration, the agent tries the next one in the list.
//
// # Stopping
//
// With Config.DrainTimeout, the agent first asks the leader to move its subtasks away, and keeps
// serving until they have moved or waiting is useless (drain.go).
//
// Invariants: I2 (a command of a lower leader epoch than the highest seen is refused), I32 (a job's
// worker dies alone).
//
// Read taskmanager.go, then worker.go.
//
// This package is not for import.
package taskmanager
