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

// Version returns Weir's version, such as "0.1.0-dev". Binaries of the same version use the same protocols.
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

// Args returns the arguments between `go build` and the package.
func Args() []string {
	args := append(strings.Fields(values()["BUILD_FLAGS"]), "-tags="+strings.Join(append(userTags(), values()["BUILD_TAGS"]), ","))
	if ld := values()["LDFLAGS"]; ld != "" {
		args = append(args, "-ldflags="+ld)
	}
	return args
}

// userTags are the build tags in the user's GOFLAGS, which a flag of the command would replace.
func userTags() (tags []string) {
	flags, _ := exec.Command("go", "env", "GOFLAGS").Output() // without Go there is no build either, which says so
	for _, f := range strings.Fields(string(flags)) {
		if all, ok := strings.CutPrefix(strings.TrimLeft(f, "-"), "tags="); ok {
			tags = []string{all}
		}
	}
	return tags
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
