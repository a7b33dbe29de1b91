//go:build cluster

package released

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/base/buildflags"
)

// quote matches the Go code that a page shows, and the comment above it that names its file.
var quote = regexp.MustCompile("(?s)(?:<!-- ([a-z/_]+\\.go) -->\n)?```go\n(.*?)```")

// readmeTest runs the job of README.md.
const readmeTest = "docs/example_test.go"

// notOfUsers are the tests of examples that use names which are exported only for Weir itself.
var notOfUsers = []string{"examples/wordcount/words_test.go"}

// TestReleasedPrograms tests the promise to programs: what the pages and the examples of a release
// show keeps working. It reads them from the release's commit, so they never change, except by breaks.
//
// The examples, and the files that pages quote, are built and tested in a user's module against the
// current code. Some quoted files use Weir's internals, or also test what no page shows. Each of
// these has a substitute in testdata/COMMIT-programs, with the quoted code and only what it needs. That
// folder also has the helpers that a quoted file takes from other tests.
func TestReleasedPrograms(t *testing.T) {
	t.Parallel()
	module := newUserModule(t)
	var tested []string
	for _, commit := range since(first05) {
		for _, dir := range extractPrograms(t, commit, filepath.Join(module, commit[:7])) {
			tested = append(tested, filepath.Join(userModule, commit[:7], dir))
		}
	}
	for _, c := range breaks {
		c.apply(t, module)
	}
	t.Run("code", func(t *testing.T) {
		cmd := exec.Command("go", slices.Concat([]string{"test", "-vet=off"}, buildflags.Args(), []string{"./..."})...)
		cmd.Dir, cmd.Env = module, buildflags.Env(os.Environ())
		text, err := cmd.CombinedOutput()
		if t.Logf("%s", text); err != nil {
			t.Fatal("programs of a release fail with the current code; mend that, or list the change in breaks_test.go")
		}
		for _, pkg := range tested {
			if !strings.Contains(string(text), "ok  \t"+pkg+"\t") {
				t.Errorf("the tests of %s have not run", pkg)
			}
		}
	})
	for _, commit := range since(first05) {
		m := manual{releasedSource(t, commit), readPages(t, filepath.Join(module, commit[:7]))}
		t.Run(commit[:7]+"/names", m.checkNames)
		t.Run(commit[:7]+"/commands", m.checkCommands)
		t.Run(commit[:7]+"/settings", m.checkSettings)
		t.Run(commit[:7]+"/routes", m.checkRoutes)
	}
}

// extractPrograms writes a release into dir, without any code but its examples and the programs of its
// pages. The other files stay, because tests read them. It returns the folders that have tests.
func extractPrograms(t *testing.T, commit, dir string) (tested []string) {
	t.Helper()
	if err := Unpack(commit, dir); err != nil {
		t.Fatal(err)
	}
	programs := map[string]string{} // the code, by its path in dir
	substitutes := filepath.Join("testdata", commit[:7]+"-programs")
	for _, path := range filesIn(t, substitutes) {
		programs[path] = readFile(t, substitutes, path)
	}
	add := func(path string) {
		if programs[path] == "" {
			programs[path] = readFile(t, dir, path)
		}
	}
	add(readmeTest)
	for _, path := range filesIn(t, dir) {
		if filepath.Ext(path) == ".go" && strings.HasPrefix(path, "examples/") && !slices.Contains(notOfUsers, path) {
			add(path)
		}
	}
	for page, text := range readPages(t, dir) {
		for _, m := range quote.FindAllStringSubmatch(text, -1) {
			if from, code := m[1], m[2]; from == "" { // a whole program
				programs[filepath.Join(strings.TrimSuffix(page, ".md"), "main.go")] += code
			} else if add(from); !strings.Contains(programs[from], code) {
				t.Errorf("%s lacks this code of %s:\n%s", from, page, code)
			}
		}
	}
	for _, path := range filesIn(t, dir) {
		if filepath.Ext(path) == ".go" || filepath.Base(path) == "go.mod" {
			if err := os.Remove(filepath.Join(dir, path)); err != nil {
				t.Fatal(err)
			}
		}
	}
	for path, code := range programs {
		if strings.HasSuffix(path, "_test.go") {
			tested = append(tested, filepath.Dir(path))
		}
		path = filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(code), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return tested
}

// readPages returns the text of the pages for users in a source tree, by their paths in it.
func readPages(t *testing.T, dir string) map[string]string {
	t.Helper()
	pages := map[string]string{}
	for _, path := range filesIn(t, dir) {
		inManual := strings.HasPrefix(path, "docs/") && !strings.HasPrefix(path, "docs/dev/") || strings.HasPrefix(path, "examples/")
		if path == "README.md" || inManual && filepath.Ext(path) == ".md" {
			pages[path] = readFile(t, dir, path)
		}
	}
	return pages
}

// filesIn returns the files below dir, as paths in it.
func filesIn(t *testing.T, dir string) (paths []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}
