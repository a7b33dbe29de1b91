package lint

import (
	"errors"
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
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) == 4 && fields[0] != "#" {
			got = append(got, fields[0]+" "+fields[1])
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
	".ci/packages": `# target package seconds first
test-cluster ./a 1200 1800
test-cluster ./b 1200 1800
test-servers ./c 60 120
`,
	"clock":    "0\n",
	"bin/date": "#!/bin/sh\nawk '{ sum += $1 } END { print sum }' clock\n",
	"bin/make": `#!/bin/sh
case "$*" in
test) echo "$TEST_SECONDS" >>clock ;;
ONLY=./[ab]*) echo 1000 >>clock ;;
esac
case "$*" in ONLY=*) echo "$*" >>begun ;; esac
[ "$*" != "$FAILING" ]
`,
}

// TestGate runs .ci/run several times on one simulated machine.
func TestGate(t *testing.T) {
	dir := t.TempDir()
	script, err := os.ReadFile(filepath.Join(repository(t).root, ".ci", "run"))
	write := func(name, text string) {
		path := filepath.Join(dir, name)
		if err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	write(".ci/run", string(script))
	for name, text := range gateFiles {
		write(name, text)
	}
	const a, b, c = "ONLY=./a test-cluster", "ONLY=./b test-cluster", "ONLY=./c test-servers"
	for _, run := range []struct {
		name, testSeconds, failing string
		begun                      []string
	}{
		{"no time is left", "4300", "", nil},
		{"a failure is no reason to stop", "1500", a, []string{a, c}},
		{"a package that has failed still needs the time of a first run", "2500", "", []string{c}},
		{"all first runs fit", "1400", "", []string{a, b, c}},
		{"later runs need less time", "2000", "", []string{a, b, c}},
		{"a short package follows one that does not fit", "2001", "", []string{a, c}},
		{"an earlier command fails", "0", "lint", []string{a, b, c}},
	} {
		write("begun", "")
		gate := exec.Command("bash", filepath.Join(dir, ".ci", "run"))
		gate.Env = append(os.Environ(), "PATH="+filepath.Join(dir, "bin")+":"+os.Getenv("PATH"),
			"XDG_CACHE_HOME="+dir, "TEST_SECONDS="+run.testSeconds, "FAILING="+run.failing)
		log, err := gate.CombinedOutput()
		if (err != nil) != (run.failing != "") {
			t.Errorf("%s: the gate has ended with %v:\n%s", run.name, err, log)
		}
		begun, err := os.ReadFile(filepath.Join(dir, "begun"))
		if got := strings.TrimSpace(string(begun)); err != nil || got != strings.Join(run.begun, "\n") {
			t.Errorf("%s: the gate has begun %q, want %q: %v", run.name, got, run.begun, err)
		}
		_, omitted, _ := strings.Cut(string(log), "Left out")
		for _, command := range []string{a, b, c} {
			if strings.Contains(omitted, "make "+command) == slices.Contains(run.begun, command) {
				t.Errorf("%s: the log is wrong about %s:\n%s", run.name, command, log)
			}
		}
	}
}
