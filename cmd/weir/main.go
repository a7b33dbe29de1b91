package main

import (
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"

	"golang.org/x/term"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/internal/app/demo"
	_ "github.com/weirstream/weir/stores/azure"
	_ "github.com/weirstream/weir/stores/gcs"
)

func main() {
	// `weir demo` submits the weir binary itself as its job program. Weir sets one of these
	// variables whenever it runs a job program, either to obtain the plan or as a worker. In that
	// case, act as the demo's job instead of as the command line.
	if os.Getenv(weir.EnvPlan) != "" || os.Getenv(weir.EnvWorker) != "" {
		demo.JobMain()
	}
	c := &cli{
		stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, environ: os.Environ(),
		terminal: term.IsTerminal(int(os.Stderr.Fd())),
	}
	os.Exit(c.run(context.Background(), os.Args[1:]))
}

// cli holds the state of one invocation of the command. Tests replace its streams and environment.
type cli struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	environ        []string
	terminal       bool         // stderr is a terminal, so progress bars can be drawn
	http           *http.Client // sends the requests to the cluster; nil selects the default

	args   []string // the command line, without the name of the program
	warned []string // warnings already printed

	// Global flags.
	address string
	yarnID  string
	output  string
	verbose bool
}

// run runs one command line and returns its exit code.
func (c *cli) run(ctx context.Context, args []string) int {
	args, err := insertDashes(args)
	if err != nil {
		return c.reportError(err)
	}
	c.args = args
	root := c.root()
	root.SetArgs(args)
	root.SetIn(c.stdin)
	root.SetOut(c.stdout)
	root.SetErr(c.stderr)
	return c.reportError(c.explainMask(root.ExecuteContext(ctx)))
}

// getenv returns the value of an environment variable, "" if it is not set.
func (c *cli) getenv(name string) string {
	for _, e := range c.environ {
		if len(e) > len(name) && e[:len(name)] == name && e[len(name)] == '=' {
			return e[len(name)+1:]
		}
	}
	return ""
}

// weirFolder returns a path below ~/.weir, or "" if HOME is not set.
func (c *cli) weirFolder(names ...string) string {
	home := c.getenv("HOME")
	if home == "" {
		return ""
	}
	return filepath.Join(append([]string{home, ".weir"}, names...)...)
}
