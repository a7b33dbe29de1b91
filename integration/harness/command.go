package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/app/localcluster"
)

// Result is the output and the exit code of a command.
type Result struct {
	Stdout, Stderr string
	Code           int // -1 after a fatal signal
}

// String formats the result for the message of a failed test.
func (r Result) String() string {
	return fmt.Sprintf("exit code %d\n-- stdout --\n%s-- stderr --\n%s", r.Code, r.Stdout, r.Stderr)
}

// LastLine returns the last line of stdout.
func (r Result) LastLine() string {
	lines := strings.Split(strings.TrimSuffix(r.Stdout, "\n"), "\n")
	return lines[len(lines)-1]
}

// Command is a command that runs in the background.
type Command struct {
	t              testing.TB
	name           string // identifies the command in failure messages
	cmd            *exec.Cmd
	stdout, stderr bytes.Buffer
}

// Begin starts a weir command in the background, in the root folder of the repository.
func Begin(t testing.TB, args ...string) *Command {
	t.Helper()
	return BeginUnder(t, nil, args...)
}

// BeginUnder is like Begin, but runs the command through a wrapper; see CommandUnder.
func BeginUnder(t testing.TB, wrapper []string, args ...string) *Command {
	t.Helper()
	return BeginProgram(t, Root, CommandUnder(wrapper, Weir(t), args...), append([]string{"weir"}, args...)...)
}

// BeginProgram starts cmd in the background, in dir. Its environment is CleanEnv plus cmd.Env. The
// words are joined to identify the command in failure messages.
func BeginProgram(t testing.TB, dir string, cmd *exec.Cmd, words ...string) *Command {
	t.Helper()
	c := &Command{t: t, name: strings.Join(words, " "), cmd: cmd}
	if err := c.start(dir); err != nil {
		t.Fatalf("%s: %v", c.name, err)
	}
	return c
}

func (c *Command) start(dir string) error {
	c.cmd.Dir, c.cmd.Env = dir, append(CleanEnv(), c.cmd.Env...)
	c.cmd.Stdout, c.cmd.Stderr = &c.stdout, &c.stderr
	return localcluster.StartChild(c.cmd)
}

// wait waits for the command to exit and returns its result. A non-zero exit code is not an error.
func (c *Command) wait() (Result, error) {
	err := c.cmd.Wait()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		err = nil
	}
	return Result{c.stdout.String(), c.stderr.String(), c.cmd.ProcessState.ExitCode()}, err
}

// Await waits for the command to exit and returns its result. If that takes longer than twice
// Patience, it kills the command and fails the test.
func (c *Command) Await() Result {
	c.t.Helper()
	timeout := time.AfterFunc(2*Patience, func() { c.Signal(os.Kill) })
	r, err := c.wait()
	if !timeout.Stop() {
		c.t.Fatalf("%s did not exit in time:\n%s%s", c.name, r.Stdout, r.Stderr)
	}
	if err != nil {
		c.t.Fatalf("%s: %v", c.name, err)
	}
	return r
}

// Signal sends a signal to the command, unless it has ended.
func (c *Command) Signal(s os.Signal) {
	if err := c.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		c.t.Errorf("send %v to %s: %v", s, c.name, err)
	}
}

// Execute runs a program in the root folder of the repository. It takes no testing.TB, so any
// goroutine may call it. If ctx is cancelled, the program is killed and its exit code is -1.
func Execute(ctx context.Context, program string, env, args []string) (Result, error) {
	c := &Command{cmd: exec.CommandContext(ctx, program, args...)}
	c.cmd.Env = env
	r, err := Result{Code: -1}, c.start(Root)
	if err == nil {
		r, err = c.wait()
	}
	if ctx.Err() != nil {
		return r, nil
	}
	return r, err
}

// MustRun runs a command line in the folder of the repository, and returns its stdout. The test
// fails unless the exit code is 0.
func MustRun(t testing.TB, line ...string) string {
	t.Helper()
	r := BeginProgram(t, Root, exec.Command(line[0], line[1:]...), line...).Await()
	if r.Code != 0 {
		t.Fatalf("%s: %v", strings.Join(line, " "), r)
	}
	return r.Stdout
}

// CheckError checks that a weir command failed with the given exit code, and that its error message
// contains all of words. The error must also have the usual form: one message, optional hints, then
// the error code and the exit code, and no stack trace.
func CheckError(t testing.TB, r Result, code int, words ...string) {
	t.Helper()
	from := strings.LastIndex("\n"+r.Stderr, "\nerror: ")
	ending := regexp.MustCompile(fmt.Sprintf(`\[[A-Z_]+, exit %d\]\n$`, code))
	if r.Code != code || from < 0 || !ending.MatchString(r.Stderr) {
		t.Errorf("want an error with exit code %d: %v", code, r)
		return
	}
	text := r.Stderr[from:]
	if slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) }) {
		t.Errorf("want an error with %q: %v", words, r)
	}
	if strings.Contains(text, "goroutine ") || strings.Count(text, "\n") > 5 {
		t.Errorf("the error is too long or contains a stack trace: %v", r)
	}
}

// JSONObject decodes a JSON object into a map. Unlike decoding into the API's Go types, this lets a
// test check the JSON field names.
func JSONObject(t testing.TB, text string) map[string]any {
	t.Helper()
	var m map[string]any
	if err := json.Unmarshal([]byte(text), &m); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	return m
}
