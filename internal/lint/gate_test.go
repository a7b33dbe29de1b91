package lint

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestGatePackages checks that .ci/packages lists each package of `make test-cluster` and
// `make test-servers` once, so that the gate either runs a package or reports that it has left it out.
func TestGatePackages(t *testing.T) {
	r := repository(t)
	var want, got []string
	for _, dir := range makeList(t, "CLUSTER") {
		want = append(want, "test-cluster "+dir)
	}
	for _, f := range r.files {
		if f.test && strings.HasPrefix(string(f.source), "//go:build servers\n") {
			want = append(want, "test-servers ./"+filepath.Dir(f.path))
		}
	}
	text, err := os.ReadFile(filepath.Join(r.root, ".ci", "packages"))
	if err != nil {
		t.Fatal(err)
	}
	var servers []string
	for line := range strings.Lines(string(text)) {
		switch fields := strings.Fields(line); {
		case len(fields) == 0 || fields[0] == "#":
		case len(fields) < 3:
			t.Errorf(".ci/packages: %q has too few columns", line)
		case fields[0] == "covers":
			if !slices.ContainsFunc(got, func(listed string) bool { return strings.HasSuffix(listed, " "+fields[1]) }) {
				t.Errorf(".ci/packages: no earlier line has the time of %s", fields[1])
			}
			for _, folder := range fields[2:] {
				if info, err := os.Stat(filepath.Join(r.root, folder)); err != nil || !info.IsDir() {
					t.Errorf(".ci/packages: %s covers %s, which is no folder", fields[1], folder)
				}
			}
		case fields[0] == "install":
			servers = append(servers, fields[1])
		default:
			got = append(got, fields[0]+" "+fields[1])
			for _, server := range fields[3:] {
				if !slices.Contains(servers, server) {
					t.Errorf(".ci/packages: no earlier line has the time to install %s", server)
				}
			}
		}
	}
	first := []string{"test-cluster ./integration/robustness", "test-cluster ./integration/cluster"}
	// The name test-cluster sorts before test-servers.
	byTarget := func(a, b string) int { return strings.Compare(strings.Fields(a)[0], strings.Fields(b)[0]) }
	if len(got) < 2 || !slices.Equal(got[:2], first) || !slices.IsSortedFunc(got, byTarget) {
		t.Errorf(".ci/packages must begin with %q, and end with the packages of test-servers", first)
	}
	slices.Sort(got)
	slices.Sort(want)
	if want = slices.Compact(want); !slices.Equal(got, want) {
		t.Errorf(".ci/packages lists\n%s\nbut the Makefile runs\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// gateFiles are the surroundings of the gate in TestGate. Each command of the stand-in for make takes
// the seconds that its arguments select, on a clock that the stand-in for date reads.
var gateFiles = map[string]string{
	".ci/packages": `# a comment
install kafka 500
install minio 100
test-cluster ./a 1200 kafka
test-cluster ./b 1200 kafka minio
test-servers ./c 60
covers ./b lib/x other
covers ./c lib
`,
	"Makefile": `test-sample:
	$(TEST),cluster -run '^Test(X|Y)$$' ./b

other:
	$(TEST),cluster -run '^TestZ$$' ./a
`,
	"clock":    "0\n",
	"bin/date": "#!/bin/sh\nawk '{ sum += $1 } END { print sum }' clock\n",
	"bin/make": `#!/bin/sh
case "$*" in
test-full) echo "$TEST_SECONDS" >>clock ;;
ONLY=./[ab]*) echo 1000 >>clock && mkdir -p weir-test-servers/kafka-4.3 ;;
esac
case "$*" in ONLY=*) echo "$*" >>begun && echo "$1 has $TEST_FLAGS." ;; esac
[ "$*" != "$FAILING" ]
`,
}

// The commands with which the gate begins the packages of gateFiles.
const gateA, gateB, gateC = "ONLY=./a test-cluster", "ONLY=./b test-cluster", "ONLY=./c test-servers"

// gate is a simulated machine with a git repository, in which .ci/run runs.
type gate struct {
	t   *testing.T
	dir string
}

func newGate(t *testing.T) gate {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("the gate needs git")
	}
	g := gate{t, t.TempDir()}
	script, err := os.ReadFile(filepath.Join(repository(t).root, ".ci", "run"))
	if err != nil {
		t.Fatal(err)
	}
	g.write(".ci/run", string(script))
	for name, text := range gateFiles {
		g.write(name, text)
	}
	g.git(0, "init")
	g.commit(0, "first")
	return g
}

func (g gate) write(name, text string) {
	path := filepath.Join(g.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700)); err != nil {
		g.t.Fatal(err)
	}
}

// command returns a command that sees neither the user's git configuration nor, in a hook, their repository.
func (g gate) command(env []string, line ...string) *exec.Cmd {
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Dir = g.dir
	cmd.Env = append(env, "PATH="+filepath.Join(g.dir, "bin")+":"+os.Getenv("PATH"), "XDG_CACHE_HOME="+g.dir, "GIT_CONFIG_NOSYSTEM=1")
	return cmd
}

func (g gate) git(hour int, args ...string) {
	date := fmt.Sprintf("GIT_COMMITTER_DATE=%d +0000", 1_700_000_000+3600*hour)
	line := append([]string{"git", "-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)
	if out, err := g.command([]string{date}, line...).CombinedOutput(); err != nil {
		g.t.Fatalf("git %s: %v\n%s", args, err, out)
	}
}

// commit changes a file in a commit of the given hour.
func (g gate) commit(hour int, name string) {
	g.write(name, fmt.Sprint(hour))
	g.git(hour, "add", name)
	g.git(hour, "commit", "-m", name)
}

// run runs the gate, and returns its log and the packages that it has begun, one in a line.
func (g gate) run(env ...string) (log, begun string, _ error) {
	g.write("begun", "")
	out, result := g.command(env, "bash", ".ci/run").CombinedOutput()
	lines, err := os.ReadFile(filepath.Join(g.dir, "begun"))
	if err != nil {
		g.t.Fatal(err)
	}
	return string(out), strings.TrimSpace(string(lines)), result
}

// TestGate runs .ci/run several times on one simulated machine.
func TestGate(t *testing.T) {
	g := newGate(t)
	const a, b, c = gateA, gateB, gateC
	for _, run := range []struct {
		name, testSeconds, failing string
		begun                      []string
		printed                    string
	}{
		{"no time is left", "4300", "", nil, "0 s left"},
		{"the installation does not fit", "2501", "", []string{c}, "1700 s needed, 1699 s left"},
		{"a server is installed only once", "1900", "", []string{a, b, c}, "No package was left out"},
		{"a short package follows one that does not fit", "1901", "", []string{a, c}, "1300 s needed, 1299 s left"},
		{"a hang ends before CI kills the gate", "3000", "", []string{a, c}, "./a has -count=1 -timeout=1920s."},
		{"the sample is not repeated", "0", "", []string{a, b, c}, "./b has -count=1 -timeout=3920s -skip '^Test(X|Y)$$'."},
		{"a package fails", "0", a, []string{a, b, c}, "FAILED make " + a},
		{"the short tests fail", "0", "test", []string{a, b, c}, "FAILED make test\n"},
		{"an earlier command fails", "0", "lint", []string{a, b, c}, "FAILED nice -n 19 make lint"},
	} {
		log, begun, err := g.run("TEST_SECONDS="+run.testSeconds, "FAILING="+run.failing)
		if (err != nil) != (run.failing != "") || !strings.Contains(log, run.printed) {
			t.Errorf("%s: want %q, but the gate has ended with %v:\n%s", run.name, run.printed, err, log)
		}
		if begun != strings.Join(run.begun, "\n") {
			t.Errorf("%s: the gate has begun %q, want %q", run.name, begun, run.begun)
		}
		_, omitted, _ := strings.Cut(log, "Left out")
		for _, command := range []string{a, b, c} {
			if strings.Contains(omitted, "make "+command) == slices.Contains(run.begun, command) {
				t.Errorf("%s: the log is wrong about %s:\n%s", run.name, command, log)
			}
		}
	}
}

// TestGateOrder checks that the gate begins with the packages that the change touches. Each step adds
// a commit.
func TestGateOrder(t *testing.T) {
	g := newGate(t)
	const a, b, c = gateA, gateB, gateC
	for _, step := range []struct {
		name       string
		hour       int
		file, base string
		begun      []string
	}{
		{"a folder only begins like a package", 100, "cc/file", "", []string{a, b, c}},
		{"a folder only ends like a package", 101, "d/c/file", "", []string{a, b, c}},
		{"a covered folder changes", 200, "lib/file", "", []string{c, a, b}},
		{"two packages cover a folder", 300, "lib/x/deep/file", "", []string{b, c, a}},
		{"its own folder comes first", 301, "c/file", "", []string{c, b, a}},
		{"a recent commit still counts", 312, "page.md", "", []string{c, a, b}},
		{"an older one does not", 313, "page.md", "", []string{a, b, c}},
		{"the base is given", 400, "b/file", "HEAD~4", []string{b, c, a}},
	} {
		g.commit(step.hour, step.file)
		log, begun, err := g.run("TEST_SECONDS=0", "GATE_BASE="+step.base)
		if err != nil || begun != strings.Join(step.begun, "\n") {
			t.Errorf("%s: the gate has begun %q, want %q: %v\n%s", step.name, begun, step.begun, err, log)
		}
	}
	if log, begun, err := g.run("GATE_BASE=misspelt"); err == nil || begun != "" || !strings.Contains(log, "misspelt") {
		t.Errorf("with an unknown base, the gate has begun %q and ended with %v:\n%s", begun, err, log)
	}
}
