package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"runtime"
	"strings"

	"golang.org/x/tools/go/packages"
)

// source is a version of the module whose declarations have been checked.
type source struct {
	module string // its path
	fset   *token.FileSet
	public []string // the packages that were asked for, by folder; "" is the module's own
	// By folder for the module's own packages, which all have the module's path as theirs: so a
	// type is the same one if it has the same name, wherever it has moved to.
	checked map[string]*types.Package
	// The others, by the folder of their files. The next version takes over what it has as well.
	others map[string]*types.Package
}

// list finds the packages in dir that fit patterns, and all that they import.
func list(dir string, patterns []string, tests bool) ([]*packages.Package, error) {
	return packages.Load(&packages.Config{
		Dir: dir, Tests: tests, Env: append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off"),
		Mode: packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedDeps | packages.NeedModule,
	}, patterns...)
}

// load reads the packages in dir that fit patterns, and all that they import.
func load(dir string, patterns []string, other *source) (*source, error) {
	roots, err := list(dir, patterns, false)
	if err != nil {
		return nil, fmt.Errorf("load %s: %w", dir, err)
	}
	if len(roots) == 0 || roots[0].Module == nil {
		return nil, fmt.Errorf("load %s: no package of a module fits %s", dir, strings.Join(patterns, " "))
	}
	s := &source{module: roots[0].Module.Path, fset: token.NewFileSet(), checked: map[string]*types.Package{}, others: map[string]*types.Package{}}
	if other != nil {
		s.fset, s.others = other.fset, other.others
	}
	for _, p := range roots {
		if len(p.Errors) > 0 {
			return nil, fmt.Errorf("load %s: %w", dir, p.Errors[0])
		}
		if p.Name == "main" || strings.Contains(p.PkgPath+"/", "/internal/") {
			continue
		}
		if _, err := s.check(p); err != nil {
			return nil, err
		}
		s.public = append(s.public, s.folderOf(p.PkgPath))
	}
	return s, nil
}

func (s *source) folderOf(path string) string {
	return strings.TrimPrefix(strings.TrimPrefix(path, s.module), "/")
}

type importer func(path string) (*types.Package, error)

// Import implements types.Importer.
func (f importer) Import(path string) (*types.Package, error) { return f(path) }

// check checks the declarations of a package, after those that it imports.
func (s *source) check(p *packages.Package) (*types.Package, error) {
	if p.PkgPath == "unsafe" {
		return types.Unsafe, nil
	}
	if len(p.GoFiles) == 0 {
		return nil, fmt.Errorf("package %s has no files: %v", p.PkgPath, p.Errors)
	}
	known, at, path := s.others, p.GoFiles[0], p.PkgPath
	if p.Module != nil && p.Module.Path == s.module {
		known, at, path = s.checked, s.folderOf(p.PkgPath), s.module
	}
	if done := known[at]; done != nil {
		return done, nil
	}
	var files []*ast.File
	for _, name := range p.GoFiles {
		f, err := parser.ParseFile(s.fset, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	var mistakes []error
	conf := types.Config{
		IgnoreFuncBodies: true, Sizes: types.SizesFor("gc", runtime.GOARCH), Error: func(err error) { mistakes = append(mistakes, err) },
		Importer: importer(func(path string) (*types.Package, error) {
			imported := p.Imports[path]
			if imported == nil {
				return nil, fmt.Errorf("package %s is not there", path)
			}
			return s.check(imported)
		}),
	}
	done, err := conf.Check(path, s.fset, files, nil)
	if err != nil {
		return nil, fmt.Errorf("check %s: %w", p.PkgPath, errors.Join(mistakes...))
	}
	known[at] = done
	return done, nil
}

// exposed is what a program meets that imports the public packages: all that these export, and types
// of the module's other packages to which that leads; by folder and name.
func (s *source) exposed() map[string]map[string]types.Object {
	w := walk{module: s.module, seen: map[types.Type]bool{}, named: map[*types.TypeName]bool{}}
	all := map[string]map[string]types.Object{}
	for _, folder := range s.public {
		all[folder] = map[string]types.Object{}
		scope := s.checked[folder].Scope()
		for _, name := range scope.Names() {
			if o := scope.Lookup(name); o.Exported() {
				all[folder][name] = o
				w.add(o.Type())
			}
		}
	}
	folders := map[*types.Package]string{}
	for folder, p := range s.checked {
		folders[p] = folder
	}
	for t := range w.named {
		folder := folders[t.Pkg()]
		if all[folder] == nil {
			all[folder] = map[string]types.Object{}
		}
		if t.Exported() {
			all[folder][t.Name()] = t
		}
	}
	return all
}

// walk finds types in types.
type walk struct {
	module string
	seen   map[types.Type]bool
	named  map[*types.TypeName]bool
}

func (w *walk) add(t types.Type) {
	if t == nil || w.seen[t] {
		return
	}
	w.seen[t] = true
	switch t := t.(type) {
	case *types.Alias:
		w.add(types.Unalias(t))
	case *types.Named:
		w.addNamed(t)
	case *types.TypeParam:
		w.add(t.Constraint())
	case *types.Pointer:
		w.add(t.Elem())
	case *types.Slice:
		w.add(t.Elem())
	case *types.Array:
		w.add(t.Elem())
	case *types.Chan:
		w.add(t.Elem())
	case *types.Map:
		w.add(t.Key())
		w.add(t.Elem())
	case *types.Tuple:
		for v := range t.Variables() {
			w.add(v.Type())
		}
	case *types.Signature:
		w.add(t.Params())
		w.add(t.Results())
	case *types.Struct:
		for f := range t.Fields() {
			if f.Exported() {
				w.add(f.Type())
			}
		}
	case *types.Interface:
		for m := range t.Methods() {
			w.add(m.Type())
		}
	}
}

func (w *walk) addNamed(t *types.Named) {
	for arg := range t.TypeArgs().Types() {
		w.add(arg)
	}
	t = t.Origin()
	if p := t.Obj().Pkg(); p == nil || p.Path() != w.module {
		return
	}
	w.named[t.Obj()] = true
	w.add(t.Underlying())
	for m := range t.Methods() {
		if m.Exported() {
			w.add(m.Type())
		}
	}
}
