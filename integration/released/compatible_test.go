//go:build cluster

package released

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/base/buildflags"
)

// accepted lists the incompatible API changes that cannot affect users' programs. It maps a release
// to its accepted changes, and each change to the reason. A change that is accepted for one release
// is also accepted for all earlier releases.
var accepted = map[string]map[string]string{"65fb166": since65fb166, "9f1c307": since9f1c307, "437ba44": since437ba44, "fb66def": sinceFb66def}

const unreachable = "it exists, but only unexported methods of exchange.AnyEdge led to it"

var sinceFb66def = map[string]string{
	"taskmanager/exchange: AnyEdge.newRunner: changed from func(*Runtime, any)(runner, error) to func(*Runtime, any)(runner)": "a method that is not exported",
}

var since437ba44 = map[string]string{
	"taskmanager/exchange: Consumer: removed":     unreachable,
	"taskmanager/exchange: Hint.Data: removed":    unreachable,
	"taskmanager/exchange: Hint.Subtask: removed": unreachable,
	"taskmanager/exchange: Hint.Want: removed":    unreachable,
	"taskmanager/exchange: Output: removed":       unreachable,
	"taskmanager/exchange: OutputStats: removed":  unreachable,
	"taskmanager/exchange: Piece: removed":        unreachable,
}

var since9f1c307 = map[string]string{
	"taskmanager/task: (*Linker).Following: removed": "only the runtime can make a Linker, and it passes none to programs",
}

var since65fb166 = map[string]string{
	"taskmanager/intake: Consumer: removed":    unreachable,
	"taskmanager/inflight: Piece: removed":     unreachable,
	"statebackend/table: Timers.Pended: added": "an interface that only Weir implements",
	".: Replaced: changed from func(*github.com/weirstream/weir.Set) github.com/weirstream/weir.Option to func(*github.com/weirstream/weir.Replacements) github.com/weirstream/weir.Option": "its parameter is of an internal package",
	"internal/replace: Set: removed":                         "its parameter is of an internal package",
	"statebackend/table/delta: (*Cut).Copied: removed":       "a type of the state backend, which programs don't name",
	"statebackend/table/delta: (*Cut).Finish: removed":       "a type of the state backend, which programs don't name",
	"statebackend/table/delta: Cut.All: removed":             "a type of the state backend, which programs don't name",
	"statebackend/table/delta: Cut.Ended: removed":           "a type of the state backend, which programs don't name",
	"statebackend/table/delta: Cut.Seq: removed":             "a type of the state backend, which programs don't name",
	"statebackend/table/delta: Cut.States: removed":          "a type of the state backend, which programs don't name",
	"statebackend/table/delta: Cut.Tag: removed":             "a type of the state backend, which programs don't name",
	"statebackend/table/delta: Cut.Want: removed":            "a type of the state backend, which programs don't name",
	"statebackend/table/delta: Sink[T any].NewWriter: added": "a type of the state backend, which programs don't name",
	"statebackend/table/delta: State: changed from interface{Bytes() int64; ID() github.com/weirstream/weir.StateID; Len() int; Live() int; Operands() int; sort(b int, groups github.com/weirstream/weir.KeyGroupRange) github.com/weirstream/weir.emitter} to struct{…}": "a type of the state backend, which programs don't name",
	"weirtest: HarnessOption.applyHarness: changed from func(*course)() to func(*harnessOptions)()": "a method that is not exported",
}

// sourceDirs unpacks a released commit. It returns the root folders of the current module and of
// the released one.
func sourceDirs(t *testing.T, commit string) (today, released string) {
	t.Helper()
	requireCommit(t, commit)
	today, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	released = t.TempDir()
	if err := Unpack(commit, released); err != nil {
		t.Fatal(err)
	}
	return today, released
}

// TestAPI checks that the public packages are backward compatible with every release.
func TestAPI(t *testing.T) {
	t.Parallel()
	commits := Commits()
	for i, commit := range commits {
		t.Run(commit[:7], func(t *testing.T) {
			today, released := sourceDirs(t, commit)
			packages, err := Packages(today)
			if err != nil {
				t.Fatal(err)
			}
			packages = slices.DeleteFunc(packages, func(pattern string) bool { // added after the release
				_, err := os.Stat(filepath.Join(released, strings.TrimSuffix(pattern, "/...")))
				return err != nil
			})
			changes := apicheck(t, released, today, packages...)
			for n, c := range changes {
				// A removed internal type is compared with any other type of its name, whose fields don't matter.
				if from, _, ok := strings.Cut(c, " to struct{"); ok {
					c = from + " to struct{…}"
					changes[n] = c
				}
				if !slices.ContainsFunc(commits[i:], func(since string) bool { return accepted[since[:7]][c] != "" }) {
					t.Errorf("incompatible change that can break users' programs: %s", c)
				}
			}
			for c := range accepted[commit[:7]] {
				if !slices.Contains(changes, c) {
					t.Errorf("%q is listed as accepted, but is no longer reported as a change", c)
				}
			}
		})
	}
}

