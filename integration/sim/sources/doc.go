// Package sources simulates the protocol of sources. It runs the cores of taskmanager/sourcecore with
// the checkpoint coordinator and taskmanager/barriercore, against models of connectors and channels.
//
// The job joins a stream with a table, and each of the two sources has an enumerator. The seed decides
// whether the table has phases, whether it ends, whether its connector can tell the end of the load,
// and whether the join has rows of an earlier load. The splits of the stream are out of order in event
// time. Subtasks run at different speeds, barriers may overtake, and each record waits in the join for an
// asynchronous call.
//
// At first there are faults: the job restarts with another parallelism, the leader changes, and messages
// to and from the coordinator are lost, delayed or repeated. Afterwards the job must finish (I29).
// check.go has the other invariants. A run uses one goroutine and no clock.
//
// Read world.go first, then leader.go, subtask.go, connector.go and join.go.
//
// This package is not for import.
package sources
