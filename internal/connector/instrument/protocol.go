package instrument

import "github.com/weirstream/weir/stream"

// Env is the environment variable with the Options, as JSON. A program that obeys it lists it in
// the params of its plan. An incompatible change of the protocol needs another name.
const Env = "WEIR_INSTRUMENT"

// Options configures an instrumented program.
type Options struct {
	Socket string   // path of the command's socket
	Dir    string   // working directory of the workers
	Record bool     // replace each sink by a Recorder
	Unset  []string // keys of settings that the program must not set
}

// Point is a place at which a subtask waits for the command.
type Point string

// Values of Point.
const (
	Linked       Point = "linked"     // the operators exist, but are neither restored nor open
	Poll         Point = "poll"       // a source is about to read
	Checkpoint   Point = "checkpoint" // the operators have prepared a checkpoint, which is not acked yet
	BeforeCommit Point = "before-commit"
	AfterCommit  Point = "after-commit" // the commit is not reported yet
	Key          Point = "key"          // a record or a timer is next; see Reply.Keys
)

// Event reports that a subtask has reached a Point.
type Event struct {
	Point Point
	// Read and Written count the records of the subtask's source and sinks since the last event.
	Read, Written int64               `json:",omitempty"`
	Checkpoint    stream.CheckpointID `json:",omitempty"`
	Terminal      bool                `json:",omitempty"` // of a commit: the job stops or finishes with it
	Attempt       *Attempt            `json:",omitempty"` // only for Linked
}

// Attempt describes an attempt of a subtask.
type Attempt struct {
	JobID                     string
	WorkerPID, TaskManagerPID int
	Subtask, Parallelism      int
	Source                    *Source  // nil if the subtask has no reader
	Sinks                     []string // uids of the sinks that recorders replace
}

// Source is what a source and its reader declare about themselves.
type Source struct {
	UID     string
	Ends    *bool // nil if they do not say
	Commits bool  // the reader tells its system what the job has processed
}

// Reply lets a subtask continue.
type Reply struct {
	Error   string `json:",omitempty"` // if set, the attempt fails with it
	Records int    `json:",omitempty"` // to Poll: the largest batch; 0 means to ask again later
	Output  string `json:",omitempty"` // to Linked: the folder for recorders
	// Windows, in the reply to Linked, has the uids of the sinks whose recorders list their Firings.
	Windows []string `json:",omitempty"`
	// Keys makes a subtask with such a sink report the point Key, until a reply lacks it.
	Keys bool `json:",omitempty"`
}
