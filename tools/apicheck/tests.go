package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

// extractTests reduces old versions of the module to their examples and to the tests that use only
// public names, and prints the numbers of tests. dirs are the folders of the versions, newest
// first. The first is the current version, which is not changed.
//
// A test is left out if a newer version has it with the same code, helpers and test data, because
// it then runs anyway. So the time of these tests grows with the changes between releases, not with
// the number of releases. The examples of the newest release are always kept.
func extractTests(dirs, patterns []string) error {
	x := extraction{seen: map[[sha256.Size]byte]string{}}
	var s *source
	for i, dir := range dirs {
		present := slices.DeleteFunc(slices.Clone(patterns), func(pattern string) bool {
			_, err := os.Stat(filepath.Join(dir, strings.TrimSuffix(pattern, "/...")))
			return err != nil
		})
		var err error
		if s, err = load(dir, present, s); err != nil {
			return err
		}
		if i > 0 {
			present = append(present, "./examples/...")
		}
		all, err := list(dir, present, true)
		if err != nil {
			return fmt.Errorf("list the tests of %s: %w", dir, err)
		}
		x = extraction{seen: x.seen, files: map[string][]byte{}}
		for _, p := range all {
			if err := x.add(s, p); err != nil {
				return fmt.Errorf("extract the tests of %s in %s: %w", p.PkgPath, dir, err)
			}
		}
		if i == 0 {
			continue
		}
		if err := replaceCode(dir, x.files); err != nil {
			return err
		}
		fmt.Printf("%s: %d kept, %d unchanged in a newer version, %d with names that are not public\n",
			filepath.Base(dir), x.kept, x.unchanged, x.private)
	}
	return nil
}

// extraction collects the tests of one version.
type extraction struct {
	seen                     map[[sha256.Size]byte]string // the folder of each test so far, by its digest
	files                    map[string][]byte            // the code to keep, by path
	kept, unchanged, private int
}

// add selects the tests of p, which may be any variant of a package that go list reports.
func (x *extraction) add(s *source, p *packages.Package) error {
	folder := s.folderOf(strings.TrimSuffix(p.PkgPath, "_test"))
	example := strings.HasPrefix(folder, "examples/")
	if !strings.HasSuffix(p.ID, ".test]") || !example && !slices.Contains(s.public, folder) {
		return nil
	}
	code, err := readUserCode(s, p, example)
	if err != nil {
		return err
	}
	dir := filepath.Dir(p.GoFiles[0])
	keep, setup := map[*declaration]bool{}, map[*declaration]bool{}
	for _, d := range code.declarations {
		if !d.isTest() && !d.isSetup() {
			continue
		}
		needed, err := d.closure()
		switch {
		case err != nil && d.function() == "main":
			return fmt.Errorf("a user can't build this example: %w", err)
		case err != nil && d.isTest():
			x.private++
		case err != nil:
		case d.isSetup():
			maps.Copy(setup, needed)
		case x.isKnown(p.PkgPath+"\n"+tokensOf(needed), dir):
			x.unchanged++
		default:
			x.kept++
			maps.Copy(keep, needed)
		}
	}
	if len(keep) > 0 {
		maps.Copy(keep, setup)
		maps.Copy(x.files, code.print(keep))
	}
	return nil
}

// isKnown reports whether a newer version has the test with this code, which is in dir.
func (x *extraction) isKnown(code, dir string) bool {
	digest := sha256.Sum256([]byte(code))
	newer, known := x.seen[digest]
	x.seen[digest] = dir
	readsData := strings.Contains(code, "testdata") || strings.Contains(code, "testing . F ")
	return known && (!readsData || hasFiles(filepath.Join(newer, "testdata"), filepath.Join(dir, "testdata")))
}

// hasFiles reports whether dir has all files of the folder other, with the same contents.
func hasFiles(dir, other string) bool {
	return filepath.WalkDir(other, func(path string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) || err == nil && e.IsDir() {
			return nil
		}
		want, errWant := os.ReadFile(path)
		got, errGot := os.ReadFile(filepath.Join(dir, strings.TrimPrefix(path, other)))
		if !bytes.Equal(got, want) {
			return fs.ErrInvalid
		}
		return errors.Join(err, errWant, errGot)
	}) == nil
}

// replaceCode replaces the code below dir with files. Other files stay, because tests read them.
func replaceCode(dir string, files map[string][]byte) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.Name() == "testdata":
			return fs.SkipDir
		case files[path] != nil:
			return os.WriteFile(path, files[path], 0o600)
		case filepath.Ext(path) == ".go" || e.Name() == "go.mod":
			return os.Remove(path)
		}
		return nil
	})
}
