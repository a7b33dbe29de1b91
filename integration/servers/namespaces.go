package servers

import (
	"fmt"
	"os"
	"testing"
)

// needNamespaces skips the test where it can't have its own processes, mounts and network.
func needNamespaces(t testing.TB) {
	t.Helper()
	if err := run("", "unshare", "--pid", "--fork", "--mount-proc", "--net", "true"); err != nil {
		t.Skipf("only root can make namespaces: %v", err)
	}
}

// child returns the id of the process that unshare has started: process 1 of its namespaces.
func (p *process) child() (pid string) {
	p.t.Helper()
	p.await(func() error {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", p.cmd.Process.Pid))
		if err == nil {
			_, err = fmt.Sscan(string(b), &pid)
		}
		return err
	})
	return pid
}
