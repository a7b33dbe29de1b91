package main

import (
	"bytes"
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"go/types"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/tools/go/packages"
)

// userCode is the tests of a package, or an example, type-checked as if they were in a user's
// module. Tests inside a package get a dot import of it, so an unexported name is a type error.
type userCode struct {
	fset         *token.FileSet
	files        []*ast.File
	declarations []*declaration // in the order of their positions
}

// declaration is a top-level declaration other than an import.
type declaration struct {
	ast.Decl
	file    *ast.File
	begin   token.Pos // of its comment, if it has one
	text    []byte
	uses    []*declaration // a type uses its methods
	imports []string       // the import specs that it needs
	err     error          // why a user could not have written it
}

// readUserCode reads the test files of p, or all its files if it is an example.
func readUserCode(s *source, p *packages.Package, example bool) (*userCode, error) {
	c := &userCode{fset: s.fset}
	own := "" // the package that the tests are part of
	if !example && !strings.HasSuffix(p.Name, "_test") {
		own = p.PkgPath
	}
	for _, name := range p.GoFiles {
		if example || strings.HasSuffix(name, "_test.go") {
			if err := c.parse(name, own); err != nil {
				return nil, err
			}
		}
	}
	paths := map[*types.Package]string{} // of the packages that a user can import
	var failed error
	conf := types.Config{
		Error: func(err error) {
			if d := c.at(err.(types.Error).Pos); d != nil {
				d.err = cmp.Or(d.err, err)
			}
		},
		Importer: importer(func(path string) (imported *types.Package, err error) {
			switch {
			case !strings.HasPrefix(path+"/", s.module+"/"):
				imported, err = s.check(p.Imports[path])
				failed = cmp.Or(failed, err)
			case slices.Contains(s.public, s.folderOf(path)):
				imported = s.checked[s.folderOf(path)]
			default: // an empty package, so that each use is an error
				imported = types.NewPackage(path, p.Imports[path].Name)
				imported.MarkComplete()
			}
			paths[imported] = path
			return imported, err
		}),
	}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	_, _ = conf.Check("user", c.fset, c.files, info) // conf.Error has noted the errors
	for _, d := range c.declarations {
		c.link(d, info, paths)
	}
	return c, failed
}

