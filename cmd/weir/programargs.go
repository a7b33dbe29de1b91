package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirstream/weir/internal/base/advice"
)

// programVerbs lists the subcommands that take a job program followed by the program's own
// arguments.
var programVerbs = []string{"run", "info", "check", "chaos"}

// programFlags holds Flink's flags for a program and its arguments, -j and -a.
type programFlags struct {
	binary string
	args   []string
}

// add defines -j and -a as hidden flags. It also defines the Flink flags that Weir can't support,
// so that a user who passes one gets an explanation instead of "unknown flag".
func (f *programFlags) add(fl *pflag.FlagSet) {
	fl.StringVarP(&f.binary, "jarfile", "j", "", "")
	fl.StringArrayVarP(&f.args, "arguments", "a", nil, "")
	for name, short := range map[string]string{"class": "c", "classpath": "C"} {
		fl.VarPF(unsupportedFlag("a job is one binary, it has no class or class path"), name, short, "")
	}
	fl.VarPF(unsupportedFlag("there is no Python: a job is a Go program"), "python", "", "")
	fl.VarPF(unsupportedFlag("clusters are selected by address, with -m host:port"), "zookeeperNamespace", "z", "")
	for _, name := range []string{"jarfile", "arguments", "class", "classpath", "python", "zookeeperNamespace"} {
		fl.Lookup(name).Hidden = true
	}
}

// target returns the package or binary that the command line names, and the arguments for that
// program.
func (f *programFlags) target(cmd *cobra.Command, words []string) (target string, args []string, err error) {
	dash := cmd.ArgsLenAtDash()
	if f.binary != "" {
		return f.binary, append(f.args, words...), nil
	}
	switch {
	case len(words) == 0 || dash == 0:
		return "", nil, usage(cmd.CommandPath()+" needs PKG|BINARY", cmd.UseLine())
	case dash > 1:
		return "", nil, usage(fmt.Sprintf("unexpected argument %q: %s takes one package or binary", words[1],
			cmd.CommandPath()), cmd.UseLine())
	}
	return words[0], append(f.args, words[1:]...), nil
}

// insertDashes normalizes the flags of a command line, and inserts "--" before the job program's
// arguments if the user left it out, as Flink allows.
//
// As the manual shows, weir's own flags may follow the program, as in `weir run
// x -d`, but only if no other arguments follow. If a flag of weir after the program is followed by
// other arguments, the line is ambiguous and insertDashes returns an error.
func insertDashes(args []string) ([]string, error) {
	ours := normalizeFlags(args)
	verb := verbOf(ours)
	if !slices.Contains(programVerbs, verb) {
		return ours, nil
	}
	cmd, err := parseOnly(ours, false)
	if err != nil {
		return ours, nil // cobra reports the error when it parses the line again
	}
	words := cmd.Flags().Args()
	if cmd.Flags().Lookup("jarfile").Value.String() == "" && len(words) > 0 {
		words = words[1:] // the program
	}
	if len(words) == 0 || cmd.Flags().ArgsLenAtDash() >= 0 || slices.Contains(words, "--") {
		return ours, nil
	}
	at := len(ours) - len(words)
	if f := flagAt(cmd.Flags(), words[0]); f != nil && !f.Hidden {
		var unknown *pflag.NotExistError
		trailing, err := parseOnly(append([]string{verb}, words...), true)
		switch {
		case errors.As(err, &unknown), err == nil && trailing.Flags().NArg() > 0:
			return nil, usage(fmt.Sprintf("%s after the program can be a flag of weir or of the program", args[at]),
				"of weir: put it before the program",
				advice.PassToProgram(args[:at], args[at:]).String())
		}
		return ours, nil
	}
	return slices.Concat(ours[:at], []string{"--"}, args[at:]), nil
}

// parseOnly parses a command line without running it. Unless mixed is set, flag parsing stops at
// the first positional argument.
func parseOnly(args []string, mixed bool) (*cobra.Command, error) {
	cmd, rest, err := (&cli{stdout: io.Discard, stderr: io.Discard}).root().Find(args)
	if err != nil {
		return nil, err
	}
	cmd.InitDefaultHelpFlag()
	cmd.Flags().SetInterspersed(mixed)
	return cmd, cmd.ParseFlags(rest)
}

// flagAt returns the flag that word names, such as "--name=value" or "-p3", or nil if there is
// none.
func flagAt(fl *pflag.FlagSet, word string) *pflag.Flag {
	if long, ok := strings.CutPrefix(word, "--"); ok {
		name, _, _ := strings.Cut(long, "=")
		return fl.Lookup(name)
	}
	if len(word) < 2 || word[0] != '-' {
		return nil
	}
	return fl.ShorthandLookup(word[1:2])
}
