package operator

import (
	"time"

	"github.com/weirstream/weir/stream"
)

// Source makes the readers of a stream, and an enumerator that assigns splits to them if
// the source has one. A Source value is configuration: it is created again for every attempt of
// a subtask and holds nothing that runs.
//
// A split is opaque to the runtime. The connector encodes its identity and the position
// reached in it. Each split is in the state of exactly one subtask in a snapshot.
//
// A source that reads what exists and then ends, such as a table, may have a method Bounded() bool
// that returns true. If its records have no event time, the timers and windows of a connected
// stream then wait for its end.
//
// A source that does not end can be the table of Keyed.JoinTable if it has a method Loads() bool that
// returns true. Its enumerator and its readers then each have a method Loaded() bool: the enumerator's
// reports whether Next has returned all splits with the rows that the table had at the start. From then on a
// reader's is called between polls, until it reports that Poll has returned its part of those rows.
// This is repeated after each restore. If a start without state reads the whole table, a method Reloads() bool
// that returns true allows the setting execution.state-recovery.reload.
//
// A source with a method ReportsCommits() bool that returns true can feed a sink of whole transactions.
// Its readers have a method AtSourceCommit() bool, which is called between polls, and reports whether the
// records so far end with a transaction. One reader must read all transactions, and end polls at commits.
// The other readers return true.
//
// A method ReplicationSlot() string names the replication slot of PostgreSQL that the source
// advances, for warnings.
//
// A source or its enumerator may have a method Connector() string that names the format of its
// splits, such as "example.com/queue". Snapshots store the name, and a source with another one is
// refused their splits. Names without a dot belong to Weir.
//
// A source, enumerator, reader or writer that wraps another one inherits its optional methods through a
// method UnwrapConnector() any, which returns the wrapped value. docs/connectors/writing.md lists all
// optional methods.
type Source[T any] interface {
	// NewReader makes the reader of one subtask.
	NewReader(c *SourceContext) (Reader[T], error)
	// NewEnumerator makes the enumerator. It returns nil if readers find their splits
	// themselves, when Reader.Start is called without restored splits. It must always
	// return nil or never.
	NewEnumerator(c *SourceContext) (Enumerator, error)
}

// SourceContext is the environment of a reader or enumerator.
type SourceContext struct {
	*Runtime
	UID string
	// Restored is set if the job starts from a snapshot that contains this source. A reader
	// without restored splits then has nothing left to read. Runtime.Restored is about the
	// job as a whole: it is also set for a source that was added to the program later and
	// must start from the beginning.
	Restored bool
	// SplitsMixed is set for an enumerator if the job assigns event time only after the records of
	// the readers were mixed. The enumerator should then not divide input that is ordered by time,
	// because the records of the reader that is behind would be late.
	SplitsMixed bool
	// Screen is nil unless the job replays carefully or has records to skip. It may change between
	// polls. The records of a reader that never uses it can't be skipped.
	Screen Screen
}

// Counter returns a counter of the source; see Setup.Counter.
func (c *SourceContext) Counter(name string) *Counter {
	n := &Counter{name: name}
	if c.Counters != nil {
		c.Counters(n)
	}
	return n
}

// PollStatus is the state of a reader after a Poll.
type PollStatus uint8

// Values of PollStatus.
const (
	// PollMore: there may be more records; poll again as soon as there is room.
	PollMore PollStatus = iota + 1
	// PollWait: there are no records until Polled.Wake has passed or notify is called.
	PollWait
	// PollIdle: there is no split left to read; ask the enumerator for more.
	PollIdle
	// PollEnd: there will never be another record.
	PollEnd
)

// Polled is the result of a Poll.
type Polled struct {
	Status PollStatus
	// Wake is the longest time until the next poll, for PollWait. 0 means to wait until
	// notify is called.
	Wake time.Duration
	// Split is the number of the split that the records belong to, for a SplitReader.
	Split int32
}

