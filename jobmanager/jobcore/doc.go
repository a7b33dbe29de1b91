// Package jobcore connects the state machines of one job under one leader:
//
//	jobmanager/execgraph   deploys, monitors and restarts subtasks; adopts them under a new leader
//	coordinator            takes checkpoints
//	jobmanager/operations  runs the savepoints, stops and rescales that clients request
//	jobmanager/diagnosis   finds the record that the job fails at
//	jobmanager/storecheck  finds the hosts that can't use the checkpoint store
//	jobmanager/preload     has workers preload the state of subtasks before these run there
//
// Events wait in one queue. Step passes the oldest to its state machine, queues the events that the
// effects imply for the others, and returns all effects. The Core also makes the decisions that
// need more than one of them: whether a request is accepted, how a job continues under a new leader,
// when a standby is promoted, and what its result says.
//
// The package is pure. Its shell is the JobMaster (jobmanager/jobmaster), and both simulations of
// integration/sim run it in a model of that shell. A shell executes the effects that need I/O,
// ignores the others, and sends the results back as events.
//
// Invariants: I6 (a terminal state is persisted before any clean-up) and I54 (a skip is persisted
// before a source drops the record).
//
//	event.go      the events and effects that belong to none of the state machines
//	core.go       the queue, and the routing of events and effects; read this first
//	lifecycle.go  takeover, promotion of a standby, result and clean-up
//	requests.go   cancels, operations and pins
//	deploy.go     the snapshot and the HA entry of a deployment
//	source.go     the wait for the snapshot that the job was started from
//	diagnose.go   what the diagnosis is told, and skips
//	hosts.go      what the blocklist and the check of the store are told
//	preload.go    what the preloading is told, and the state of its rounds
//
// This package is not for import.
package jobcore
