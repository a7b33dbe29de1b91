package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// pure are packages and files of pure functions: the same events give the same effects, so the simulator can
// replay them, and transcripts can test them. Time is an argument.
var pure = []string{"taskmanager/align", "taskmanager/barriercore", "taskmanager/sourcecore", "stream/watermark", "coordinator", "coordinator/restore", "jobmanager/jobmaster/alignment.go", "jobmanager/jobmaster/advice.go", "jobmanager/jobmaster/autoscaler.go", "jobmanager/execgraph", "jobmanager/diagnosis", "jobmanager/jobcore", "jobmanager/storecheck", "jobmanager/preload", "jobmanager/history/history.go", "jobmanager/operations", "jobmanager/lineage", "jobmanager/retention", "jobmanager/taskmanagers", "internal/app/yarn/scaler.go", "deploy/kubernetes/operator/step.go", "deploy/kubernetes/operator/scale.go"}

// impureImports must not be imported, nor packages below them.
var impureImports = []string{"net", "os", "sync", "context", "log", "io/fs", "io/ioutil", "math/rand", "crypto/rand", "runtime", "syscall", "unsafe", "path/filepath"}

// impureTime are functions of package time that read the clock or wait.
var impureTime = []string{"Now", "Since", "Until", "After", "AfterFunc", "Sleep", "Tick", "NewTimer", "NewTicker"}

// impurities returns the violations in a pure file.
func impurities(f *ast.File) (found []impurity) {
	timeName := "" // name of package time in this file
	for _, spec := range f.Imports {
		imported, _ := strconv.Unquote(spec.Path.Value)
		for _, bad := range impureImports {
			if imported == bad || strings.HasPrefix(imported, bad+"/") {
				found = append(found, impurity{spec, "imports " + imported})
			}
		}
		if imported == "time" {
			timeName = "time"
			if spec.Name != nil {
				timeName = spec.Name.Name
			}
			if timeName == "." {
				found = append(found, impurity{spec, "imports time by dot"})
			}
		}
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			found = append(found, impurity{n, "starts a goroutine"})
		case *ast.SelectStmt:
			found = append(found, impurity{n, "selects"})
		case *ast.ChanType:
			found = append(found, impurity{n, "has a channel"})
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok && timeName != "" && x.Name == timeName && slices.Contains(impureTime, n.Sel.Name) {
				found = append(found, impurity{n, "uses time." + n.Sel.Name})
			}
		}
		return true
	})
	return found
}

type impurity struct {
	node ast.Node
	what string
}

func TestPureCores(t *testing.T) {
	r := repository(t)
	for _, name := range pure {
		dir, file := name, ""
		if strings.HasSuffix(name, ".go") {
			dir, file = path.Split(name)
		}
		found := false
		if p := r.packages[strings.TrimSuffix(dir, "/")]; p != nil {
			for _, f := range p.files {
				if file != "" && path.Base(r.fset.Position(f.ast.Pos()).Filename) != file {
					continue
				}
				found = true
				for _, i := range append(impurities(f.ast), textParsing(f.ast)...) {
					t.Errorf("%s: %s must be pure, and %s", r.at(i.node), name, i.what)
				}
			}
		}
		if !found {
			t.Errorf("there is no %s: correct the list in internal/lint/pure_test.go", name)
		}
	}
}

func TestImpurities(t *testing.T) {
	const source = `package x
import (clock "time"; "sync/atomic"; "fmt")
var a = clock.Now()
var ok = clock.Second
func f() { go f(); fmt.Println(); select {} }
var c chan int
var _ atomic.Bool`
	f, err := parser.ParseFile(token.NewFileSet(), "x.go", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, i := range impurities(f) {
		got = append(got, i.what)
	}
	want := []string{"imports sync/atomic", "uses time.Now", "starts a goroutine", "selects", "has a channel"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
