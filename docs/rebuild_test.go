package docs

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/base/buildflags"
	"github.com/weirstream/weir/internal/testutil/testsize"
)

// textSymbol matches the lines of `go tool nm` that define a function.
var textSymbol = regexp.MustCompile(`(?m)^ *[0-9a-f]+ T (.+)$`)

// TestCompiledFunctions bounds the work of a rebuild after an edit. Nearly all functions in the
// package of a job are instances of Weir's generic code.
func TestCompiledFunctions(t *testing.T) {
	testsize.Large(t)
	for _, job := range []struct {
		name, program string
		limit         int
		unwanted      map[string]string // parts of the names of functions, with their usual cause
	}{
		{"README", quote.FindStringSubmatch(read(t, "../README.md"))[2], 1150, map[string]string{
			"table.(*tbl[": "a field or method of table.Store leads to the tables",
			"Keyed[uint8":  "a field or method of WindowedAll leads to a keyed stream",
		}},
		{"views", read(t, "testdata/rentals/main.go"), 12000, map[string]string{
			"weir.(*Keyed[": "a stage of a view is declared on a keyed stream, not with declareStage",
			"weir.(*Stream[github.com/weirstream/weir.reference[": "the records between two stages have a Stream",
			"weir.onTimer[": "a stage of a view is linked with linkHooks",
		}},
	} {
		t.Run(job.name, func(t *testing.T) {
			functions := compiledFunctions(t, job.program)
			if !slices.Contains(functions, "main.build") {
				t.Fatalf("main.build is not among the %d functions of the job", len(functions))
			}
			t.Logf("the job compiles %d functions", len(functions))
			if len(functions) > job.limit {
				t.Errorf("the limit is %d; CONTRIBUTING.md has the rule for generic code", job.limit)
			}
			for part, cause := range job.unwanted {
				if i := slices.IndexFunc(functions, func(f string) bool { return strings.Contains(f, part) }); i >= 0 {
					t.Errorf("the job compiles %s: %s", functions[i], cause)
				}
			}
		})
	}
}

// compiledFunctions returns the functions in the object file of a program. It always uses the flags
// of `make test`, which has the libraries in the build cache.
func compiledFunctions(t *testing.T, program string) (names []string) {
	file := filepath.Join(t.TempDir(), "main.go")
	if err := os.WriteFile(file, []byte(program), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("GOFLAGS", "-tags=weirinvariants")
	object := runGo(t, slices.Concat([]string{"list", "-export", "-f={{.Export}}"}, buildflags.Args(), []string{file})...)
	for _, m := range textSymbol.FindAllStringSubmatch(runGo(t, "tool", "nm", object), -1) {
		names = append(names, m[1])
	}
	return names
}

// runGo returns the output of the go command.
func runGo(t *testing.T, args ...string) string {
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Env = buildflags.Env(os.Environ())
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v", cmd, err)
	}
	return strings.TrimSpace(string(out))
}
