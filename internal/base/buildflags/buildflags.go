// Package buildflags has Weir's version, and the flags with which its binaries and job binaries are built. The
// Makefile includes flags.mk; `weir run PKG` and tests call Command. So the same source always gives the same
// binary, and a job built by `weir run` has the runtime of the same version.
//
// The package does not run builds. Read flags.mk first.
package buildflags

import (
	_ "embed"
	"os"
	"os/exec"
	"runtime/debug"
	"strings"
	"sync"
)

//go:embed flags.mk
var text string

var values = sync.OnceValue(func() map[string]string { return parse(text) })

// parse reads lines of the form NAME := value; others are comments or empty.
func parse(text string) map[string]string {
	m := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(line, ":="); ok && !strings.HasPrefix(line, "#") {
			m[strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
	}
	return m
}

// Version returns Weir's version, such as "0.2.0". Binaries of the same version use the same protocols.
func Version() string { return values()["VERSION"] }

// Commit returns the revision of the source, with a "+" if there were uncommitted changes, or "" if the build
// did not record it.
func Commit() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	var revision, modified string
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			revision = s.Value
		case "vcs.modified":
			if s.Value == "true" {
				modified = "+"
			}
		}
	}
	if revision == "" {
		return ""
	}
	return revision + modified
}

// Args returns the arguments between `go build` and the package. Arguments override GOFLAGS, so the
// user's build tags are repeated, and GCFLAGS is left out if the user has compiler flags.
func Args() []string {
	out, _ := exec.Command("go", "env", "GOFLAGS").Output() // without Go the build reports the error
	goflags, tags := string(out), values()["BUILD_TAGS"]
	for _, f := range strings.Fields(goflags) {
		if user, ok := strings.CutPrefix(strings.TrimLeft(strings.Trim(f, `"'`), "-"), "tags="); ok {
			tags = user + "," + values()["BUILD_TAGS"]
		}
	}
	args := append(strings.Fields(values()["BUILD_FLAGS"]), "-tags="+tags, "-ldflags="+values()["LDFLAGS"])
	if !strings.Contains(goflags, "-gcflags=") {
		args = append(args, "-gcflags=all="+values()["GCFLAGS"])
	}
	return args
}

// Env returns base with the environment variables of a build.
func Env(base []string) []string {
	env := append([]string{}, base...)
	env = append(env, strings.Fields(values()["BUILD_ENV"])...)
	return append(env, "GOTOOLCHAIN=auto")
}

// Command returns the command that builds the main package pkg into the file out. The caller sets its folder
// and output, and runs it.
func Command(pkg, out string) *exec.Cmd {
	args := append([]string{"build"}, Args()...)
	cmd := exec.Command("go", append(args, "-o", out, pkg)...)
	cmd.Env = Env(os.Environ())
	return cmd
}
