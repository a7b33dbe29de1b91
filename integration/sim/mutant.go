package main

// Mutant is a deliberate bug that is injected around the cores, to mimic a core that has this bug.
// The simulator must find every mutant.
type Mutant uint8

// The mutants. Each is a bug that a real system has had.
const (
	NoMutant          Mutant = iota
	DeleteOnAbort            // an aborted checkpoint's new runs are deleted (FLINK-24611, 25395)
	NotifyFirst              // sinks are notified before the pointer is committed
	LateAcks                 // acks of earlier checkpoints and replaced attempts count
	UnknownIsFailure         // an unknown result is treated as a failure (FLINK-22494)
	RestoreEarly             // a restore does not wait for a pointer that is being committed
	NoAlignment              // channels are not blocked
	LateTransactions         // a delayed transaction is applied out of order
	ForgetPins               // a savepoint's checkpoint is subsumed while its copy is made
	NoCapture                // overtaken records are not stored
	ForgetPromises           // a new leader does not resume operations
	StalePins                // the end of an operation is persisted with stale pins
	AdoptInPart              // a new leader restarts only the missing subtasks
	ForgetReservation        // a new leader ignores the reserved checkpoint ids
	RestoreOlder             // a new leader leaves out the newest checkpoint (FLINK-19816, 5942)
	RunAgain                 // a new leader restarts a job that has ended (FLINK-11813)
	Unfenced                 // a deposed leader's transactions apply (FLINK-9494)
	ObeyDeposed              // workers obey a deposed leader (FLINK-30462)
	DeadCounter              // after an unknown result no id is ever reserved again (FLINK-14091)
	KeepObjects              // unreferenced objects are never deleted (FLINK-30461)
	AckEarly                 // a snapshot is acked before it is durable (FLINK-35217)
	IgnoreUploadError        // a failed upload does not fail the checkpoint (FLINK-31305)
	DeleteOwn                // a subtask deletes the runs that it has replaced (FLINK-25395)
	CommitAll                // a sink also commits incomplete checkpoints (FLINK-CDC 2539)
	RollBack                 // a sink drops the transaction of an aborted checkpoint
	Modulo                   // records and state are partitioned differently (FLINK-16576)
	SkipInFlight             // a restart does not take the records that were in flight (FLINK-31963)
	PinComesBack             // a later write restores a released pin
	SlotTwice                // a new leader gives a running job's slots to another job
	CancelIsEnd              // a region restarts before its cancelled attempts have ended
	ForgetDrains             // a new leader gives tasks to TaskManagers that are drained
	IgnoreDamage             // a damaged file that the verification has found is not reported
	ForgetDamage             // a new leader ignores the damage that its predecessor has found
	IgnoreFolder             // failed checkpoints restart a job whose folder is missing
	SkipEarly                // a skip takes effect before it is persisted
	VerifyNames              // the verification only checks that files exist
	IgnoreFailedRead         // the damage that a savepoint has found is not reported
	AnyClosesPhase           // the completion of any checkpoint closes a phase
	NoLinkPings              // a silent link is not noticed
	NoWorkerPings            // a frozen worker is not noticed
	KeepNothing              // the checkpoint that workers preload is subsumed meanwhile
	WaitForPreload           // a move waits for a download that hangs, because its worker is alive
	CopyOnCommand            // a standby copy counts as complete before its files have arrived
	CopyFailsJob             // the exit of a worker that only keeps copies restarts the job
	Mutants
)

var mutantNames = [Mutants]string{
	"none", "delete-on-abort", "notify-first", "late-acks", "unknown-is-failure", "restore-early", "no-alignment",
	"late-transactions", "forget-pins", "no-capture", "forget-promises", "stale-pins", "adopt-in-part",
	"forget-reservation", "restore-older", "run-again", "unfenced", "obey-deposed", "dead-counter", "keep-objects",
	"ack-early", "ignore-upload-error", "delete-own", "commit-all", "roll-back", "modulo", "skip-in-flight",
	"pin-comes-back", "slot-twice", "cancel-is-end", "forget-drains", "ignore-damage", "forget-damage",
	"ignore-folder", "skip-early", "verify-names", "ignore-failed-read", "any-closes-phase", "no-link-pings",
	"no-worker-pings", "keep-nothing", "wait-for-preload", "copy-on-command", "copy-fails-job",
}

// String returns the mutant's name.
func (m Mutant) String() string { return mutantNames[m] }
