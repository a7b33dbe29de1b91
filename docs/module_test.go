//go:build cluster

package docs

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/base/buildflags"
)

// TestOwnModule checks that the commands in first-job.md create a module in which a job builds, with
// the toolchain of this module. It compiles Weir with the flags of the shipped program, which takes
// minutes with an empty cache.
func TestOwnModule(t *testing.T) {
	commands := moduleCommands(t)
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Symlink(root, filepath.Join(dir, "weir")); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("bash", "-ec", commands+`
		printf 'package main\n\nimport "github.com/weirstream/weir"\n\nfunc main() { weir.Main(func(*weir.Env) error { return nil }) }\n' >main.go
		go mod tidy
		go build "$@" -o job .`, "bash")
	cmd.Args = append(cmd.Args, buildflags.Args()...) // so that libraries are not compiled again
	cmd.Env = buildflags.Env(os.Environ())
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}

// TestModuleFromGit checks that the commands in first-job.md fetch Weir's module from a git
// repository, which here has the files of this checkout's commit.
func TestModuleFromGit(t *testing.T) {
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	commands := strings.Replace(moduleCommands(t), "https://git.example.com/tools", "file://"+dir, 1)
	// The test has a module cache of its own, and takes other modules from the usual one.
	cmd := exec.Command("bash", "-ec", `
		git init --quiet --initial-branch main weir.git
		git -C "$1" archive HEAD | tar -x -C weir.git
		export GIT_CONFIG_GLOBAL=$PWD/gitconfig
		git -C weir.git add --force .
		git -C weir.git -c user.name=test -c user.email=test@example.com commit --quiet -m copy
		export GOPROXY=file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)
		export GOMODCACHE=$PWD/modules GOFLAGS=-modcacherw GONOSUMDB='*'
		`+commands+"go list -deps github.com/weirstream/weir", "bash", root)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}

// moduleCommands returns the commands that first-job.md has for a test.
func moduleCommands(t *testing.T) string {
	_, after, _ := strings.Cut(read(t, "first-job.md"), "<!-- commands of "+t.Name()+" -->\n```sh\n")
	commands, _, found := strings.Cut(after, "```")
	if !found {
		t.Fatal("first-job.md does not contain the commands")
	}
	version := regexp.MustCompile(`(?m)^toolchain (\S+)$`).FindStringSubmatch(read(t, "../go.mod"))
	if len(version) != 2 || !strings.Contains(commands, "-toolchain="+version[1]+"\n") {
		t.Errorf("go.mod has toolchain %q, first-job.md another one", version)
	}
	return commands
}
