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
	var servers []string
	for line := range strings.Lines(string(text)) {
		switch fields := strings.Fields(line); {
		case len(fields) == 0 || fields[0] == "#":
		case len(fields) < 3:
			t.Errorf(".ci/packages: %q has no time", line)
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
`,
	"clock":    "0\n",
	"bin/date": "#!/bin/sh\nawk '{ sum += $1 } END { print sum }' clock\n",
	"bin/make": `#!/bin/sh
case "$*" in
test) echo "$TEST_SECONDS" >>clock ;;
ONLY=./[ab]*) echo 1000 >>clock && mkdir -p weir-test-servers/kafka-4.3 ;;
esac
case "$*" in ONLY=*) echo "$*" >>begun && echo "flags: $TEST_FLAGS" ;; esac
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
		printed                    string
	}{
		{"no time is left", "4300", "", nil, "0 s left"},
		{"the installation does not fit", "2501", "", []string{c}, "1700 s needed, 1699 s left"},
		{"a server is installed only once", "1900", "", []string{a, b, c}, "No package was left out"},
		{"a short package follows one that does not fit", "1901", "", []string{a, c}, "1300 s needed, 1299 s left"},
		{"a hang ends before CI kills the gate", "3000", "", []string{a, c}, "flags: -count=1 -timeout=1920s"},
		{"a package fails", "0", a, []string{a, b, c}, "FAILED make " + a},
		{"an earlier command fails", "0", "lint", []string{a, b, c}, "FAILED nice -n 19 make lint"},
	} {
		write("begun", "")
		gate := exec.Command("bash", filepath.Join(dir, ".ci", "run"))
		gate.Env = append(os.Environ(), "PATH="+filepath.Join(dir, "bin")+":"+os.Getenv("PATH"),
			"XDG_CACHE_HOME="+dir, "TEST_SECONDS="+run.testSeconds, "FAILING="+run.failing)
		log, err := gate.CombinedOutput()
		if (err != nil) != (run.failing != "") || !strings.Contains(string(log), run.printed) {
			t.Errorf("%s: want %q, but the gate has ended with %v:\n%s", run.name, run.printed, err, log)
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
