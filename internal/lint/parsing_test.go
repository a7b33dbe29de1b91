package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// namePatterns are the regular expressions of pure cores. They match names of files, which are a
// stored format.
var namePatterns = []string{"coordinator.writtenBy", "retention.jobObjects"}

var (
	searchFunction = regexp.MustCompile(`^(strings|bytes)\.(Contains|Has|Cut|Index|LastIndex|Split|Fields|EqualFold|TrimPrefix|TrimSuffix)`)
	messageValue   = regexp.MustCompile(`(?i)\b(get)?(cause|reason|failure|problem|detail|note|warning|error)(\(\))?$`)
	phraseLiteral  = regexp.MustCompile("^[\"`].*([a-z] | [a-z])")
)

// textParsing returns the places where a file takes a message apart. Rewording the message would
// change a decision there, so the fact needs a field.
func textParsing(f *ast.File) (found []impurity) {
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ValueSpec:
			return !slices.Contains(namePatterns, f.Name.Name+"."+n.Names[0].Name)
		case *ast.BinaryExpr:
			compares := n.Op == token.EQL || n.Op == token.NEQ
			if compares && isMessage(n.X) && phraseLiteral.MatchString(types.ExprString(n.Y)) {
				found = append(found, impurity{n, "compares the text of a message"})
			}
		case *ast.CallExpr:
			if parsesText(n) {
				found = append(found, impurity{n, "parses text with " + types.ExprString(n.Fun)})
			}
		}
		return true
	})
	return found
}

func isMessage(x ast.Expr) bool { return messageValue.MatchString(types.ExprString(x)) }

func parsesText(call *ast.CallExpr) bool {
	name := types.ExprString(call.Fun)
	switch {
	case strings.HasPrefix(name, "regexp."), strings.HasPrefix(name, "oldtext."), strings.HasPrefix(name, "fmt.Sscan"):
		return true
	case !searchFunction.MatchString(name):
		return false
	case len(call.Args) == 1:
		return isMessage(call.Args[0])
	}
	sought := types.ExprString(call.Args[1])
	if sought == `"\n"` || isMessage(call.Args[1]) { // neither depends on the wording
		return false
	}
	return isMessage(call.Args[0]) || phraseLiteral.MatchString(sought)
}

func TestTextParsing(t *testing.T) {
	for code, want := range map[string]bool{
		`regexp.MustCompile("damaged")`:         true,
		`oldtext.Operator(text)`:                true,
		`strings.Cut(cause, peerFailure)`:       true,
		`strings.CutPrefix(s, "operator ")`:     true,
		`strings.Contains(err.Error(), "full")`: true,
		`strings.Fields(e.Reason)`:              true,
		`e.Problem == "disk full"`:              true,
		`e.Problem == ""`:                       false,
		`strings.Cut(f.Cause, "\n")`:            false,
		`strings.TrimPrefix(f.Detail, f.Cause)`: false,
		`strings.CutPrefix(folder, "chk-")`:     false,
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "x.go", "package x; var _ = "+code, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(textParsing(f)) > 0; got != want {
			t.Errorf("%s: reported is %v, want %v", code, got, want)
		}
	}
}
