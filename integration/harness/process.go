package harness

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/app/localcluster"
)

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

// Process is a daemon of a test, usually a JobManager or a TaskManager. Its methods fail the test
// instead of returning errors.
type Process struct {
	localcluster.Process
	Program string   // "" means the weir command of this checkout
	Under   []string // wrapper command; see CommandUnder
	Env     []string
}

// Start starts the process.
func (p *Process) Start(t testing.TB) {
	t.Helper()
	// Override HOME, so that the daemon does not pick up the user's certificates.
	env := slices.Concat(CleanEnv(), []string{"HOME=" + Scratch}, p.Env)
	program := p.Program
	if program == "" {
		program = Weir(t)
	} else {
		env = slices.DeleteFunc(env, func(v string) bool { return v == longStallTimeout })
	}
	if err := p.Launch(append(slices.Clone(p.Under), program), env); err != nil {
		t.Fatal(err)
	}
}

// Signal sends a signal to the process, which must be running.
func (p *Process) Signal(t testing.TB, s syscall.Signal) {
	t.Helper()
	if err := p.Send(s); err != nil {
		t.Fatal(err)
	}
}

// Kill sends SIGKILL to the process, which must be running, and waits until it has ended.
func (p *Process) Kill(t testing.TB) {
	t.Helper()
	if _, err := p.Injure(localcluster.Killed); err != nil {
		t.Fatal(err)
	}
}

// Terminate sends SIGTERM, and checks that the process exits with code 0.
func (p *Process) Terminate(t testing.TB) {
	t.Helper()
	p.Signal(t, syscall.SIGTERM)
	if code := p.Await(t); code != 0 {
		t.Errorf("SIGTERM ends %s with exit code %d:\n%s", p.Name, code, p.Output())
	}
}

// Await waits until the process has ended. It returns the exit code, or -1 after a fatal signal.
func (p *Process) Await(t testing.TB) int {
	t.Helper()
	select {
	case <-p.Ended():
		return p.ExitCode()
	case <-time.After(Patience):
		t.Fatalf("%s did not exit within %v; its log:\n%s", p.Name, Patience, p.Output())
		return 0
	}
}

// AwaitLog waits until the log contains one of the texts.
func (p *Process) AwaitLog(t testing.TB, texts ...string) {
	t.Helper()
	Until(t, fmt.Sprintf("%s logs one of %q", p.Name, texts), func() bool {
		log := p.Output()
		return slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(log, s) })
	})
}
