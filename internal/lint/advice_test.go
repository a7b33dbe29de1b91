package lint

import (
	"go/ast"
	"go/token"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// commandInText matches a command of weir or kubectl, and flags or a command after the separator of
// a hint.
var commandInText = regexp.MustCompile(`\bweir (-m|blocklist|cancel|cert|chaos|check|checkpoint|cluster|config|demo|describe|` +
	`events|info|jobmanager|list|logs|profile|query|recover|rescale|run|savepoint|skip|snapshot|start|stop|taskmanager|` +
	`token|top|uninstall|upgrade|wait|yarn)\b|\bkubectl \w|\w:  ([^ ]|$)`)

// mentions are parts of messages that name a command without advising it, or that introduce a
// command of etcd or Go, whose effect is not Weir's to test.
var mentions = []string{"end of the input:  ", "which weir snapshot import turns", "takes no writes. Make room:  ", "; show it:  "}

// helpOnly are the files and folders whose text is help or a manual, or is not the product's.
var helpOnly = []string{
	"bench/", "docs/", "examples/", "integration/", "internal/base/advice/", "internal/cluster/config/docs.go", "internal/cluster/config/keys.go",
	"internal/app/demo/", "internal/lint/", "tools/",
}

// TestAdvice checks that messages take their commands from package advice, and that a test follows
// each hint of that package.
func TestAdvice(t *testing.T) {
	r := repository(t)
	untried := map[string]bool{}
	for _, f := range r.packages["internal/base/advice"].files {
		for _, decl := range f.ast.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && fn.Recv == nil && fn.Name.IsExported() && returnsHint(fn) {
				untried[fn.Name.Name] = true
			}
		}
	}
	delete(untried, "Remedy") // it has no command
	for _, f := range r.files {
		switch {
		case f.test:
			for _, name := range followedHints(f.ast) {
				delete(untried, name)
			}
		case !f.generated && !slices.ContainsFunc(helpOnly, func(p string) bool { return strings.HasPrefix(f.path, p) }):
			for _, n := range ownCommands(f.ast) {
				t.Errorf("%s: take the command from a function of internal/base/advice", r.fset.Position(n.Pos()))
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(untried)) {
		t.Errorf("no test follows advice.%s: provoke it, and pass it to Follow or advicetest.Command", name)
	}
}

func returnsHint(fn *ast.FuncDecl) bool {
	if fn.Type.Results.NumFields() != 1 {
		return false
	}
	result, ok := fn.Type.Results.List[0].Type.(*ast.Ident)
	return ok && result.Name == "Hint"
}

// followedHints returns the functions of package advice that f calls in the arguments of
// advicetest.Command, or of a function whose name begins with "follow".
func followedHints(f *ast.File) (names []string) {
	ast.Inspect(f, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok || !isCall(n, "advicetest", "Command") && !strings.HasPrefix(strings.ToLower(calledName(call)), "follow") {
			return true
		}
		ast.Inspect(call, func(n ast.Node) bool {
			if inner, ok := n.(*ast.CallExpr); ok && isCall(n, "advice", calledName(inner)) {
				names = append(names, calledName(inner))
			}
			return true
		})
		return true
	})
	return names
}

func calledName(call *ast.CallExpr) string {
	switch fn := call.Fun.(type) {
	case *ast.Ident:
		return fn.Name
	case *ast.SelectorExpr:
		return fn.Sel.Name
	}
	return ""
}

// flagDefinition matches the methods of pflag that take the help of a flag.
var flagDefinition = regexp.MustCompile(`^[A-Z]\w*Var(P|PF)?$`)

// ownCommands returns the strings of f that contain a command, and the hints that f makes itself.
// The help of verbs and flags is left out.
func ownCommands(f *ast.File) (found []ast.Node) {
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.KeyValueExpr:
			key, ok := n.Key.(*ast.Ident)
			return !ok || !slices.Contains([]string{"Short", "Long", "Example"}, key.Name)
		case *ast.CallExpr:
			return !flagDefinition.MatchString(calledName(n))
		case *ast.CompositeLit:
			if name, ok := n.Type.(*ast.SelectorExpr); ok && name.Sel.Name == "Hint" && len(n.Elts) > 0 {
				if pkg, ok := name.X.(*ast.Ident); ok && pkg.Name == "advice" {
					found = append(found, n)
				}
			}
		case *ast.BasicLit:
			if text, err := strconv.Unquote(n.Value); err == nil && n.Kind == token.STRING {
				for _, m := range mentions {
					text = strings.ReplaceAll(text, m, "")
				}
				if commandInText.MatchString(text) {
					found = append(found, n)
				}
			}
		}
		return true
	})
	return found
}
