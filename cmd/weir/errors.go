package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/cluster/config"
)

// Short names for the exit codes of package exit.
const (
	exitOK           = exit.CodeOK
	exitFailed       = exit.CodeFailed
	exitUsage        = exit.CodeUsage
	exitNotFound     = exit.CodeNotFound
	exitConflict     = exit.CodeConflict
	exitIncompatible = exit.CodeIncompatible
	exitUnavailable  = exit.CodeUnavailable
	exitJob          = exit.CodeJob
	exitTimeout      = exit.CodeTimeout
	exitDetached     = exit.CodeDetached
)

// exitCodes maps the error kinds of the REST API to exit codes.
var exitCodes = map[error]int{
	api.ErrInvalid: exitUsage, api.ErrNotFound: exitNotFound, api.ErrConflict: exitConflict,
	api.ErrIncompatible: exitIncompatible,
	api.ErrUnavailable:  exitUnavailable, api.ErrDenied: exitFailed, api.ErrTooLarge: exitUsage,
}

type exitError = exit.Error

// failure returns an error for the command to exit with. code is the process's exit code, and name
// is the error code that is printed, such as "BAD_PLAN".
func failure(code int, name, message string, hints ...string) error {
	return exit.New(code, name, message, hints...)
}

// usage returns an error for an invalid command line.
func usage(message string, hints ...string) error { return exit.Usage(message, hints...) }

// reportError prints err to stderr with its hints and error code, and returns the exit code.
func (c *cli) reportError(err error) int {
	if err == nil {
		return exitOK
	}
	var own *exitError
	var remote *api.Error
	e := exitError{Exit: exitFailed, Code: "FAILED", Lines: strings.Split(err.Error(), "\n")}
	switch {
	case errors.As(err, &own):
		e = *own
	case errors.As(err, &remote):
		e = exitError{Exit: exitFailed, Code: remote.Code, Lines: remote.Errors, Hints: remote.Hints}
		if code, ok := exitCodes[api.MarkOf(err)]; ok {
			e.Exit = code
		}
	case errors.Is(err, context.Canceled):
		return exitDetached
	}
	if len(e.Lines) == 0 {
		return e.Exit
	}
	var b strings.Builder
	for i, l := range e.Lines {
		if i == 0 {
			fmt.Fprintf(&b, "error: %s\n", l)
		} else {
			fmt.Fprintf(&b, "  %s\n", l)
		}
	}
	for _, h := range e.Hints {
		fmt.Fprintf(&b, "  %s\n", h)
	}
	fmt.Fprintf(c.stderr, "%s  [%s, exit %d]\n", printableLines(strings.TrimSuffix(b.String(), "\n")), e.Code, e.Exit)
	return e.Exit
}

// flagError converts a pflag error to a usage error. For an unknown flag it suggests the most
// similar one.
func flagError(cmd *cobra.Command, err error) error {
	help := cmd.CommandPath() + " --help"
	if bad := (*pflag.InvalidValueError)(nil); errors.As(err, &bad) {
		if number := (*strconv.NumError)(nil); errors.As(err, &number) {
			return usage(fmt.Sprintf("--%s %s is not a whole number", bad.GetFlag().Name, bad.GetValue()), help)
		}
		return usage(fmt.Sprintf("--%s %s: %v", bad.GetFlag().Name, bad.GetValue(), bad.Unwrap()), help)
	}
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return usage(strings.TrimPrefix(err.Error(), "flag "), help)
	}
	name := unknown.GetSpecifiedName()
	if short := unknown.GetSpecifiedShortnames(); short != "" {
		hints := []string{help}
		if flag := cmd.Flags().Lookup(short); flag != nil {
			hints = []string{"did you mean --" + short + "?"}
		}
		return usage(fmt.Sprintf("unknown flag -%s of %s", short, cmd.CommandPath()), hints...)
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	message := fmt.Sprintf("unknown flag --%s of %s", name, cmd.CommandPath())
	if near := config.Nearest(name, names); near != "" {
		return usage(message, "did you mean --"+near+"?")
	}
	if cmd.Name() == "run" || cmd.Name() == "chaos" {
		return usage(message, "if it is a flag of the program, put it after the program and --")
	}
	return usage(message, help)
}

// exactArgs returns a validator that requires exactly one argument for each name. The names appear
// in its errors.
func exactArgs(names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < len(names):
			return usage(fmt.Sprintf("%s needs %s", cmd.CommandPath(), names[len(args)]), cmd.UseLine())
		case len(args) > len(names):
			return usage(fmt.Sprintf("%s takes no argument %q", cmd.CommandPath(), args[len(names)]), cmd.UseLine())
		}
		return nil
	}
}

// unknownCommand validates the arguments of a command that has only subcommands. Any argument must
// be a misspelled subcommand, so it returns a usage error that suggests the most similar one.
func unknownCommand(root *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var names []string
	for _, cmd := range root.Commands() {
		if cmd.IsAvailableCommand() {
			names = append(names, cmd.Name())
		}
	}
	slices.Sort(names)
	if near := config.Nearest(args[0], names); near != "" {
		return usage(fmt.Sprintf("unknown command %q", args[0]), "did you mean "+root.CommandPath()+" "+near+"?")
	}
	return usage(fmt.Sprintf("unknown command %q", args[0]), root.CommandPath()+" --help")
}

// fatal prints err and terminates the process. It is for failures that can't be returned.
func (c *cli) fatal(err error) { os.Exit(c.reportError(err)) }

// atMostOne is a cobra.PositionalArgs that accepts zero or one argument.
func atMostOne(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return usage(fmt.Sprintf("%s takes no argument %q", cmd.CommandPath(), args[1]), cmd.UseLine())
	}
	return nil
}

// unknownValue returns a usage error for an invalid flag value. The error suggests the most similar
// of the possible values.
func unknownValue(flag, typed string, possible []string) error {
	hint := "one of " + strings.Join(possible, ", ")
	if near := config.Nearest(strings.ToLower(typed), possible); near != "" {
		hint = "did you mean " + flag + " " + near + "?"
	}
	return usage(fmt.Sprintf("unknown %s %q", flag, typed), hint)
}

// settingError turns an error of package config into a usage error.
func settingError(err error) error {
	return &exitError{
		Exit: exitUsage, Code: "BAD_SETTING", Lines: strings.Split(err.Error(), "\n"), Hints: advice.Lines(advice.ListSettings()),
	}
}
