package operator

// In a blue/green upgrade the new job follows the old one: its sources read up to the
// positions of the old job's checkpoints, and its sinks get no records. The switch comes
// when it has reached the checkpoint with which the old job has stopped.

// Switchable is implemented by a Source or Sink that can take part in a blue/green upgrade.
// The upgrade of a job with any other is refused.
//
// The readers of such a source implement Follower. Two jobs must be able to read the same
// records from it, without disturbing each other.
//
// A writer of such a sink has published all its records when Commit of the job's last
// checkpoint has returned. In the new job it is opened without state, while the old job
// still writes. All its methods but Write are called before the switch too, and must
// publish nothing then. At the switch its named results become those of the old job.
type Switchable interface {
	// CheckSwitch returns nil, or the reason why its options rule out a blue/green upgrade.
	// It is called when the job is planned.
	CheckSwitch() error
}

// SourceState is the state of a whole source in a checkpoint. It must not be changed.
type SourceState struct {
	Readers    [][][]byte // results of Reader.Snapshot, by subtask
	Enumerator [][]byte   // result of Enumerator.Snapshot; nil without an enumerator
}

// Follower is a Reader that can read what another job has read between two checkpoints.
// Both jobs have the same parallelism. Before the switch the enumerator is not started, so
// AddSplits is not called; nor is Snapshot. The enumerator may be closed without a start.
type Follower interface {
	// Follow makes Poll return this reader's part of the records between from and to, and
	// no others. The reader is at from: it was started with those splits, or has reached
	// them. Follow is called before the first Poll.
	Follow(from, to SourceState) error
	// Reached reports whether Poll has returned all those records. Poll is not called then.
	Reached() bool
	// Switch makes the reader go on without a limit, with the splits that its subtask has
	// in the state that it has reached.
	Switch() error
}
