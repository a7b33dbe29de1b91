package main

import (
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/internal/base/identity"
)

// maxTokenDays keeps the year of an expiry within the four digits that the file of tokens has.
const maxTokenDays = 1_000_000

func (c *cli) tokenCommand() *cobra.Command {
	var dir string
	var days int
	var noPin bool
	cmd := &cobra.Command{
		Use: "token read|operate|submit NAME", Short: "Create a token for a person or a program",
		Args: exactArgs("a right", "NAME"),
		Long: `Create and print a token with which a person or a program can use the REST API. Only its SHA-256 is
stored, in the file tokens in the JobManager's folder. Copy that file to all JobManagers. To revoke a
token, delete its line from the file. A new token replaces an earlier one of the same NAME. Changes take
effect immediately.

read: view the cluster and its jobs. operate: also stop, cancel and rescale jobs, take savepoints, and
query state. submit: also run programs.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			right, err := identity.ParseRight(args[0])
			if err != nil {
				return usage(err.Error(), cmd.UseLine())
			}
			if strings.ContainsAny(args[1], " \t\r\n#") || args[1] == "" {
				return usage(fmt.Sprintf("%q can't be a token's name: it must be one word", args[1]))
			}
			if days < 0 || days > maxTokenDays {
				return usage(fmt.Sprintf("--days must be from 1 to %d, or 0 for a token that never expires", maxTokenDays))
			}
			if dir == "" {
				dir = c.weirFolder("tls", string(identity.JobManager))
			}
			id, err := identity.Open(dir, identity.JobManager)
			if err != nil {
				return failure(exitUsage, "TLS", err.Error(), "if the JobManager's folder is elsewhere, name it with --tls")
			}
			defer lockFolder(dir)()
			text, change, err := id.AddToken(right, args[1], days, !noPin)
			if err != nil {
				return failure(exitFailed, "TOKEN_FILE", err.Error())
			}
			fmt.Fprintln(c.stdout, text)
			c.sayTokenChange(args[1], change)
			return nil
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&dir, "tls", "", "the JobManager's folder of certificates (default ~/.weir/tls/jobmanager)")
	fl.IntVar(&days, "days", 0, "days until the token expires; 0 = never")
	fl.BoolVar(&noPin, "no-pin", false,
		"leave out the cluster's fingerprint, for a proxy that terminates TLS with its own certificate")
	return cmd
}

// sayTokenChange tells the user which tokens do not work after a change to the token of name.
func (c *cli) sayTokenChange(name string, change identity.TokenChange) {
	if change.Replaced {
		c.say(fmt.Sprintf("this token replaces the earlier token of %s, which no longer works", name))
	}
	if change.Malformed != nil {
		c.say("warning: JobManagers skip malformed lines: " + change.Malformed.Error())
	}
}

// lockFolder keeps commands that run at the same time from dropping each other's tokens. It does
// nothing on a file system without locks.
func lockFolder(dir string) (unlock func()) {
	f, err := os.Open(dir)
	if err != nil {
		return func() {}
	}
	for syscall.Flock(int(f.Fd()), syscall.LOCK_EX) == syscall.EINTR {
	}
	return func() { f.Close() }
}
