package daemon

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// TestStopCause checks that stopCause names the signal that stopped a daemon.
func TestStopCause(t *testing.T) {
	for s, want := range map[syscall.Signal]string{syscall.SIGTERM: "SIGTERM", syscall.SIGINT: "SIGINT"} {
		ctx, stop := SignalContext(t.Context())
		if err := syscall.Kill(os.Getpid(), s); err != nil {
			t.Fatal(err)
		}
		<-ctx.Done()
		stop()
		if got := stopCause(ctx); got != want {
			t.Errorf("stopped by %q, want %s", got, want)
		}
	}
}

// TestSecondSignal checks that a second signal terminates a process as soon as it has seen the first.
func TestSecondSignal(t *testing.T) {
	const child = "SIGNAL_TWICE"
	if os.Getenv(child) != "" {
		ctx, stop := SignalContext(t.Context())
		defer stop()
		for range 2 {
			if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			<-ctx.Done()
		}
		select {} // until the signal is delivered, or the test times out
	}
	for range 50 {
		cmd := exec.Command(os.Args[0], "-test.run=^TestSecondSignal$", "-test.timeout=1m")
		cmd.Env = append(os.Environ(), child+"=1")
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState == nil || cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
			t.Fatalf("the second signal has not terminated the process: %v\n%s", err, out)
		}
	}
}
