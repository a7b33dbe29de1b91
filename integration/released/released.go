// Package released gives tests the source of Weir's releases. commits.txt lists the releases,
// oldest first, and docs/compatibility.md describes the compatibility that their users can rely on.
//
// The tests compare the API of every release with the current one, and run its examples and tests
// against the current packages, which does not require building the release. Programs and daemons
// are built from the release that the flag -release names, and from 9f1c307 for what is specific to
// 0.1. The package reads the history of this repository with git and never fetches anything. It has
// no state and no goroutines, and the caller owns all folders.
//
// The folders everystate, backlog, tableload, changefeed and midway hold jobs. The tests build these
// jobs with a release and run them on a current cluster. They also open data that clusters of all
// releases have stored. The tests need the build tag cluster, and are skipped if the checkout lacks a
// commit that they need.
//
// For a new release, append its commit to commits.txt, store data with it (see TestReleasedStored),
// and freeze its plans (see TestFrozenGraphs in package job).
//
// The package is for tests and not for import.
package released

import (
	"archive/tar"
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/weirstream/weir/internal/base/buildflags"
)

//go:embed commits.txt
var commits string

// Commits returns the full ids of the released commits, oldest first.
func Commits() []string { return strings.Fields(commits) }

// Newest returns the last of Commits.
func Newest() string { all := Commits(); return all[len(all)-1] }

// Unpack writes the source of a commit into dir, creating dir if necessary. The working directory
// may be any folder of the repository.
func Unpack(commit, dir string) error {
	var text, errs bytes.Buffer
	// Find the repository's root, because git archive includes only files below its working
	// directory.
	root := exec.Command("git", "rev-parse", "--show-cdup")
	root.Stderr = &errs
	up, err := root.Output()
	if err == nil {
		cmd := exec.Command("git", "archive", "--format=tar", commit)
		cmd.Dir, cmd.Stdout, cmd.Stderr = filepath.Join(".", strings.TrimSpace(string(up))), &text, &errs
		err = cmd.Run()
	}
	if err != nil {
		return fmt.Errorf("read the released commit: %w: %s\nthe history of this checkout must have it:  git fetch --depth=1 origin %s", err, bytes.TrimSpace(errs.Bytes()), commit)
	}
	return UnpackTar(&text, dir)
}

// UnpackTar writes the files of an archive into dir.
func UnpackTar(from io.Reader, dir string) error {
	for r := tar.NewReader(from); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("unpack files: %w", err)
		}
		if h.Typeflag != tar.TypeReg || !filepath.IsLocal(h.Name) {
			continue
		}
		path := filepath.Join(dir, h.Name)
		text, err := io.ReadAll(r)
		if err == nil {
			err = os.MkdirAll(filepath.Dir(path), 0o700)
		}
		if err == nil {
			err = os.WriteFile(path, text, 0o600)
		}
		if err != nil {
			return fmt.Errorf("unpack files: %w", err)
		}
	}
}

// Build builds the main package pkg of the source tree in dir, with the build flags of `weir run`.
// It writes the binary to the path out.
func Build(dir, pkg, out string) error {
	cmd := buildflags.Command(pkg, out)
	cmd.Dir = dir
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the released %s: %w\n%s", pkg, err, text)
	}
	return nil
}
