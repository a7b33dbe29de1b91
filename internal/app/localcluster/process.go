package localcluster

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
)

// forkThread returns a channel. Every function sent to it is called on the same OS thread, which
// never exits.
var forkThread = sync.OnceValue(func() chan<- func() {
	calls := make(chan func())
	go func() {
		runtime.LockOSThread()
		for f := range calls {
			f()
		}
	}()
	return calls
})

// OnForkThread calls f on the thread that starts all processes. The processes inherit the
// namespaces of that thread, so f sees the same mounts as they do.
func OnForkThread(f func() error) error {
	done := make(chan error)
	forkThread() <- func() { done <- f() }
	return <-done
}

// StartChild starts a command in its own process group. The command is killed if this process dies.
// Linux sends Pdeathsig when the thread that forked the child exits. The Go runtime may end its
// ordinary threads, so the command is started on forkThread.
func StartChild(cmd *exec.Cmd) error {
	cmd.SysProcAttr = ownGroup()
	return OnForkThread(cmd.Start)
}

// Process is a daemon. It can be started again after it has ended, and its fields may be changed
// before each start.
type Process struct {
	Name string
	Log  string // file to which stdout and stderr are appended
	Args []string
	Data string // its data folder, for LoseHost

	current atomic.Pointer[child] // nil before the first start
}

// child is one start of a Process.
type child struct {
	command, env []string
	cmd          *exec.Cmd
	ended        chan struct{} // closed when cmd has been reaped
	killed       atomic.Bool   // by Injure
}

// hasEnded is false for a nil child.
func (c *child) hasEnded() bool {
	if c == nil {
		return false
	}
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// Launch starts the process with exactly this environment. command is what precedes Args: the
// program, possibly behind a wrapper.
func (p *Process) Launch(command, env []string) error {
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("open log of %s: %w", p.Name, err)
	}
	defer log.Close()
	cmd := exec.Command(command[0], slices.Concat(command[1:], p.Args)...)
	cmd.Stdout, cmd.Stderr, cmd.Env = log, log, env
	if err := StartChild(cmd); err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	c := &child{command: command, env: env, cmd: cmd, ended: make(chan struct{})}
	p.current.Store(c)
	go func() {
		defer close(c.ended)
		_ = cmd.Wait() // ExitCode reads the result from cmd.ProcessState
	}()
	return nil
}

// PID returns the process id of the most recent start.
func (p *Process) PID() int { return p.current.Load().cmd.Process.Pid }

// Ended returns a channel that is closed when the most recent start has ended.
func (p *Process) Ended() <-chan struct{} { return p.current.Load().ended }

// ExitCode returns the exit code of a process that has ended, or -1 after a fatal signal.
func (p *Process) ExitCode() int { return p.current.Load().cmd.ProcessState.ExitCode() }

// Running reports whether the process was started and has not ended.
func (p *Process) Running() bool {
	c := p.current.Load()
	return c != nil && !c.hasEnded()
}

// Send sends a signal to the process, which must be running.
func (p *Process) Send(s os.Signal) error {
	if err := p.current.Load().cmd.Process.Signal(s); err != nil {
		return fmt.Errorf("send %v to %s: %w", s, p.Name, err)
	}
	return nil
}

// Close kills the process if it is running, and waits until it has ended.
func (p *Process) Close() {
	if p.Running() {
		_ = p.Send(os.Kill) // it may just have ended
		<-p.Ended()
	}
}

// Output returns the contents of the log file, which includes the output of earlier starts.
func (p *Process) Output() string {
	b, err := os.ReadFile(p.Log)
	if err != nil {
		return err.Error()
	}
	return string(b)
}
