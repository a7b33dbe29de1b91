package weir

import (
	"context"
	"io"
	"os"
	"strconv"
	"syscall"
	"testing"
)

// TestAgentDialer: a worker uses the connection that it has inherited, and no other after it.
func TestAgentDialer(t *testing.T) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	agent := os.NewFile(uintptr(fds[0]), "agent")
	defer agent.Close()
	dial, err := agentDialer(strconv.Itoa(fds[1]))
	if err != nil {
		t.Fatal(err)
	}
	c, err := dial(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(c, "hello"); err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if b, err := io.ReadAll(agent); err != nil || string(b) != "hello" { // to its end: no copy is open
		t.Errorf("the agent has read %q, %v", b, err)
	}
	if _, err := dial(context.Background()); err == nil {
		t.Error("there is a second connection")
	}
}
