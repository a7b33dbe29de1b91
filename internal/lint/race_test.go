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
	support := regexp.MustCompile(`^(bench|deploy|integration|tools|internal/(jobtest|invariants))\b`)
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

// makeList returns the words of a variable of the Makefile.
func makeList(t *testing.T, name string) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repository(t).root, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	joined := strings.ReplaceAll(string(text), "\\\n", " ")
	match := regexp.MustCompile(`(?m)^` + name + ` = (.+)`).FindStringSubmatch(joined)
	if match == nil {
		t.Fatalf("the Makefile has no list %s", name)
	}
	return strings.Fields(match[1])
}
