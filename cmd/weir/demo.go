package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/weirstream/weir/internal/app/demo"
)

func (c *cli) demoCommand() *cobra.Command {
	var ci bool
	var seconds int
	var sabotage string
	cmd := &cobra.Command{
		Use: "demo", Short: "Kill processes, upgrade a job, and check that each record counts once", Args: exactArgs(),
		Long: `Start a cluster of two JobManagers and three TaskManagers on this machine, run a job on it, and compare its
results with its input. On a terminal, k kills a TaskManager, j the leading JobManager, u upgrades the job,
r upgrades it to a failing program, which is rolled back, and q ends it. With --ci the demo does all that by
itself. It fails if a record is lost or duplicated.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if seconds < 5 || seconds > 24*60*60 {
				return usage(fmt.Sprintf("--seconds %d is not possible", seconds), "5 to 86400")
			}
			if !slices.Contains([]string{"", "drop", "double"}, sabotage) {
				return usage(fmt.Sprintf("unknown --sabotage %q", sabotage), "drop or double")
			}
			ctx, stop := interruptible(cmd.Context())
			defer stop()
			return c.runDemo(ctx, demo.Options{
				CI: ci, Load: time.Duration(seconds) * time.Second, Sabotage: sabotage, Stdout: c.stdout, Stderr: c.stderr,
			})
		},
	}
	cmd.Flags().BoolVar(&ci, "ci", false, "run without a terminal")
	cmd.Flags().IntVar(&seconds, "seconds", 40, "seconds with input")
	cmd.Flags().StringVar(&sabotage, "sabotage", "",
		"make the sink drop or double records, so that the check fails: drop|double")
	return cmd
}

// runDemo runs the demo until it ends or ctx is done. Without --ci, it puts the terminal into raw
// mode so that single keys control the demo.
func (c *cli) runDemo(ctx context.Context, o demo.Options) error {
	if !o.CI {
		fd := int(os.Stdin.Fd())
		if !term.IsTerminal(fd) {
			return usage("the demo is controlled by keys, but stdin is not a terminal", "with --ci it runs by itself")
		}
		old, err := term.MakeRaw(fd)
		if err != nil {
			return failure(exitFailed, "TERMINAL", "can't read single keys from the terminal: "+err.Error())
		}
		defer func() { _ = term.Restore(fd, old) }() // the demo is over, so an error is harmless
		o.Keys = readKeys(os.Stdin)
	}
	return demo.Run(ctx, o)
}

// readKeys returns a channel with the bytes read from f. Its goroutine runs until reading fails or
// the process exits.
func readKeys(f *os.File) <-chan byte {
	out := make(chan byte)
	go func() {
		b := make([]byte, 1)
		for {
			if _, err := f.Read(b); err != nil {
				return
			}
			out <- b[0]
		}
	}()
	return out
}
