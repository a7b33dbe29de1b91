//go:build cluster

package released

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/cluster/config"
)

// manual is the pages of a release. Its methods check that what the pages show outside of Go programs
// still exists. Pages also mention other software, so a word counts only if the release's source has it.
type manual struct {
	source string            // folder of the release
	pages  map[string]string // by path
}

// compare fails for each thing on a page that the release has and today's source lacks. The function
// shown returns the candidates in the text of a page.
func (m manual) compare(t *testing.T, released, today map[string]bool, shown func(text string) []string) {
	t.Helper()
	where := map[string]string{}
	for page, text := range m.pages {
		for _, thing := range shown(text) {
			if released[thing] {
				where[thing] = page
			}
		}
	}
	if t.Logf("the pages show %d of %d", len(where), len(released)); len(where) == 0 {
		t.Error("the test no longer understands the pages or the source of this release")
	}
	for _, thing := range slices.Sorted(maps.Keys(where)) {
		if !today[thing] {
			t.Errorf("%s shows %s, which is gone; keep it, or list the change in breaks_test.go", where[thing], thing)
		}
	}
}

var (
	// code matches a span of code or an indented line.
	code         = regexp.MustCompile("(?m)`[^`\n]+`|^ {4,}\\S.*$")
	exportedName = regexp.MustCompile(`\b(?:[a-z]+\.)?[A-Z]\w*`)
)

// checkNames checks the names of Go in the text of the pages, such as those of optional methods.
func (m manual) checkNames(t *testing.T) {
	m.compare(t, declaredNames(t, m.source), declaredNames(t, harness.Root), func(text string) (names []string) {
		for _, name := range exportedName.FindAllString(strings.Join(code.FindAllString(text, -1), " "), -1) {
			names = append(names, name, name[strings.Index(name, ".")+1:])
		}
		return names
	})
}

// declaredNames returns the names that the packages for import declare, with methods and fields. A name
// at the top level is also returned with its package, as in "window.Tumbling".
func declaredNames(t *testing.T, root string) map[string]bool {
	t.Helper()
	patterns, err := Packages(root)
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for _, pattern := range patterns {
		dir, recursive := strings.CutSuffix(filepath.Join(root, pattern), "/...")
		paths, _ := filepath.Glob(filepath.Join(dir, "*.go")) // the pattern is well-formed
		if recursive {
			paths = nil
			for _, path := range filesIn(t, dir) {
				if filepath.Ext(path) == ".go" && !strings.Contains(path, "internal/") && !strings.Contains(path, "testdata/") {
					paths = append(paths, filepath.Join(dir, path))
				}
			}
		}
		for _, path := range paths {
			if !strings.HasSuffix(path, "_test.go") {
				addDeclared(t, names, path)
			}
		}
	}
	return names
}

func addDeclared(t *testing.T, names map[string]bool, path string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	ast.FileExports(file)
	add := func(topLevel bool, idents ...*ast.Ident) {
		for _, id := range idents {
			if names[id.Name] = true; topLevel {
				names[file.Name.Name+"."+id.Name] = true
			}
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			add(n.Recv == nil, n.Name)
			return false
		case *ast.ValueSpec:
			add(true, n.Names...)
			return false
		case *ast.TypeSpec:
			add(true, n.Name)
		case *ast.Field:
			add(false, n.Names...)
		}
		return true
	})
}

var (
	commandLine = regexp.MustCompile(`\bweir ([^|;&#)\x60]*)`)
	flagWord    = regexp.MustCompile(`(?:^|[\s\x60\[|(])(--[a-zA-Z][\w-]+|-[a-zA-Z]\b)`)
	helpFlag    = regexp.MustCompile(`(?m)^ +(?:(-\w), )?(--[\w-]+)`)
)

