// Command apicheck says which changes between two versions of this module a program that imports
// some of its packages would notice: it would not build any more. It prints each and ends with exit
// code 1 if there is one.
//
//	apicheck OLD NEW PACKAGES
//
// OLD and NEW are folders with the module's source, PACKAGES patterns as go build takes them. Types of
// other packages of the module that these packages expose are compared as well. It is no change
// when a type has moved between packages as long as programs needn't name the one that it was in.
//
//	apicheck -tests NEW,OLD,OLDER PACKAGES
//
// With -tests it reduces the folders of the old versions to the Go code that a user could have
// written: the examples, and the tests that use only names of PACKAGES. See tests.go.
//
// It reads source only and compiles nothing.
package main

import (
	"cmp"
	"fmt"
	"go/token"
	"go/types"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

func main() {
	if len(os.Args) < 4 {
		fmt.Fprintln(os.Stderr, "usage: apicheck OLD NEW PACKAGES\n       apicheck -tests NEW,OLD,OLDER PACKAGES")
		os.Exit(2)
	}
	var changes []string
	var err error
	if os.Args[1] == "-tests" {
		err = extractTests(strings.Split(os.Args[2], ","), os.Args[3:])
	} else {
		changes, err = compare(os.Args[1], os.Args[2], os.Args[3:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "apicheck:", err)
		os.Exit(2)
	}
	for _, c := range changes {
		fmt.Println(c)
	}
	if len(changes) > 0 {
		os.Exit(1)
	}
}

// compare lists the incompatible changes, each with the package that it is in.
func compare(from, to string, patterns []string) (changes []string, err error) {
	before, err := load(from, patterns, nil)
	if err != nil {
		return nil, err
	}
	after, err := load(to, patterns, before)
	if err != nil {
		return nil, err
	}
	now := after.exposed()
	for folder, old := range before.exposed() {
		public := slices.Contains(before.public, folder)
		if public && now[folder] == nil {
			changes = append(changes, folder+": removed")
			continue
		}
		objects := maps.Clone(now[folder])
		if !public { // a type may be in another package by now
			objects = map[string]types.Object{}
			for name := range old {
				if o := find(now, folder, name); o != nil {
					objects[name] = o
				}
			}
		}
		for _, c := range incompatible(flat(before.module, old), flat(after.module, objects), signatures(old), signatures(objects)) {
			changes = append(changes, cmp.Or(folder, ".")+": "+c)
		}
	}
	slices.Sort(changes)
	return changes, nil
}

func incompatible(before, after *types.Package, was, is map[string]string) (changes []string) {
	for _, c := range apidiff.Changes(before, after).Changes {
		if !c.Compatible {
			changes = append(changes, c.Message)
		}
		name, _, _ := strings.Cut(c.Message, ": ")
		delete(was, name) // it has been told
	}
	for name, old := range was {
		if now := is[name]; now != "" && now != old {
			changes = append(changes, fmt.Sprintf("%s: changed from %s to %s", name, old, now))
		}
	}
	return changes
}

// find looks for the type that has the name now: where it was, else in another package.
func find(now map[string]map[string]types.Object, folder, name string) types.Object {
	if o := now[folder][name]; o != nil {
		return o
	}
	for _, folder := range slices.Sorted(maps.Keys(now)) {
		if o := now[folder][name]; o != nil && defines(o) {
			return o
		}
	}
	return nil
}

// defines reports whether o is a type itself, and not a value or another name of a type.
func defines(o types.Object) bool {
	t, ok := o.Type().(*types.Named)
	return ok && t.Obj() == o
}

// flat is a package with the objects, whose types refer to each other as to those of another package:
// by name. So each is compared once. With types that refer to themselves, as a stream's methods
// return streams of other types, apidiff never comes to an end.
func flat(path string, objects map[string]types.Object) *types.Package {
	p := types.NewPackage(path, "flat")
	for name, o := range objects {
		if !defines(o) {
			p.Scope().Insert(o)
			continue
		}
		t := o.Type().(*types.Named)
		twin := types.NewNamed(types.NewTypeName(token.NoPos, p, name, nil), t.Underlying(), nil)
		p.Scope().Insert(twin.Obj())
		if _, ok := t.Underlying().(*types.Interface); ok {
			continue
		}
		for m := range t.Methods() {
			var receiver types.Type = twin
			if _, ok := m.Signature().Recv().Type().(*types.Pointer); ok {
				receiver = types.NewPointer(twin)
			}
			twin.AddMethod(types.NewFunc(token.NoPos, p, m.Name(), types.NewSignatureType(types.NewParam(token.NoPos, p, "", receiver), nil, nil,
				m.Signature().Params(), m.Signature().Results(), m.Signature().Variadic())))
		}
	}
	return p
}
