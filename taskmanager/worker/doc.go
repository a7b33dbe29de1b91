// Package worker hosts the subtasks of one job on one TaskManager. It is linked into the job
// binary: the agent starts the binary again as a worker, the worker builds the program, compares
// its plan with the submitted one, and runs the subtasks that the JobManager deploys.
//
// It owns the worker's end of the data path (exchange.Network), the division of the worker's
// memory, and the fabrics and tasks of each deployment. It decides nothing about failures: subtasks
// report them, the JobManager decides.
//
// # Goroutines
//
// One goroutine owns all fields of Worker: the loop. Other goroutines hand it functions
// (Worker.do). These are one that reads the agent's stream and one that writes to it, one for each
// subtask, one that watches each fabric for broken connections to other workers, and one for each
// ended deployment that closes its fabric and deletes its files.
//
// Before a move, a rescale or the switch of a blue/green upgrade, the worker preloads the keyed state
// of the subtasks that it is going to run, with one goroutine for each Preload and one for each of its
// subtasks (preload.go). The next deployment of each subtask takes that state over (preloaders.go).
// Standby copies are a second list of such subtasks, which run elsewhere for now. A worker may have
// nothing else. It gives up preloaded files before they fill the disk (preloaddisk.go).
//
// When a deployment comes while subtasks of an older one have not returned, it waits. After two
// seconds the worker ends, because a goroutine that is stuck in user code can be ended only with
// its process (I2).
//
// The log and all messages pass secrets.go, which removes the values of Env.Secret.
//
// Read worker.go, then deploy.go, snapshot.go, memory.go, report.go and preload.go.
//
// This package is not for import.
package worker
