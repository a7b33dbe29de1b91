//go:build cluster

package released

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/proto/weirpb"
)

// The packages of the jobs that are built with a release.
const (
	// everyState keeps every kind of state, and writes output only when its input ends.
	everyState = "./integration/released/everystate"
	// tableLoad joins a stream with a table, and changeFeed reads a table of PostgreSQL.
	tableLoad  = "./integration/released/tableload"
	changeFeed = "./integration/released/changefeed"
	// midway has jobs that stall in the middle of their work.
	midway = "./integration/released/midway"
	// trouble misbehaves in the way that its flags select.
	trouble = "./integration/cluster/jobs/trouble"
)

// The releases with which a kind of test data begins or ends, named after their versions.
const (
	first01, last01 = "65fb166", "9f1c307"
	first03         = "437ba44"
	first04         = "fb66def"
	first05         = "0a70ce3"
)

// since returns the full ids of the release first and of all later ones.
func since(first string) []string {
	all := Commits()
	return all[slices.IndexFunc(all, func(commit string) bool { return strings.HasPrefix(commit, first) }):]
}

// releasedSource returns a folder with the source of a release, which all tests share. The jobs of
// this package are replaced by their current source.
func releasedSource(t testing.TB, commit string) string {
	t.Helper()
	return harness.BuildOnce(t, filepath.Join(commit[:7], "source"), func(dir string) error {
		err := Unpack(commit, dir)
		jobs, _ := filepath.Glob(filepath.Join("*", "main.go")) // the pattern is well-formed
		for _, main := range jobs {
			job := filepath.Dir(main)
			to := filepath.Join(dir, "integration", "released", job)
			err = errors.Join(err, os.RemoveAll(to), os.CopyFS(to, os.DirFS(job)))
		}
		return err
	})
}

// releasedBinary builds a main package from the source of a release, once for all tests, and
// returns the path of the binary.
func releasedBinary(t testing.TB, commit, pkg string) string {
	t.Helper()
	source := releasedSource(t, commit)
	return harness.BuildOnce(t, filepath.Join(commit[:7], filepath.Base(pkg)), func(out string) error {
		return Build(source, pkg, out)
	})
}

// oldestServed is the oldest version whose binaries a current cluster serves.
var oldestServed = weirpb.MinorOf(weirpb.OldestVersion)

// versionLine matches the version in flags.mk.
var versionLine = regexp.MustCompile(`VERSION := ([\d.]+)`)

// skipUnlessServed skips a test if weirpb.OldestVersion was raised above the newest release, so that
// a current cluster refuses its binaries.
func skipUnlessServed(t *testing.T) {
	t.Helper()
	flags := readFile(t, releasedSource(t, Newest()), "internal/base/buildflags/flags.mk")
	if version := versionLine.FindStringSubmatch(flags)[1]; weirpb.MinorOf(version) < oldestServed {
		t.Skipf("the newest release is %s, and a cluster serves only %v and later", version, oldestServed)
	}
}

// startReleased starts the first JobManager and all TaskManagers with the weir binary of the newest
// release. The cluster must have been created with Layout.Late. Commands also use the released binary
// until the caller resets c.CLI, because a released cluster refuses jobs from the current command.
func startReleased(c *harness.Cluster) {
	c.T.Helper()
	c.CLI = releasedBinary(c.T, Newest(), "./cmd/weir")
	for _, p := range append([]*harness.Process{c.JobManagers[0]}, c.TaskManagers...) {
		p.Program = c.CLI
		p.Start(c.T)
	}
}

// replaceDaemon stops a daemon and starts it again with the current weir binary.
func replaceDaemon(c *harness.Cluster, p *harness.Process) {
	c.T.Helper()
	p.Terminate(c.T)
	p.Program = ""
	p.Start(c.T)
}

// readFile returns the text of the file whose path has these elements.
func readFile(t testing.TB, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
