package main

import (
	"bufio"
	"context"
	"io"
	"net"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/base/network"
)

// daemonProcess is a daemon command that runs in a goroutine of the test.
type daemonProcess struct {
	stop context.CancelFunc
	exit chan int
	log  *bufio.Scanner
}

// startDaemon runs a daemon command in the background.
func startDaemon(t *testing.T, args ...string) *daemonProcess {
	t.Helper()
	return startDaemonWith(t, nil, args...)
}

// startDaemonWith is startDaemon with environment variables.
func startDaemonWith(t *testing.T, environ []string, args ...string) *daemonProcess {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	d := &daemonProcess{stop: cancel, exit: make(chan int, 1), log: bufio.NewScanner(r)}
	c := &cli{stdin: strings.NewReader(""), stdout: io.Discard, stderr: w}
	// Kubernetes sets this variable if there is a Service named weir. It must not stop the daemon.
	c.environ = append([]string{"WEIR_SERVICE_HOST=10.0.0.1"}, environ...)
	go func() {
		d.exit <- c.run(ctx, args)
		w.Close()
	}()
	return d
}

// waitFor reads the daemon's log until it matches pattern, and returns the submatches.
func (d *daemonProcess) waitFor(t *testing.T, pattern string) []string {
	t.Helper()
	re := regexp.MustCompile(pattern)
	log := ""
	for d.log.Scan() {
		log += d.log.Text() + "\n"
		if m := re.FindStringSubmatch(log); m != nil {
			go func() { // drain the log, or the daemon would block on the pipe
				for d.log.Scan() {
				}
			}()
			return m
		}
	}
	t.Fatalf("the log ended without %s", pattern)
	return nil
}

// TestDaemons checks that a JobManager and a TaskManager connect, serve requests, and stop with
// exit code 0.
func TestDaemons(t *testing.T) {
	dir := t.TempDir()
	ports, err := network.FreeAddresses(1)
	if err != nil {
		t.Fatal(err)
	}
	rpc := ports[0]
	tm := startDaemon(t, "taskmanager", "--jobmanager", rpc, "--slots", "2", "--data", filepath.Join(dir, "tm"))
	jm := startDaemon(t, "jobmanager", "--rest", "127.0.0.1:0", "--rpc", rpc, "--data", filepath.Join(dir, "jm"))
	address := jm.waitFor(t, `(?s)WARN[^\n]*WEIR_SERVICE_HOST is not a setting.*msg="JobManager starts" rest=([0-9.:]+)`)[1]
	tm.waitFor(t, `msg="registered with JobManager"`)
	if c := weirCommand(t, nil, nil, "list", "-m", address); c.exit != exitOK || !strings.Contains(c.stderr, "no jobs") {
		t.Errorf("list: %v", c)
	}
	if c := weirCommand(t, nil, nil, "-m", address, "list", "-o", "json"); c.exit != exitOK || c.stdout != "[]\n" {
		t.Errorf("list -o json: %v", c)
	}
	if c := weirCommand(t, nil, nil, "-m", address, "describe", runningID); c.exit != exitNotFound {
		t.Errorf("describe: %v", c)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		t.Fatal(err)
	}
	if c := weirCommand(t, nil, nil, "jobmanager", "--rest", net.JoinHostPort(host, port), "--data", filepath.Join(dir, "other")); c.exit != exitConflict || !strings.Contains(c.stderr, "is in use by another process") {
		t.Errorf("port in use: %v", c)
	}
	if c := weirCommand(t, nil, nil, "jobmanager", "--rest", "127.0.0.1:0", "--rpc", "127.0.0.1:0", "--data", filepath.Join(dir, "jm")); c.exit != exitConflict || !strings.Contains(c.stderr, "data folder") {
		t.Errorf("folder in use: %v", c)
	}
	tm.stop()
	jm.stop()
	if a, b := <-tm.exit, <-jm.exit; a != exitOK || b != exitOK {
		t.Errorf("stopped with %d and %d", a, b)
	}
}

// TestOpenMetrics checks that a TaskManager without certificates refuses to expose /metrics to
// other hosts, and that its error suggests --insecure-metrics.
func TestOpenMetrics(t *testing.T) {
	c := weirCommand(t, nil, nil, "taskmanager", "--metrics", "0.0.0.0:9249", "--tls", "none", "--data", t.TempDir())
	if c.exit != exitUsage || !strings.Contains(c.stderr, "--insecure-metrics") {
		t.Errorf("%v", c)
	}
}
