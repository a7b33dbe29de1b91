//go:build cluster

package cluster

import (
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/integration/harness"
)

// TestLogsAndProfiles checks that `weir logs` shows the output of a job's workers, and that `weir
// profile` names the job's operators. If a TaskManager is suspended, `weir logs` must report that,
// and still show the output from the other TaskManager.
func TestLogsAndProfiles(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 2, Slots: 2, Settings: []string{"log.format=json"}})
	quiet := []string{"--", "--clicks", "-1", "--rate", "20000"}
	id := strings.TrimSpace(c.Must(append([]string{"run", "-d", "-p", "4", harness.Binary(t, "./examples/quiet")},
		quiet...)...).Stdout)
	c.Must("wait", id, "--for=running")
	follower := c.Begin("logs", id, "-f", "--since", "1m")
	harness.Until(t, "output of both workers", func() bool {
		logs := c.Must("logs", id, "--tail", "5").Stdout
		return strings.Count(logs, "went quiet after") == 10
	})
	if s := c.Must("logs", "jobmanager", "--level", "info"); !strings.Contains(s.Stdout, `"msg":"job accepted"`) {
		t.Errorf("the JobManager's log: %v", s)
	}
	cpu := c.Must("profile", id, "--seconds", "2").Stdout
	if !strings.Contains(cpu, "\nquiet ") || !strings.Contains(cpu, "\nclicks ") {
		t.Errorf("no operators in the profile:\n%s", cpu)
	}
	if s := c.Must("profile", id, "--goroutines"); !strings.Contains(s.Stdout, "=== quiet[3] on ") {
		t.Errorf("no stacks of the last subtask: %.500s", s.Stdout)
	}
	if top := c.Must("top", id).Stdout; strings.Count(top, "RUNNING") != 8 {
		t.Errorf("top:\n%s", top)
	}

	c.TaskManagers[1].Signal(t, syscall.SIGSTOP)
	// As with tail(1), lines that are appended while the log is read are printed, too.
	s := c.Must("logs", id, "--tail", "5")
	first, _, _ := strings.Cut(s.Stdout, " ") // the id of the TaskManager that is not frozen
	if lines := strings.Count(s.Stdout, "went quiet after"); lines < 5 || strings.Count(s.Stdout, first) != lines ||
		!strings.Contains(s.Stderr, " does not respond") {
		t.Errorf("with a frozen TaskManager: %v", s)
	}
	c.TaskManagers[1].Signal(t, syscall.SIGCONT)

	c.Must("cancel", id)
	if s := follower.Await(); s.Code != 0 || strings.Count(s.Stdout, "went quiet after") < 10 {
		t.Errorf("weir logs -f, after the job has ended: %v", s)
	}
}