// Reader reads the splits of one source subtask. Its methods must not block: a reader that
// waits for I/O does so in a goroutine of its own and calls notify.
//
// A Reader may also implement Preparer, which is called before Snapshot, and Committer.
// These are for systems that need to know which records have been processed permanently.
//
// In a slow job, batches have room for few records, down to one, so that barriers do not wait long.
// A reader gets such batches once it has filled one of stream.MaxBatch records. With a method
// SmallBatches() bool it gets them from the start, or never.
//
// `weir chaos` reads the input several times, so it refuses a reader that is a Committer, and a source
// whose method Bounded returns false. A reader overrides the first with a method ReadOnly() bool, and
// the second with Ends() bool.
type Reader[T any] interface {
	// Start passes the splits restored for this subtask, none if the job starts without a
	// snapshot. notify makes the runtime call Poll again; it may be called from any
	// goroutine.
	Start(splits [][]byte, notify func()) error
	// AddSplits passes newly assigned splits.
	AddSplits(splits [][]byte) error
	// NoMoreSplits is called when no further split will be assigned.
	NoMoreSplits() error
	// Poll appends at most cap(b.Values)-len(b.Values) records to b. Barriers are processed
	// between polls, so Snapshot after a Poll must return the position behind its last
	// record.
	Poll(b *stream.Batch[T]) (Polled, error)
	// Snapshot appends the unfinished splits with their positions to dst.
	Snapshot(dst [][]byte) ([][]byte, error)
	// Position describes the current position, for the report of a failure ("file a.txt,
	// byte 17", or "before the first record").
	Position() string
	Close() error
}

// Enumerator finds splits and assigns them to readers. It runs in a hidden subtask of the
// source, with parallelism 1. Assignments travel through the channels between the subtasks,
// as records do, so no snapshot contains a split twice.
//
// Event time must wait for splits that are found and not assigned yet. An enumerator tells whether
// it has any with a method Unassigned() bool. Without that method, event time waits until Next
// returns none if the source is Bounded, and otherwise only for the splits that Next has returned.
//
// An enumerator may divide its splits into phases, such as the rows of a table and then its log. All
// operators of the job have processed the records of a phase before the next begins. It has these methods:
//
//	// PhaseAssigned reports whether Next has returned all splits of a phase that another follows.
//	PhaseAssigned() bool
//	// NextPhase begins the next phase, once each reader has returned PollIdle and the sinks have committed a checkpoint.
//	NextPhase(results [][]byte) error
//
// The results, one for each reader, come from its optional methods:
//
//	// PhaseResult returns at most 8 MiB. It must follow from the reader's splits, because it is asked again after a restore.
//	PhaseResult() []byte
//	// NextPhase is called before the first split of the next phase. The reader may drop the splits of the last.
//	NextPhase()
//
// A source whose records can vanish before they are read again, such as the rows of a table, says so with a method
// Repeatable() bool of its enumerator, which is called after Start. If that returns false, the job is refused
// the mode AT_LEAST_ONCE, and after a restore it warns of sinks that do not commit with checkpoints.
// A reader that loads such records later has the same method, which is called after each poll with records.
//
// A method FollowClock() is called before Start if the job uses weir.FollowClock. The enumerator
// should then look for new splits often.
type Enumerator interface {
	// Start passes the state that Snapshot returned, nil if the job starts without a
	// snapshot.
	Start(state [][]byte, notify func()) error
	// Next returns at most want splits for a reader that asked for more. reader is its
	// number, of readers in all. none means that there will never be another split for any
	// reader. If the result is empty without none, Next is called again after notify.
	Next(reader, readers, want int) (splits [][]byte, none bool, err error)
	// Snapshot appends the enumerator's state, with the unassigned splits, to dst.
	Snapshot(dst [][]byte) ([][]byte, error)
	Close() error
}

// Assignment is a message from an enumerator to one reader. It travels on a direct edge to
// the subtask Reader.
type Assignment struct {
	Reader int // subtask index
	Splits [][]byte
	NoMore bool // no further split will be assigned to any reader
}
