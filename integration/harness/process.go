package harness

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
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

// startChild starts a command that is killed if the test binary dies. Linux sends Pdeathsig when
// the thread that forked the child exits. The Go runtime may end its ordinary threads, so the
// command is started on forkThread.
func startChild(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return OnForkThread(cmd.Start)
}

// CleanEnv returns the environment of this process without the WEIR_ variables. It adds a dummy
// WEIR_TOKEN, so that commands do not read the user's token from ~/.weir.
func CleanEnv() []string {
	env := []string{"WEIR_TOKEN=no-cluster-needs-this"}
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "WEIR_") {
			env = append(env, kv)
		}
	}
	return env
}

// CommandUnder returns a command that runs program through a wrapper such as "ip netns exec NAME".
// The wrapper may be empty.
func CommandUnder(wrapper []string, program string, args ...string) *exec.Cmd {
	line := slices.Concat(wrapper, []string{program}, args)
	return exec.Command(line[0], line[1:]...)
}

// Process is a daemon, usually a JobManager or a TaskManager. It can be started again after it has
// ended, and its fields may be changed before each start.
type Process struct {
	Name      string
	Log       string   // file to which stdout and stderr are appended
	Program   string   // "" means the weir command of this checkout
	Under     []string // wrapper command; see CommandUnder
	Args, Env []string

	cmd   *exec.Cmd     // nil before the first start
	ended chan struct{} // closed when cmd has been reaped
}

// Start starts the process.
func (p *Process) Start(t testing.TB) {
	t.Helper()
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	program := p.Program
	if program == "" {
		program = Weir(t)
	}
	cmd := CommandUnder(p.Under, program, p.Args...)
	cmd.Stdout, cmd.Stderr = log, log
	// Override HOME, so that the daemon does not pick up the user's certificates.
	cmd.Env = slices.Concat(CleanEnv(), []string{"HOME=" + Scratch}, p.Env)
	if p.Program != "" {
		cmd.Env = slices.DeleteFunc(cmd.Env, func(v string) bool { return v == longStallTimeout })
	}
	if err := startChild(cmd); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	p.cmd, p.ended = cmd, ended
	go func() {
		defer close(ended)
		_ = cmd.Wait() // Await reads the result from cmd.ProcessState
	}()
}

// PID returns the process id from the most recent call of Start.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Running reports whether the process was started and has not ended.
func (p *Process) Running() bool {
	if p.cmd == nil {
		return false
	}
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// Signal sends a signal to the process, which must be running.
func (p *Process) Signal(t testing.TB, s syscall.Signal) {
	t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		t.Fatalf("send %v to %s: %v", s, p.Name, err)
	}
}

// Kill sends SIGKILL to the process, which must be running, and waits until it has ended.
func (p *Process) Kill(t testing.TB) {
	t.Helper()
	p.Signal(t, syscall.SIGKILL)
	p.Await(t)
}

// Terminate sends SIGTERM, and checks that the process exits with code 0.
func (p *Process) Terminate(t testing.TB) {
	t.Helper()
	p.Signal(t, syscall.SIGTERM)
	if code := p.Await(t); code != 0 {
		t.Errorf("SIGTERM ends %s with exit code %d:\n%s", p.Name, code, p.Output())
	}
}

// Close kills the process if it is running.
func (p *Process) Close() {
	if p.Running() {
		_ = p.cmd.Process.Kill() // it may just have ended
		<-p.ended
	}
}

// Await waits until the process has ended. It returns the exit code, or -1 after a fatal signal.
func (p *Process) Await(t testing.TB) int {
	t.Helper()
	select {
	case <-p.ended:
		return p.cmd.ProcessState.ExitCode()
	case <-time.After(Patience):
		t.Fatalf("%s did not exit within %v; its log:\n%s", p.Name, Patience, p.Output())
		return 0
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

// AwaitLog waits until the log contains one of the texts.
func (p *Process) AwaitLog(t testing.TB, texts ...string) {
	t.Helper()
	Until(t, fmt.Sprintf("%s logs one of %q", p.Name, texts), func() bool {
		log := p.Output()
		return slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(log, s) })
	})
}
