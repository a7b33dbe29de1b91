package taskmanager

import (
	"os"

	"github.com/weirstream/weir/proto/metapb"
)

// Launcher starts workers: as processes, or in local mode as objects of this process.
type Launcher interface {
	// NeedsBinary reports whether Launch needs the path of a job binary.
	NeedsBinary() bool
	Launch(WorkerSpec) (Process, error)
}

// WorkerSpec has the parameters of a worker process.
type WorkerSpec struct {
	Binary   string
	Args     []string          // of the program, as at submission
	Params   []*metapb.Setting // environment that the program read at submission
	JobID    string
	WorkerID uint64
	Host     string        // address on which it listens for records
	Socket   *os.File      // connection to the agent that the worker inherits; nil in local mode
	Agent    string        // the value of weirpb.EnvWorker
	Logs     string        // folder for its output
	Dir      string        // its own folder
	Memory   int64         // the worker's share of memory, in bytes
	User     *WorkerUser   // nil runs the worker as the agent's user
	Limits   *WorkerLimits // nil: none
}

// Process is a running worker.
type Process interface {
	PID() int
	// Memory returns the anonymous memory of the worker and its child processes in bytes, or 0 if
	// it is unknown.
	Memory() int64
	// Wait returns when the worker has ended.
	Wait() Exit
	// Terminate asks the worker to exit. Kill ends it immediately.
	Terminate()
	Kill()
}

// Exit says how a worker ended.
type Exit struct {
	Reason       string // one line
	UserError    bool   // the program itself is at fault
	NeverStarted bool   // the worker ended before it attached
	OutOfMemory  bool   // the worker has exceeded WorkerLimits.Memory, or was killed by guardMemory
	ByItself     bool   // the process has exited or crashed, and was not killed
}
