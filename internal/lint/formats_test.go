package lint

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"go/ast"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	update    = flag.Bool("update", false, "write the table of formats in docs/compatibility.md")
	runGolden = flag.Bool("golden", false, "also build and run the golden tests of the stored formats")
)

const formatList = "internal/lint/formatlist_test.go"

// TestStoredFormats compares storedFormats with the constants in the source, the golden tests, the
// git history and docs/compatibility.md. Most decoders are not exported, so the golden tests are in
// their packages. They run with all other tests, and here only with -golden.
func TestStoredFormats(t *testing.T) {
	r := repository(t)
	t.Run("numbers", checkVersionNumbers)
	t.Run("constants", func(t *testing.T) { checkVersionConstants(t, r) })
	t.Run("golden", func(t *testing.T) { checkGoldenBytes(t, r) })
	t.Run("commits", func(t *testing.T) { checkFormatCommits(t, r) })
	t.Run("table", func(t *testing.T) { checkFormatTable(t, r) })
}

// formatVersions yields each version of each format, with a name for messages.
func formatVersions(yield func(string, formatVersion) bool) {
	for _, f := range storedFormats {
		for _, v := range f.versions {
			if !yield(strings.TrimSpace(f.name+" "+v.number), v) {
				return
			}
		}
	}
}

// checkVersionNumbers checks that no version is left out, so that a new one can't take over the row
// of its predecessor.
func checkVersionNumbers(t *testing.T) {
	for _, f := range storedFormats {
		if len(f.versions) == 1 && f.versions[0].number == "" {
			continue
		}
		for i, v := range f.versions {
			want := cmp.Or(f.first, 1) + int64(i)
			if got, ok := versionIn(v.number); !ok || got != want {
				t.Errorf("%s: version %d has no row", f.name, want)
			}
		}
	}
}

var (
	versionName    = regexp.MustCompile(`(?i:version|format|magic)|(^v|V)\d+$`)
	versionComment = regexp.MustCompile(`(?s)NB: persisted.*new\s+(format|number|version)`)
	lastNumber     = regexp.MustCompile(`(\d+)\D*$`)
)

// versionIn returns the version in a Go literal: the value of an integer or character, or the last
// number in a string such as "weirskp\x01".
func versionIn(literal string) (n int64, ok bool) {
	if n, err := strconv.ParseInt(literal, 0, 64); err == nil {
		return n, true
	}
	text, err := strconv.Unquote(literal)
	if err != nil {
		return 0, false
	}
	if literal[0] == '\'' {
		return int64(text[0]), true
	}
	m := lastNumber.FindStringSubmatch(literal)
	if m == nil {
		return 0, false
	}
	n, err = strconv.ParseInt(m[1], 10, 64)
	return n, err == nil
}

// qualified returns the name by which the lists refer to a declaration of f.
func qualified(f *file, name string) string {
	if dir := path.Dir(f.path); dir != "." {
		return dir + "." + name
	}
	return "weir." + name
}

// versionConstants returns the constants of f whose name or comment suggests a version, with their
// literals. The literal is empty if the value is computed. Strings without a number are left out.
func versionConstants(f *file) map[string]string {
	found := map[string]string{}
	for n := range ast.Preorder(f.ast) {
		decl, ok := n.(*ast.GenDecl)
		if !ok || decl.Tok != token.CONST {
			continue
		}
		marked := len(decl.Specs) == 1 && versionComment.MatchString(decl.Doc.Text())
		for _, spec := range decl.Specs {
			spec := spec.(*ast.ValueSpec)
			for i, name := range spec.Names {
				if !marked && !versionName.MatchString(name.Name) {
					continue
				}
				literal := literalAt(spec.Values, i)
				if _, ok := versionIn(literal); ok || literal == "" {
					found[qualified(f, name.Name)] = literal
				}
			}
		}
	}
	return found
}

// literalAt returns the source of values[i], or "" if that is absent or no literal.
func literalAt(values []ast.Expr, i int) string {
	if i < len(values) {
		if literal, ok := values[i].(*ast.BasicLit); ok {
			return literal.Value
		}
	}
	return ""
}