// parse adds a file, with a dot import of the package own unless that is "".
func (c *userCode) parse(name, own string) error {
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	f, err := parser.ParseFile(c.fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	for _, decl := range f.Decls {
		d := &declaration{Decl: decl, file: f, begin: decl.Pos()}
		if g, ok := decl.(*ast.GenDecl); ok && g.Tok == token.IMPORT {
			continue
		} else if ok && g.Doc != nil { // it may be a go:embed directive
			d.begin = g.Doc.Pos()
		}
		d.text = text[d.begin-f.FileStart : d.End()-f.FileStart]
		c.declarations = append(c.declarations, d)
	}
	if own != "" {
		at := f.Name.End()
		spec := &ast.ImportSpec{
			Name: &ast.Ident{NamePos: at, Name: "."},
			Path: &ast.BasicLit{ValuePos: at, Kind: token.STRING, Value: strconv.Quote(own)},
		}
		f.Decls = slices.Insert(f.Decls, 0, ast.Decl(&ast.GenDecl{TokPos: at, Tok: token.IMPORT, Specs: []ast.Spec{spec}}))
	}
	c.files = append(c.files, f)
	return nil
}

// at returns the declaration that contains pos, or nil.
func (c *userCode) at(pos token.Pos) *declaration {
	i, _ := slices.BinarySearchFunc(c.declarations, pos, func(d *declaration, pos token.Pos) int {
		return cmp.Compare(d.End(), pos)
	})
	if i == len(c.declarations) || pos < c.declarations[i].begin {
		return nil
	}
	return c.declarations[i]
}

// link notes the declarations and imports that d uses.
func (c *userCode) link(d *declaration, info *types.Info, paths map[*types.Package]string) {
	f, _ := d.Decl.(*ast.FuncDecl)
	qualified := map[*ast.Ident]bool{}
	for n := range ast.Preorder(d.Decl) {
		if selector, ok := n.(*ast.SelectorExpr); ok {
			qualified[selector.Sel] = true
		}
		id, _ := n.(*ast.Ident)
		o := info.Uses[id]
		if o == nil || o.Pkg() == nil {
			continue
		}
		if name, ok := o.(*types.PkgName); ok {
			d.imports = append(d.imports, fmt.Sprintf("%s %q", id.Name, paths[name.Imported()]))
		} else if used := c.at(o.Pos()); used != nil {
			d.uses = append(d.uses, used)
			if f != nil && f.Recv != nil && id.Pos() < f.Recv.End() {
				used.uses = append(used.uses, d)
			}
		} else if !qualified[id] && o.Parent() == o.Pkg().Scope() {
			d.imports = append(d.imports, fmt.Sprintf(". %q", paths[o.Pkg()]))
		}
	}
}

// function returns the name of the function that d declares, or "".
func (d *declaration) function() string {
	if f, ok := d.Decl.(*ast.FuncDecl); ok && f.Recv == nil {
		return f.Name.Name
	}
	return ""
}

// testName matches the functions that go test runs, and main, which it compiles.
var testName = regexp.MustCompile(`^(Test|Example|Fuzz|main$)`)

func (d *declaration) isTest() bool { return testName.MatchString(d.function()) && !d.isSetup() }

func (d *declaration) isSetup() bool { return d.function() == "init" || d.function() == "TestMain" }

// closure returns d and all that it needs, or the first error in these.
func (d *declaration) closure() (map[*declaration]bool, error) {
	all := map[*declaration]bool{}
	for queue := []*declaration{d}; len(queue) > 0; queue = queue[1:] {
		if next := queue[0]; next.err != nil {
			return nil, next.err
		} else if !all[next] {
			all[next], queue = true, append(queue, next.uses...)
		}
	}
	return all, nil
}

// tokensOf returns the code of declarations in a form that does not depend on their order, layout
// or comments. The comments of an example function count, because they hold its output.
func tokensOf(declarations map[*declaration]bool) string {
	var all []string
	for d := range declarations {
		var mode scanner.Mode
		if strings.HasPrefix(d.function(), "Example") {
			mode = scanner.ScanComments
		}
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile("", -1, len(d.text)), d.text, nil, mode)
		var b strings.Builder
		for _, t, literal := s.Scan(); t != token.EOF; _, t, literal = s.Scan() {
			if t != token.SEMICOLON && t != token.COMMA {
				b.WriteString(cmp.Or(literal, t.String()) + " ")
			}
		}
		all = append(all, b.String())
	}
	slices.Sort(all)
	return strings.Join(all, "\n")
}

// print returns the files with only the declarations in keep, by path. These stay on their lines,
// so that a failure names the place in the release.
func (c *userCode) print(keep map[*declaration]bool) map[string][]byte {
	files := map[string][]byte{}
	for _, f := range c.files {
		var imports []string
		for _, spec := range f.Imports {
			if spec.Name != nil && spec.Name.Name == "_" {
				imports = append(imports, "_ "+spec.Path.Value)
			}
		}
		var body bytes.Buffer
		line := 1
		for _, d := range c.declarations {
			if d.file == f && keep[d] {
				body.WriteString(strings.Repeat("\n", c.fset.Position(d.begin).Line-line))
				body.Write(d.text)
				imports, line = append(imports, d.imports...), c.fset.Position(d.End()).Line
			}
		}
		if slices.Sort(imports); body.Len() > 0 {
			files[c.fset.File(f.Pos()).Name()] = fmt.Appendf(nil, "package %s; import (%s)%s\n",
				f.Name.Name, strings.Join(slices.Compact(imports), "; "), &body)
		}
	}
	return files
}