// apicheck runs the tool of that name, and returns the lines that it prints. For two versions of a
// module, these are the incompatible changes in the given packages.
func apicheck(t *testing.T, from, to string, packages ...string) (changes []string) {
	t.Helper()
	tool, err := filepath.Abs("../../bin/tools/apicheck")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(tool); err != nil {
		t.Fatal("bin/tools/apicheck is missing; type: make tools")
	}
	cmd := exec.Command(tool, append([]string{from, to}, packages...)...)
	cmd.Env = buildflags.Env(os.Environ())
	var errs strings.Builder
	cmd.Stderr = &errs
	text, err := cmd.Output()
	if exit := (*exec.ExitError)(nil); err != nil && (!errors.As(err, &exit) || exit.ExitCode() != 1) {
		t.Fatalf("%v: %s", err, &errs)
	}
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
}

// TestChanges checks that apicheck reports incompatible changes, including changes to types of
// non-public packages that the public API exposes. Moving a type from one non-public package to
// another must not be reported.
func TestChanges(t *testing.T) {
	t.Parallel()
	module := func(files map[string]string) string {
		dir := t.TempDir()
		files["go.mod"] = "module example.com/m\n\ngo 1.27\n"
		for name, text := range files {
			path := filepath.Join(dir, name)
			if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return dir
	}
	before := module(map[string]string{
		"m.go": `package m
			import "example.com/m/parts"
			type Stream[T any] struct{}
			func (s *Stream[T]) Pairs[U any](f func(T) U) *Pair[T, U] { return nil }
			func (s *Stream[T]) Gone() {}
			type Pair[A, B any] struct { A A; B B }
			type Options struct { Size int; Name string }
			type Part = parts.Part
			func Make(n int) *parts.Other { return nil }`,
		"parts/parts.go": "package parts\n type Part struct{}\n func (Part) Stays() {}\n func (Part) Goes() {}\n type Other struct{}\n type Unseen struct{}",
	})
	after := module(map[string]string{
		"m.go": `package m
			import "example.com/m/moved"
			type Stream[T any] struct{}
			func (s *Stream[T]) Pairs[U any](f func(T) U) *Pair[U, T] { return nil }
			type Pair[A, B any] struct { A A; B B }
			type Options struct { Size int64; Name string; New bool }
			type Part = moved.Part
			func Make(n int) *moved.Other { return nil }`,
		"moved/moved.go": "package moved\n type Part struct{}\n func (Part) Stays() {}\n type Other struct{}",
	})
	want := []string{
		".: (*Stream).Gone: removed",
		".: (*Stream).Pairs: changed from func[any](func($0)(#0))(*Pair[$0, #0]) to func[any](func($0)(#0))(*Pair[#0, $0])",
		".: Options.Size: changed from int to int64",
		"parts: Part.Goes: removed",
	}
	if got := apicheck(t, before, after, "."); !slices.Equal(got, want) {
		t.Errorf("changes:\n%s", strings.Join(got, "\n"))
	}
	if got := apicheck(t, before, before, "."); len(got) > 0 {
		t.Errorf("comparing a module with itself reports %q", got)
	}
}

// TestReleasedGraphs checks that the golden files of TestFrozenGraphs (package job) match the job
// graphs that the newest release derives. It copies that test and its golden files into the
// release's source, and runs the test there.
func TestReleasedGraphs(t *testing.T) {
	t.Parallel()
	today, released := sourceDirs(t, Newest())
	const pkg, test, golden = "internal/cluster/job", "frozen_test.go", "testdata/released"
	from, to := filepath.Join(today, pkg), filepath.Join(released, pkg)
	if _, err := os.Stat(to); err != nil {
		to = filepath.Join(released, "internal", "job") // the folder of the package up to fb66def3
	}
	text, err := os.ReadFile(filepath.Join(from, test))
	if err = errors.Join(err, os.WriteFile(filepath.Join(to, test), text, 0o600),
		os.RemoveAll(filepath.Join(to, golden)),
		os.CopyFS(filepath.Join(to, golden), os.DirFS(filepath.Join(from, golden)))); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", slices.Concat([]string{"test"}, buildflags.Args(),
		[]string{"-vet=off", "-v", "-run", "TestFrozenGraphs", "."})...)
	cmd.Dir, cmd.Env = to, buildflags.Env(os.Environ())
	if text, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(text), "--- PASS: TestFrozenGraphs") {
		t.Errorf("%v\n%s", err, text)
	}
}
