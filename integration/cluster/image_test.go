package cluster

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/buildflags"
)

// succeeds runs a command line in the repository, and returns what it has printed.
func succeeds(t *testing.T, line ...string) string {
	t.Helper()
	s := beginProgram(t, root, exec.Command(line[0], line[1:]...), line...).await()
	if s.code != 0 {
		t.Fatalf("%s: %v", strings.Join(line, " "), s)
	}
	return s.stdout
}

// TestServerImage: containerd imports the image, and runs a JobManager, a TaskManager and the image's job from it.
func TestServerImage(t *testing.T) {
	t.Parallel()
	ctr, dir := servers.Containerd(t), folder(t)
	succeeds(t, "go", "-C", "deploy/image", "test", "-vet=all", ".")
	weir(t) // compiled once for all tests
	succeeds(t, "make", "image", "DIST="+dir, "IMAGE=orders:7", "JOBS="+trouble(t))
	archive := filepath.Join(dir, "weir_"+buildflags.Version()+"_"+runtime.GOARCH+".oci.tar")
	info, err := os.Stat(archive)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the image with a job has %.1f MB", float64(info.Size())/1e6)
	if info.Size() >= 60e6 {
		t.Error("that is too large")
	}
	succeeds(t, slices.Concat(ctr, []string{"images", "import", "--snapshotter", "native", archive})...)
	container := func(mode, name string, args ...string) []string {
		return slices.Concat(ctr, []string{"run", mode, "--snapshotter", "native", "--net-host", "--cgroup", "", "localhost/orders:7", filepath.Base(dir) + name, "weir"}, args)
	}
	run := func(args ...string) said {
		line := container("--rm", "command", args...)
		return beginProgram(t, root, exec.Command(line[0], line[1:]...), args...).await()
	}
	complaint(t, run("jobmanager", "--data", "/etc/weir"), 1, "permission denied") // it is not root
	complaint(t, run("taskmanager", "-D", "taskmanager.registration.timeout=100ms"), 6, "REGISTRATION_TIMEOUT", "100ms")
	for _, daemon := range []string{"jobmanager", "taskmanager"} {
		succeeds(t, container("--detach", daemon, daemon, "-D", "execution.checkpointing.storage=jobmanager")...)
		defer succeeds(t, slices.Concat(ctr, []string{"tasks", "delete", "--force", filepath.Base(dir) + daemon})...)
	}
	until(t, "the JobManager answers", func() bool { return run("list").code == 0 })
	if s := run("run", "/opt/weir/jobs/trouble", "--", "--n", "1234"); s.code != 0 || !strings.Contains(s.stderr, "FINISHED") {
		t.Errorf("the job of the image: %v", s)
	}
}
