package operator

import "github.com/weirstream/weir/stream"

// Sink is the end of a stream. It makes a writer for each subtask. A Sink value is
// configuration and holds nothing that runs.
type Sink[T any] interface {
	// NewWriter makes the writer of one subtask and declares its state with setup. It is
	// also called when the job is planned; that writer is never opened.
	NewWriter(setup *Setup) (Writer[T], error)
}

// Writer writes the records of one subtask of a sink. It may also implement Opener, Flusher,
// Preparer, Snapshotter, Committer, Ender, StepEnder and Closer; for event time, WatermarkResumer
// and WatermarkListener; and TransactionWriter and RecoveryWriter. Snapshot is called after Prepare.
type Writer[T any] interface {
	Write(v T) error
}

// Opener is implemented by operators and writers that must open something. Open is called
// before the first record, after state has been restored.
type Opener interface{ Open() error }

// Closer is implemented by operators and writers that must release something. Close is
// called once, also after a failure.
type Closer interface{ Close() error }

// Ender is implemented by operators and writers that must do or emit something when all
// inputs have ended. EndOfInput is called before the last checkpoint of the job. It is
// called once, even if the job is restored afterwards. Only a rescale while the input ends may
// give the state of a subtask that has ended to one that has not; the job then has a warning.
type Ender interface{ EndOfInput() error }

// StepEnder is an Ender for operators that have much to emit. EndOfInputStep is called
// repeatedly, each time with room in the outputs, until it returns done. There is no
// snapshot between the first and the last call.
type StepEnder interface {
	EndOfInputStep() (done bool, err error)
}

// Preparer is implemented by writers that hold results back until a checkpoint completes.
// Prepare is called after the barrier has been forwarded and before the snapshot. It makes
// the results durable and records them in state, and Commit publishes them later. Mark that
// state with OperatorList.MarkResults.
//
// If the checkpoint fails, nothing is rolled back: the prepared results stay in the state
// and are committed with the next checkpoint that completes. An error of Prepare fails the
// attempt, because results lost in a failed write can't be prepared again.
type Preparer interface {
	Prepare(id stream.CheckpointID) error
}

// Committer is implemented by operators and writers that publish results when a checkpoint
// has completed.
type Committer interface {
	// Commit publishes everything prepared at or before the completed checkpoint id. It
	// must be idempotent: it may be called more than once, for ids that were never prepared
	// here, and after a restore with the restored id. An error fails the attempt.
	Commit(id stream.CheckpointID) error
}

// Snapshotter is implemented by operators that keep data outside of their state. Snapshot
// is called before state is stored, to write that data into handles declared with Setup.
type Snapshotter interface {
	Snapshot(id stream.CheckpointID) error
}
