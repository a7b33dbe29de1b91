package lint

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestRaceLists checks the lists of `make test-race`: RACE has each package that starts goroutines,
// and RACE or UNSAFE each that imports unsafe. Code that only supports tests is left out.
func TestRaceLists(t *testing.T) {
	r := repository(t)
	race, unsafe := makeList(t, "RACE"), makeList(t, "UNSAFE")
	listed := func(list []string, dir string) bool {
		return slices.ContainsFunc(list, func(pattern string) bool {
			above, all := strings.CutSuffix(strings.TrimPrefix(pattern, "./"), "/...")
			return dir == above || all && strings.HasPrefix(dir, above+"/")
		})
	}
	support := regexp.MustCompile(`^(bench|deploy|integration|tools|internal/(testutil|base/invariants))\b`)
	starts := regexp.MustCompile(`(?m)^\t+go |\.Go\(`)
	for _, f := range r.files {
		switch dir := filepath.Dir(f.path); {
		case f.test || f.generated || support.MatchString(dir) || listed(race, dir):
		case starts.Match(f.source):
			t.Errorf("%s starts goroutines; add its package to RACE in the Makefile", f.path)
		case strings.Contains(string(f.source), "\t\"unsafe\"\n") && !listed(unsafe, dir):
			t.Errorf("%s imports unsafe; add its package to UNSAFE in the Makefile", f.path)
		}
	}
}

// TestLargeList checks that each name of LARGE in the Makefile belongs to exactly one test, so that
// `make test-race` skips no other test by accident.
func TestLargeList(t *testing.T) {
	r := repository(t)
	for _, name := range makeList(t, "LARGE") {
		var paths []string
		for _, f := range r.files {
			if f.test && bytes.Contains(f.source, []byte("\nfunc "+name+"(")) {
				paths = append(paths, f.path)
			}
		}
		if len(paths) != 1 {
			t.Errorf("%s must name one test, but is in %q; rename a test, or correct LARGE in the Makefile", name, paths)
		}
	}
}

// TestSelectedTests checks that each name in a -run flag of the Makefile belongs to a test of the
// command's package. The go command ignores a name without a test, so a renamed test would leave
// its target unnoticed. Names of subtests, and patterns that make computes, are not checked.
func TestSelectedTests(t *testing.T) {
	r := repository(t)
	command := regexp.MustCompile(`-run '?\^?(Test\w*)(?:\(([\w|.*]+)\))?(?:\$\$|/).*[ \t]\./(\S+)`)
	commands := command.FindAllStringSubmatch(makefile(t), -1)
	if len(commands) == 0 {
		t.Fatal("the Makefile selects no test by name")
	}
	for _, match := range commands {
		prefix, alternatives, dir := match[1], match[2], match[3]
		for suffix := range strings.SplitSeq(alternatives, "|") {
			declaration := regexp.MustCompile(`\nfunc ` + prefix + suffix + `\(t `)
			found := slices.ContainsFunc(r.files, func(f *file) bool {
				return f.test && filepath.Dir(f.path) == dir && declaration.Match(f.source)
			})
			if !found {
				t.Errorf("%s has no test %s; correct the -run flag in the Makefile", dir, prefix+suffix)
			}
		}
	}
}

// makeList returns the words of a variable of the Makefile.
func makeList(t *testing.T, name string) []string {
	t.Helper()
	match := regexp.MustCompile(`(?m)^` + name + ` = (.+)`).FindStringSubmatch(makefile(t))
	if match == nil {
		t.Fatalf("the Makefile has no list %s", name)
	}
	return strings.Fields(match[1])
}

// makefile returns the text of the Makefile, in which continued lines are joined.
func makefile(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repository(t).root, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\\\n", " ")
}
