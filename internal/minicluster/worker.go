package minicluster

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"

	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/taskmanager"
	"github.com/weirstream/weir/taskmanager/task"
	"github.com/weirstream/weir/taskmanager/worker"
)

// launcher starts workers in this process.
type launcher struct {
	program func() (*task.Program, error)
	agent   func(ctx context.Context) (net.Conn, error)
	data    *network.Memory // shared by all workers of the cluster
	log     *slog.Logger
	// programOf is used in place of program, unless it is nil.
	programOf func(args []string) (*task.Program, error)

	mu   sync.Mutex
	last *inProcess
}

// NeedsBinary implements taskmanager.Launcher.
func (l *launcher) NeedsBinary() bool { return false }

// Launch implements taskmanager.Launcher.
func (l *launcher) Launch(s taskmanager.WorkerSpec) (taskmanager.Process, error) {
	ctx, cancel := context.WithCancel(context.Background())
	p := &inProcess{cancel: cancel, ended: make(chan taskmanager.Exit, 1)}
	program := l.program
	if l.programOf != nil {
		program = func() (*task.Program, error) { return l.programOf(s.Args) }
	}
	go func() {
		err := worker.Run(ctx, worker.Options{
			JobID: job.ID(s.JobID), WorkerID: s.WorkerID, NewProgram: program, DialAgent: l.agent,
			TCP: fmt.Sprintf("worker-%d", s.WorkerID), Listen: l.data.Listen, Dial: l.data.Dial, Log: l.log,
		})
		reason := "the worker ended"
		if err != nil {
			reason = err.Error()
		}
		p.ended <- taskmanager.Exit{Reason: reason}
	}()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = p
	return p, nil
}

// inProcess is a worker that runs in this process.
type inProcess struct {
	cancel context.CancelFunc
	ended  chan taskmanager.Exit
}

// PID implements taskmanager.Process.
func (o *inProcess) PID() int { return os.Getpid() }

// Memory implements taskmanager.Process. A worker has no memory of its own in local mode.
func (o *inProcess) Memory() int64 { return 0 }

// Wait implements taskmanager.Process.
func (o *inProcess) Wait() taskmanager.Exit { return <-o.ended }

// Terminate implements taskmanager.Process.
func (o *inProcess) Terminate() { o.cancel() }

// Kill implements taskmanager.Process. A goroutine can't be killed, so the worker is cancelled. If
// it does not return, its goroutines stay.
func (o *inProcess) Kill() { o.cancel() }
