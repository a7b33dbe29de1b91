package lint

import (
	"go/ast"
	"strings"
	"testing"
)

// Limits. A reader should be able to keep a function, and the outline of a file, in mind. In the best Go code
// 99 % of functions have at most 80 lines. Packages have no limit for their size.
const (
	maxFunction = 80
	maxStep     = 150 // of a Step switch, marked //lint:step in its comment
	maxFile     = 1000
	maxFanOut   = 15 // packages of this module that one imports
)

// manyImports are packages that may import more than maxFanOut others of this module, with the reason.
var manyImports = map[string]string{
	"cmd/weir":                        "the verbs of the command, which call most parts of Weir",
	"connectors/file":                 "reads lines, JSON, CSV and Parquet, whose decoders are packages of their own",
	"internal/app/daemon":             "assembles both daemons",
	"internal/snapshot/flink/convert": "knows the states of both Flink's operators and ours",
	"internal/minicluster":            "runs a whole cluster in one process",
	"integration":                     "tests of several packages",
	"weir":                            "the API: uses operators, runtime and local mode",
	"jobmanager":                      "connects sessions, slots, HA metadata and JobMasters",
	"jobmanager/jobcore":              "connects all state machines of a job",
	"jobmanager/jobmaster":            "executes the effects of all of them, on all stores",
	"taskmanager/task":                "connects the cores of a subtask with operators, connectors, state and exchange",
	"taskmanager/worker":              "connects a job's tasks with backends, exchange and control",
	"weirtest":                        "deploys the tasks of a harness, and runs whole jobs from savepoints",
}

func TestSizes(t *testing.T) {
	r := repository(t)
	for _, f := range r.files {
		if f.generated {
			continue
		}
		if n := strings.Count(string(f.source), "\n"); n > maxFile {
			t.Errorf("%s has %d lines, limit %d: split it by what changes together", f.path, n, maxFile)
		}
		if f.test {
			continue
		}
		for _, decl := range f.ast.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok {
				checkFunction(t, r, fn)
			}
		}
	}
	for _, p := range r.sorted() {
		ours := 0
		for _, imported := range p.imports {
			if dir, ok := own(imported); ok && dir != "internal/base/advice" {
				ours++
			}
		}
		if ours > maxFanOut && manyImports[p.dir] == "" && manyImports[node(p.dir)] == "" {
			t.Errorf("package %s imports %d packages of this module, limit %d", p.dir, ours, maxFanOut)
		}
	}
}

func checkFunction(t *testing.T, r *tree, fn *ast.FuncDecl) {
	limit := maxFunction
	if hasDirective(fn.Doc, "//lint:step") {
		limit = maxStep
	}
	if n := r.lines(fn); n > limit {
		t.Errorf("%s: function %s has %d lines, limit %d", r.at(fn), fn.Name.Name, n, limit)
	}
}

// hasDirective reports whether a comment line begins with the directive.
func hasDirective(doc *ast.CommentGroup, directive string) bool {
	if doc == nil {
		return false
	}
	for _, c := range doc.List {
		if c.Text == directive || strings.HasPrefix(c.Text, directive+" ") {
			return true
		}
	}
	return false
}
