//go:build cluster && servers

package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/base/buildflags"
)

// TestImage checks that containerd can import the container image, and run a JobManager, a
// TaskManager and the bundled job from it.
func TestImage(t *testing.T) {
	t.Parallel()
	ctr, dir := servers.Containerd(t), harness.Folder(t)
	harness.MustRun(t, "go", "-C", "deploy/image", "test", "-vet=all", ".")
	harness.Weir(t) // fill the build cache first, because MustRun has a timeout
	harness.MustRun(t, "make", "image", "DIST="+dir, "IMAGE=orders:7", "JOBS="+harness.Trouble(t))
	archive := filepath.Join(dir, "weir_"+buildflags.Version()+"_"+runtime.GOARCH+".oci.tar")
	info, err := os.Stat(archive)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the image with a job has %.1f MB", float64(info.Size())/1e6)
	if info.Size() >= 60e6 {
		t.Error("the image must be smaller than 60 MB")
	}
	harness.MustRun(t, slices.Concat(ctr, []string{"images", "import", "--snapshotter", "native", archive})...)
	container := func(mode, name string, args ...string) []string {
		return slices.Concat(ctr, []string{"run", mode, "--snapshotter", "native", "--net-host", "--cgroup", "",
			"localhost/orders:7", filepath.Base(dir) + name, "weir"}, args)
	}
	run := func(args ...string) harness.Result {
		line := container("--rm", "command", args...)
		return harness.BeginProgram(t, harness.Root, exec.Command(line[0], line[1:]...), args...).Await()
	}
	// The container does not run as root, so it cannot write to /etc.
	harness.CheckError(t, run("jobmanager", "--data", "/etc/weir"), 1, "permission denied")
	harness.CheckError(t, run("taskmanager", "-D", "taskmanager.registration.timeout=100ms"), 6,
		"REGISTRATION_TIMEOUT", "100ms")
	for _, daemon := range []string{"jobmanager", "taskmanager"} {
		harness.MustRun(t, container("--detach", daemon, daemon, "-D", "execution.checkpointing.storage=jobmanager")...)
		defer harness.MustRun(t, slices.Concat(ctr, []string{"tasks", "delete", "--force", filepath.Base(dir) + daemon})...)
	}
	harness.Until(t, "the JobManager responds", func() bool { return run("list").Code == 0 })
	if s := run("run", "/opt/weir/jobs/trouble", "--", "--n", "1234"); s.Code != 0 ||
		!strings.Contains(s.Stderr, "FINISHED") {
		t.Errorf("the job of the image: %v", s)
	}
}
