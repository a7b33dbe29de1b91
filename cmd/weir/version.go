package main

import (
	"cmp"
	"fmt"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/internal/base/buildflags"
)

func (c *cli) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Show the version", Args: exactArgs(),
		RunE: func(*cobra.Command, []string) error {
			v := struct {
				Version string `json:"version"`
				Commit  string `json:"commit"`
				Go      string `json:"go"`
				OS      string `json:"os"`
				Arch    string `json:"arch"`
			}{buildflags.Version(), buildflags.Commit(), runtime.Version(), runtime.GOOS, runtime.GOARCH}
			if done, err := c.printStructured(v, []string{v.Version}); done {
				return err
			}
			fmt.Fprintf(c.stdout, "weir %s %s %s %s/%s\n", v.Version, shortCommit(v.Commit), v.Go, v.OS, v.Arch)
			return nil
		},
	}
}

// shortCommit abbreviates the result of buildflags.Commit. It keeps a trailing "+", which means
// that the binary was built with uncommitted changes and so differs from a build of the commit.
func shortCommit(commit string) string {
	id, modified := strings.CutSuffix(commit, "+")
	id = id[:min(12, len(id))]
	if modified {
		return id + "+"
	}
	return cmp.Or(id, "unknown-commit")
}