// checkCommands checks the commands and their flags. A long flag that stands without its command must
// belong to some command.
func (m manual) checkCommands(t *testing.T) {
	released := commandsOf(t, m.source)
	m.compare(t, released, commandsOf(t, harness.Root), func(text string) (shown []string) {
		for _, span := range code.FindAllString(strings.ReplaceAll(text, "\\\n", " "), -1) {
			for _, flag := range flagWord.FindAllStringSubmatch(span, -1) {
				shown = append(shown, flag[1])
			}
			for _, line := range commandLine.FindAllStringSubmatch(span, -1) {
				args, _, _ := strings.Cut(line[1], " -- ")
				command := "weir"
				for word := range strings.FieldsSeq(args) {
					if !strings.HasPrefix(word, "-") && released[command+" "+word] {
						command += " " + word
					}
				}
				shown = append(shown, command)
				for _, flag := range flagWord.FindAllStringSubmatch(args, -1) {
					shown = append(shown, command+" "+flag[1])
				}
			}
		}
		return shown
	})
}

// commandsOf returns each command of a source tree, each command with each of its flags, and each long
// flag. It reads the help texts, which a test of cmd/weir keeps current.
func commandsOf(t *testing.T, root string) map[string]bool {
	t.Helper()
	all := map[string]bool{}
	for section := range strings.SplitSeq("\n"+readFile(t, root, "cmd/weir/testdata/help.txt"), "\n$ ") {
		command, help, _ := strings.Cut(section, " --help\n")
		all[command] = true
		for _, flag := range helpFlag.FindAllStringSubmatch(help, -1) {
			all[flag[2]], all[command+" "+flag[2]] = true, true
			if flag[1] != "" {
				all[command+" "+flag[1]] = true
			}
		}
	}
	return all
}

var (
	settingName     = regexp.MustCompile(`[a-z][\w-]*(?:\.[\w-]+)+`)
	declaredSetting = regexp.MustCompile(`Key(?:\(|: +)"([^"]+)"`)
)

// checkSettings checks the settings. One that has been renamed must be accepted by its old name.
func (m manual) checkSettings(t *testing.T) {
	released, today := map[string]bool{}, map[string]bool{}
	dir := filepath.Join(m.source, "internal/cluster/config")
	for _, path := range filesIn(t, dir) {
		for _, key := range declaredSetting.FindAllStringSubmatch(readFile(t, dir, path), -1) {
			if !strings.HasSuffix(path, "_test.go") {
				_, _, err := config.Lookup(key[1])
				released[key[1]], today[key[1]] = true, err == nil
			}
		}
	}
	m.compare(t, released, today, func(text string) []string { return settingName.FindAllString(text, -1) })
}

var (
	urlPath   = regexp.MustCompile(`(?::\d+|[ \x60])(/[\w$<>{}./-]*)`)
	parameter = regexp.MustCompile(`\{[^}]*\}`)
)

// checkRoutes checks each method of the paths of the REST API that the pages show.
func (m manual) checkRoutes(t *testing.T) {
	released := routesOf(t, m.source)
	patterns := map[string]*regexp.Regexp{}
	for route := range released {
		_, path, _ := strings.Cut(route, " ")
		patterns[route] = regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(path), `\*`, "[^/]+") + "$")
	}
	m.compare(t, released, routesOf(t, harness.Root), func(text string) (shown []string) {
		for _, path := range urlPath.FindAllStringSubmatch(text, -1) {
			for route, pattern := range patterns {
				if pattern.MatchString(path[1]) {
					shown = append(shown, route)
				}
			}
		}
		return shown
	})
}

// routesOf returns the routes of a source tree in the form "GET /jobs/*".
func routesOf(t *testing.T, root string) map[string]bool {
	t.Helper()
	var description struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal([]byte(readFile(t, root, "jobmanager/rest/openapi.json")), &description); err != nil {
		t.Fatal(err)
	}
	routes := map[string]bool{}
	for path, methods := range description.Paths {
		for method := range methods {
			routes[strings.ToUpper(method)+" "+parameter.ReplaceAllString(path, "*")] = true
		}
	}
	return routes
}
