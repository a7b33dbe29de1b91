package harness

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/app/localcluster"
	"github.com/weirstream/weir/internal/base/buildflags"
)

// Patience is the timeout for waiting on anything that takes seconds on an idle machine. It is long
// because no test may depend on the speed of the machine.
const Patience = 3 * time.Minute

// PollInterval is the pause between two evaluations of a condition.
const PollInterval = 50 * time.Millisecond

var (
	// Root is the root folder of the repository.
	Root string
	// Scratch is the temporary folder of this test run. It contains the built binaries and the
	// folder of each test.
	Scratch string
)

var seed = flag.Uint64("seed", 1, "seed of the tests that inject faults at random; 0 takes a new one")

// Seed returns the seed for the random choices of a test, and logs it. It is fixed unless the flag
// -seed says otherwise, so that the gate tests the same for each commit.
func Seed(t testing.TB) uint64 {
	t.Helper()
	s := cmp.Or(*seed, rand.Uint64())
	t.Logf("-seed %d", s)
	return s
}

// Main runs the tests of a package and exits. The package must be two folders below the root.
// Unless the flag -parallel is given, perCPU tests run at a time for each CPU, up to four CPUs. That
// may be more than one, because the tests mostly wait for processes.
func Main(m *testing.M, perCPU int) {
	flag.Set("test.parallel", strconv.Itoa(perCPU*min(runtime.GOMAXPROCS(0), 4)))
	flag.Parse()
	var err error
	if Root, err = filepath.Abs("../.."); err == nil {
		Scratch, err = os.MkdirTemp("", "weir-cluster")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	// Child processes inherit these credentials for the S3 and HDFS servers that package servers
	// starts.
	os.Setenv("AWS_ACCESS_KEY_ID", servers.S3Access)
	os.Setenv("AWS_SECRET_ACCESS_KEY", servers.S3Secret)
	os.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	os.Setenv("HADOOP_USER_NAME", "hdfs")
	os.Setenv("HADOOP_CONF_DIR", filepath.Join(Scratch, "hadoop")) // TestHDFS creates this folder
	code := m.Run()
	os.RemoveAll(filepath.Join(Scratch, "bin"))
	os.Remove(Scratch) // has no effect if the folder of a failed test is still in it
	os.Exit(code)
}

// Folder creates a temporary folder for a test. The folder is kept if the test fails.
func Folder(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp(Scratch, strings.NewReplacer("/", "_", " ", "_").Replace(t.Name()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := localcluster.RemoveSockets(dir); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("logs and files are kept in %s", dir)
			return
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// Until polls a condition until it holds. After Patience it fails the test with the description.
func Until(t testing.TB, description string, holds func() bool) {
	t.Helper()
	end := time.After(Patience)
	for !holds() {
		select {
		case <-time.After(PollInterval):
		case <-end:
			t.Fatalf("timed out after %v waiting until: %s", Patience, description)
		}
	}
}

// builds maps the output path of each binary to its memoized build function.
var builds sync.Map

// BuildOnce returns the path of the binary with this name, and calls build on the first use of the
// name. The binary is deleted at the end of the run.
func BuildOnce(t testing.TB, name string, build func(out string) error) string {
	t.Helper()
	out := filepath.Join(Scratch, "bin", name)
	once, _ := builds.LoadOrStore(out, sync.OnceValue(func() error { return build(out) }))
	if err := once.(func() error)(); err != nil {
		t.Fatal(err)
	}
	return out
}

// Binary builds a main package of this module as `weir run PKG` does, once for all tests.
func Binary(t testing.TB, pkg string) string {
	t.Helper()
	return BuildOnce(t, filepath.Base(pkg), func(out string) error {
		cmd := buildflags.Command(pkg, out)
		cmd.Dir = Root
		if text, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("build %s: %w\n%s", pkg, err, text)
		}
		return nil
	})
}

// Weir returns the binary of the weir command.
func Weir(t testing.TB) string { return Binary(t, "./cmd/weir") }

// Bench returns the binary of the benchmark job.
func Bench(t testing.TB) string { return Binary(t, "./bench") }

// Trouble returns the binary of a job that misbehaves in the way that its flags select.
func Trouble(t testing.TB) string { return Binary(t, "./integration/cluster/jobs/trouble") }
