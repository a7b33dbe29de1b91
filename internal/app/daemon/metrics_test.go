package daemon

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/internal/cluster/config"
)

// start runs a daemon with the given settings until the test ends. It waits for a log line that
// matches the pattern ready, and returns the submatches.
func start(t *testing.T, run func(context.Context, Options) error, ready string, settings ...string) []string {
	t.Helper()
	layer, err := config.Flags(settings)
	if err != nil {
		t.Fatal(err)
	}
	e, err := config.Resolve(layer)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() {
		done <- run(ctx, Options{Settings: e, Stderr: w})
		w.Close()
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("the daemon failed: %v", err)
		}
	})
	re := regexp.MustCompile(ready)
	for log := bufio.NewScanner(r); log.Scan(); {
		if m := re.FindStringSubmatch(log.Text()); m != nil {
			go io.Copy(io.Discard, r) // drain the log, or the daemon would block on the pipe
			return m
		}
	}
	t.Fatalf("the log ended without %s", ready)
	return nil
}

// get returns the body of a successful GET request.
func get(t *testing.T, url string) string {
	t.Helper()
	r, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil || r.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s %v\n%s", url, r.Status, err, b)
	}
	return string(b)
}

// TestMetrics checks that two TaskManagers on one host each serve /metrics, at the addresses that
// GET /taskmanagers reports.
func TestMetrics(t *testing.T) {
	dir := t.TempDir()
	ports, err := network.FreeAddresses(1)
	if err != nil {
		t.Fatal(err)
	}
	_, rpcPort, _ := net.SplitHostPort(ports[0])
	address := start(t, func(ctx context.Context, o Options) error {
		return RunJobManager(ctx, JobManagerOptions{Options: o, Fatal: func(err error) { t.Error(err) }})
	}, `msg="JobManager starts" rest=([0-9.:]+)`,
		"rest.port=0", "jobmanager.rpc.port="+rpcPort, "process.jobmanager.working-dir="+filepath.Join(dir, "jm"))[1]
	for _, name := range []string{"a", "b"} {
		start(t, func(ctx context.Context, o Options) error { return RunTaskManager(ctx, o, "") },
			`msg="registered with JobManager"`,
			"taskmanager.jobmanagers="+ports[0], "process.taskmanager.working-dir="+filepath.Join(dir, name))
	}
	var all struct{ TaskManagers []api.TaskManager }
	if err := json.Unmarshal([]byte(get(t, "http://"+address+"/taskmanagers")), &all); err != nil {
		t.Fatal(err)
	}
	if len(all.TaskManagers) != 2 || all.TaskManagers[0].MetricsAddress == all.TaskManagers[1].MetricsAddress {
		t.Errorf("TaskManagers %+v", all.TaskManagers)
	}
	for _, tm := range all.TaskManagers {
		if text := get(t, "http://"+tm.MetricsAddress+"/metrics"); !strings.Contains(text, "\nweir_taskmanager_connected{taskmanager=\""+tm.ID+"\"} 1\n") {
			t.Errorf("%s has\n%s", tm.MetricsAddress, text)
		}
	}
	if text := get(t, "http://"+address+"/metrics?names=flink"); !strings.Contains(text, "\nflink_jobmanager_numRegisteredTaskManagers{host=\"127_0_0_1\"} 2\n") {
		t.Errorf("the JobManager has\n%s", text)
	}
}
