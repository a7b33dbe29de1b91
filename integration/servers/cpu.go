package servers

import (
	"fmt"
	"os"
	"strings"
	"time"
)

// Processes returns the number of the server's child processes. It includes those that have exited
// and are not yet part of ExitedCPU.
func (s *SQL) Processes() int { return len(children(s.server.cmd.Process.Pid)) }

// ExitedCPU returns the user and system time of the server's child processes that have exited. In
// PostgreSQL these are the backends of all closed connections.
func (s *SQL) ExitedCPU() time.Duration {
	s.t.Helper()
	const (
		tick   = 10 * time.Millisecond // USER_HZ of Linux
		cutime = 13                    // its index after the command's name; see proc_pid_stat(5)
	)
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.server.cmd.Process.Pid))
	if err != nil {
		s.t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(stat), ") ")
	times := strings.Join(strings.Fields(rest)[cutime:], " ")
	var user, system int64
	if _, err := fmt.Sscan(times, &user, &system); err != nil {
		s.t.Fatal(err)
	}
	return time.Duration(user+system) * tick
}
