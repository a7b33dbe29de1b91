// Package released tests today's code against Weir's releases. commits.txt lists the releases, oldest
// first, and docs/compatibility.md has the promises that are tested here.
//
//   - Stored data of every release opens. The folder testdata has archives that the binaries of each
//     release have written, and the tests named TestReleasedStored… continue their jobs.
//   - Programs that follow the pages and examples of a release keep working, from 0.5 on. See
//     TestReleasedPrograms, and breaks_test.go for the deliberate exceptions.
//   - The daemons, commands and job binaries of the newest release work with the current ones, as long
//     as weirpb.OldestVersion includes that release. These tests build it from its commit.
//
// The other folders hold the jobs of these tests. Each is built both with a release and with the
// current code. The tests need the build tag cluster. They read the history of this repository with
// git, never fetch anything, and fail if the checkout lacks a commit that they need.
//
// For a new release:
//
//  1. Append its commit to commits.txt.
//  2. Store its data, and commit the new folders of testdata. Never change an archive afterwards.
//     The command is at the flag -store, in stored_test.go.
//  3. Freeze its plans; see TestFrozenGraphs in package job.
//  4. Run TestReleasedPrograms. If a page quotes a file that a user could not build, give that file a
//     substitute, as the test describes.
//  5. Raise the version in flags.mk and weirpb.OldestVersion, and run all tests of this package.
//
// The package has no state and no goroutines, and the caller owns all folders. It is for tests and
// not for import.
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