// checkVersionConstants checks that each version constant has the value of its row, or is exempt.
func checkVersionConstants(t *testing.T, r *tree) {
	constants := map[string]string{}
	for _, f := range r.files {
		if !f.test && !f.generated {
			maps.Copy(constants, versionConstants(f))
		}
	}
	unlisted := maps.Clone(constants)
	for row, v := range formatVersions {
		want, _ := versionIn(v.number)
		for _, name := range v.constants {
			delete(unlisted, name)
			got, ok := versionIn(constants[name])
			if !ok {
				t.Errorf("%s: %s is not a version constant with a literal value", row, name)
			} else if got != want {
				t.Errorf("%s: %s is now %s; add a row with golden bytes to %s", row, name, constants[name], formatList)
			}
		}
	}
	for exempt, reason := range notStored {
		before := len(unlisted)
		maps.DeleteFunc(unlisted, func(name, _ string) bool {
			dir, _, _ := strings.Cut(name, ".")
			return name == exempt || strings.HasSuffix(exempt, "/") && strings.HasPrefix(dir+"/", exempt)
		})
		if len(unlisted) == before || reason == "" {
			t.Errorf("the exemption of %s is unused, or has no reason", exempt)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(unlisted)) {
		t.Errorf("%s looks like the version of a format: add it to storedFormats or notStored in %s", name, formatList)
	}
}

// checkGoldenBytes checks that each version has golden bytes of its own, and a test for them.
func checkGoldenBytes(t *testing.T, r *tree) {
	declaredIn := map[string]*file{}
	for _, f := range r.files {
		for _, decl := range f.ast.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && f.test && strings.HasPrefix(fn.Name.Name, "Test") {
				declaredIn[qualified(f, fn.Name.Name)] = f
			}
		}
	}
	owners := map[[3]string]string{}
	tests := map[string][]string{} // by folder
	for row, v := range formatVersions {
		f := declaredIn[v.test]
		if f == nil {
			t.Errorf("%s: there is no golden test %q", row, v.test)
			continue
		}
		dir := path.Dir(f.path)
		if v.file != "" {
			if b, err := os.ReadFile(filepath.Join(r.root, dir, v.file)); len(b) == 0 {
				t.Errorf("%s: no golden bytes in %s: %v", row, v.file, err)
			}
		} else if v.literal == "" || !bytes.Contains(f.source, []byte(v.literal)) {
			t.Errorf("%s: no golden bytes %#q in %s", row, v.literal, f.path)
		}
		golden := [3]string{dir, v.file, v.literal}
		if owner, taken := owners[golden]; taken {
			t.Errorf("%s: its golden bytes are those of %s", row, owner)
		}
		owners[golden] = row

		if !bytes.HasPrefix(f.source, []byte("//go:build")) {
			_, name, _ := strings.Cut(v.test, ".")
			tests[dir] = append(tests[dir], name)
		} else if dir != "integration/released" { // its tests restore whole clusters
			t.Errorf("%s: the golden test %s must not need a build tag", row, v.test)
		}
	}
	if *runGolden {
		for _, dir := range slices.Sorted(maps.Keys(tests)) {
			t.Run(dir, func(t *testing.T) { runGoldenTests(t, filepath.Join(r.root, dir), tests[dir]) })
		}
	}
}

// runGoldenTests runs the named tests of the package in dir. A skipped test counts as failed.
func runGoldenTests(t *testing.T, dir string, names []string) {
	pattern := "^(" + strings.Join(names, "|") + ")$"
	cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-v", "-run", pattern, ".")
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil || bytes.Contains(out, []byte("--- SKIP")) {
		t.Errorf("the golden tests have not passed: %v\n%s", err, out)
	}
}

// checkFormatCommits checks that the commits are in the history, if the checkout has all of it.
func checkFormatCommits(t *testing.T, r *tree) {
	const rootCommit = "72ebb6fb55e6e5ad6f95753c5158faaf6d9280dd"
	out, err := exec.Command("git", "-C", r.root, "rev-list", "HEAD").Output()
	history := "\n" + string(out)
	if err != nil || !strings.Contains(history, rootCommit) {
		t.Skip("the git history is absent or shallow")
	}
	justEdited := exec.Command("git", "-C", r.root, "diff", "--quiet", "HEAD~", "--", formatList).Run() != nil
	for row, v := range formatVersions {
		if v.commit == "" && justEdited {
			continue
		}
		if len(v.commit) != 8 || !strings.Contains(history, "\n"+v.commit) {
			t.Errorf("%s: %q is not the first 8 digits of a commit in the history", row, v.commit)
		}
	}
}

// formatTable returns the table of docs/compatibility.md.
func formatTable() string {
	var b strings.Builder
	b.WriteString("\n\n| format | version | since commit | written |\n|---|---|---|---|\n")
	for _, f := range storedFormats {
		name := f.name + " "
		for _, v := range f.versions {
			fmt.Fprintf(&b, "| %s| %s | `%s` | %s |\n",
				name, cmp.Or(v.number, "–"), cmp.Or(v.commit, "HEAD"), cmp.Or(v.written, "always"))
			name = ""
		}
	}
	return b.String() + "\n"
}

// checkFormatTable checks that the table is current, or writes it with -update.
func checkFormatTable(t *testing.T, r *tree) {
	const (
		page    = "docs/compatibility.md"
		command = "go test ./internal/lint -run TestStoredFormats -update"
		begin   = "<!-- written by " + command + " -->"
		end     = "<!-- end of the written table -->"
	)
	name := filepath.Join(r.root, page)
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(text), begin)
	table, after, found := strings.Cut(rest, end)
	switch want := formatTable(); {
	case !found:
		t.Errorf("%s does not contain %q and then %q", page, begin, end)
	case *update:
		if err := os.WriteFile(name, []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case table != want:
		t.Errorf("the table of formats in %s is stale; type: %s", page, command)
	}
}
