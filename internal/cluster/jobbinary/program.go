package jobbinary

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/weirstream/weir/internal/base/buildflags"
	"github.com/weirstream/weir/internal/base/exit"
)

// Program is a job binary. If the cluster has a different OS or architecture than this machine,
// there is a second, local binary that computes the plan.
type Program struct {
	Name   string // the package or binary, as the user typed it
	Binary string // path of the binary for the cluster
	Local  string // path of the binary for this machine; may be the same
	Arch   string // GOARCH of Binary
	// Run runs the command that computes the plan, and waits for it to exit. If it is nil,
	// exec.Cmd.Run is used.
	Run func(*exec.Cmd) error

	dir string // temporary folder of the build; "" if nothing was built
}

// Remove deletes the binaries that were built.
func (p Program) Remove() { removeAll(p.dir) }

// removeAll deletes a temporary folder. It ignores errors, because the system eventually cleans up
// such folders.
func removeAll(dir string) {
	if dir != "" {
		os.RemoveAll(dir)
	}
}

// CheckTarget returns an error if target is neither a package nor a job binary for any machine.
func CheckTarget(target string) error {
	info, err := os.Stat(target)
	switch {
	case err == nil && info.IsDir():
		return nil
	case err == nil && !info.Mode().IsRegular():
		return badBinary(target, "is neither a file nor a folder")
	case err == nil && strings.HasSuffix(target, ".go"):
		dir := filepath.Dir(target)
		if !filepath.IsAbs(dir) {
			dir = "./" + dir
		}
		return exit.Usage(fmt.Sprintf("%s is Go source", target),
			"give the folder of its package in its place, which is "+exit.Quote(dir))
	case err == nil:
		return checkBinary(target, "")
	case looksLikePath(target):
		return exit.New(exit.CodeUsage, "NO_BINARY", fmt.Sprintf("cannot read %s: %v", target, exit.WithoutPath(err)))
	}
	return nil // an import path: go build checks it
}

// Prepare builds the package or checks the binary that target names; see CheckTarget. It calls say
// with a message before a slow step.
func Prepare(ctx context.Context, target, arch string, say func(string)) (Program, error) {
	info, err := os.Stat(target)
	if err == nil && info.Mode().IsRegular() {
		return checkedBinary(target, arch)
	}
	folder := ""
	if err == nil { // build in the folder, which may belong to another module
		folder = target
	}
	return build(ctx, target, folder, arch, say)
}

func looksLikePath(target string) bool {
	return filepath.IsAbs(target) || strings.HasPrefix(target, "./") || strings.HasPrefix(target, "../") ||
		target == "." || target == ".."
}

func badBinary(path, why string, hints ...string) error {
	return exit.New(exit.CodeUsage, "BAD_BINARY", fmt.Sprintf("%s %s", path, why), hints...)
}

func checkedBinary(path, arch string) (Program, error) {
	if err := checkBinary(path, arch); err != nil {
		return Program{}, err
	}
	abs, err := filepath.Abs(path)
	if err != nil {
		return Program{}, fmt.Errorf("find job binary: %w", err)
	}
	if arch != runtime.GOARCH {
		return Program{},
			badBinary(path, fmt.Sprintf("is for %s and can't be planned on this machine (%s)", arch, runtime.GOARCH),
				"give the folder of its package, so that both are built")
	}
	return Program{Name: path, Binary: abs, Local: abs, Arch: arch}, nil
}

// build builds a package for the cluster, and also for this machine if its OS or architecture
// differs. If folder is not empty, the go command runs there.
func build(ctx context.Context, pkg, folder, arch string, say func(string)) (Program, error) {
	dir, err := os.MkdirTemp("", "weir-run-")
	if err != nil {
		return Program{}, fmt.Errorf("make folder for the build: %w", err)
	}
	p := Program{Name: pkg, dir: dir, Binary: filepath.Join(dir, "job"), Arch: arch}
	p.Local = p.Binary
	say(fmt.Sprintf("building %s for linux/%s", pkg, arch))
	if err := goBuild(ctx, pkg, folder, p.Binary, "GOOS=linux", "GOARCH="+arch); err != nil {
		p.Remove()
		return Program{}, err
	}
	if runtime.GOOS != "linux" || arch != runtime.GOARCH {
		p.Local = filepath.Join(dir, "plan")
		if err := goBuild(ctx, pkg, folder, p.Local); err != nil {
			p.Remove()
			return Program{}, err
		}
	}
	if err := checkBinary(p.Binary, arch); err != nil {
		p.Remove()
		err.(*exit.Error).Lines[0] = strings.Replace(err.Error(), p.Binary, "package "+pkg, 1)
		return Program{}, err
	}
	return p, nil
}

func goBuild(ctx context.Context, pkg, folder, out string, env ...string) error {
	target := pkg
	if folder != "" {
		target = "."
	}
	made := buildflags.Command(target, out)
	cmd := exec.CommandContext(ctx, made.Path, made.Args[1:]...)
	cmd.Dir = folder
	cmd.Env = append(made.Env, env...)
	cmd.Env = append(cmd.Env, "GOTMPDIR="+filepath.Dir(out)) // a killed build does not delete its files
	cmd.Err = made.Err
	text, err := cmd.CombinedOutput()
	switch {
	case err == nil:
		return nil
	case errors.Is(err, exec.ErrNotFound):
		return exit.New(exit.CodeFailed, "NO_GO", "cannot build "+pkg+": Go is not installed",
			"install it from https://go.dev/dl, or give a binary")
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	lines := append([]string{"cannot build " + pkg}, nonEmptyLines(text)...)
	return &exit.Error{Exit: exit.CodeFailed, Code: "BUILD_FAILED", Lines: lines}
}

func nonEmptyLines(b []byte) (lines []string) {
	for line := range strings.Lines(string(b)) {
		if line = strings.TrimRight(line, "\r\n\t "); line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}
