package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
)

// Follow runs the command of a hint as it stands in printed, and fails the test unless the hint is
// there and the exit code is 0. The pairs in fill replace the words that a user fills in.
func (c *Cluster) Follow(printed string, hint advice.Hint, fill ...string) Result {
	c.T.Helper()
	line := advicetest.Command(c.T, printed, hint, fill...)
	r := c.Shell(line).Await()
	if r.Code != 0 {
		c.T.Fatalf("%s: %v", line, r)
	}
	return r
}

// Shell starts a line in bash, in which the command weir talks to this cluster.
func (c *Cluster) Shell(line string) *Command {
	c.T.Helper()
	program := c.CLI
	if program == "" {
		program = Weir(c.T)
	}
	bin := c.T.TempDir()
	if err := os.Symlink(program, filepath.Join(bin, "weir")); err != nil {
		c.T.Fatal(err)
	}
	cmd := exec.Command("bash", "-c", line)
	cmd.Env = append([]string{"PATH=" + bin + ":" + os.Getenv("PATH"), "WEIR_JOBMANAGER=" + strings.Join(c.REST, ",")}, c.Env...)
	return BeginProgram(c.T, Root, cmd, line)
}

// AwaitLimit waits until the bottleneck of a job, as the web UI shows it, comes with this hint.
func (c *Cluster) AwaitLimit(id string, hint advice.Hint) (l api.Limit) {
	c.T.Helper()
	c.AwaitJob(id, "has the hint "+hint.Command, func(j *api.Job) bool {
		l = j.Flow(time.Now()).Limit
		return l.Command == hint.Command
	})
	return l
}
