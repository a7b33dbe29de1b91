package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/internal/app/chaos"
	"github.com/weirstream/weir/internal/app/localcluster"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/jobbinary"
)

func (c *cli) chaosCommand() *cobra.Command {
	var f runFlags
	var o chaos.Options
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "chaos [flags] PKG|BINARY [[--] args]",
		Short: "Test your own job with failovers on this machine",
		Long: `Start etcd, two JobManagers and three TaskManagers on this machine. Run the job undisturbed, and then while
processes are killed and frozen, and the job is rescaled and started from a savepoint. Compare what the sinks
have committed, and the final keyed state, and check that no window is published twice. A job with
state.standby-copies=1 also loses hosts and their copies.

Sinks are replaced by a recorder, and checkpoints go to a temporary folder. The input must end, and reading must
not change it. The program's own calls to other systems are real. With --real the sources and sinks are real,
too: the job runs once, and the command of --check gives the verdict.

Exit codes: 0 equal or passed, 1 different or the check failed, 2 a source is refused, 7 the job failed,
8 --timeout passed, 9 nothing could be compared or no fault hit, 130 interrupted.`,
		Example: "  weir chaos ./orders -- --input testdata/orders\n  weir chaos --seed 7 -p 3 -o json ./orders -- --input testdata/orders\n" +
			"  weir chaos --real 2m --check ./count-rows.sh ./orders -- --kafka localhost:9092",
		RunE: func(cmd *cobra.Command, words []string) error {
			target, args, err := f.program.target(cmd, words)
			switch {
			case err != nil:
				return err
			case c.address != "" || c.yarnID != "":
				return usage("the test starts its own cluster, and never uses another", "leave out -m and -yid; flags of the program go after --")
			case timeout <= 0 || cmd.Flags().Changed("real") && o.Real <= 0:
				return usage("--real and --timeout need a positive duration, such as 2m")
			case o.Check == "COMMAND":
				return usage("COMMAND stands for a shell command of yours that checks the output", "for example --check ./count-rows.sh")
			case (o.Real > 0) != (strings.TrimSpace(o.Check) != ""):
				return usage("--real and --check need each other: only your command can tell whether real sinks have the right results")
			}
			o.Args = args
			if o.Settings, err = c.jobSettings(f); err != nil {
				return err
			}
			ctx, stop := catchSignals(cmd.Context())
			defer stop()
			err = c.runChaos(ctx, target, o, timeout)
			if err != nil && ctx.Err() != nil {
				c.say("interrupted; there is no verdict")
				return &exitError{Exit: exitDetached}
			}
			return err
		},
	}
	fl := cmd.Flags()
	f.addSettings(fl)
	f.program.add(fl)
	fl.Uint64Var(&o.Seed, "seed", 1, "chooses the order and the moments of the faults")
	fl.DurationVar(&o.Real, "real", 0, "run the real sources and sinks once, for this `duration`")
	fl.StringVar(&o.Check, "check", "", "shell `command` that checks the real sinks afterwards, and exits with 0 if they are right")
	fl.DurationVar(&timeout, "timeout", 30*time.Minute, "give up after this time, in addition to that of --real")
	fl.BoolVar(&o.Keep, "keep", false, "keep the logs and the recorded outputs, and print their folder")
	return cmd
}

// catchSignals is like interruptible, but no signal ends the process before it has cleaned up: neither
// a second Ctrl-C nor a closed terminal or pipe.
func catchSignals(ctx context.Context) (context.Context, context.CancelFunc) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		signals = append(signals, syscall.SIGHUP)
	}
	return signal.NotifyContext(ctx, signals...)
}

// runChaos builds the program, tests it, and prints the report.
func (c *cli) runChaos(ctx context.Context, target string, o chaos.Options, timeout time.Duration) (err error) {
	if err := jobbinary.CheckTarget(target); err != nil {
		return err
	}
	if o.Program, err = jobbinary.Prepare(ctx, target, runtime.GOARCH, c.say); err != nil {
		return err
	}
	defer o.Program.Remove()
	o.Environ, o.Typed = c.environ, c.args
	o.Stdout, o.Stderr, o.OnFault = c.stdout, c.stderr, c.printFault
	o.Memory = cmp.Or(c.getenv(config.TaskMemory.EnvName()), "1g")
	late := failure(exitTimeout, "TIMEOUT", fmt.Sprintf("the test has not ended within %v", timeout), "give it less input, or a longer --timeout")
	ctx, cancel := context.WithTimeoutCause(ctx, o.Real+timeout, late)
	defer cancel()
	report, err := chaos.Run(ctx, o)
	if report.Verdict == "" {
		return err
	}
	repeat := advice.RepeatChaos(withoutSeed(c.args), o.Seed)
	report.Command = repeat.Command
	if e, ok := errors.AsType[*exitError](err); ok && len(report.Faults) > 0 {
		e.Hints = append(e.Hints, repeat.String())
	}
	done, printErr := c.printStructured(report, []string{report.Verdict})
	if !done {
		c.printChaosReport(report)
	}
	return cmp.Or(err, printErr)
}

// withoutSeed removes --seed from the flags of weir in a command line.
func withoutSeed(args []string) (rest []string) {
	for i := 0; i < len(args); i++ {
		switch {
		case args[i] == "--":
			return append(rest, args[i:]...)
		case args[i] == "--seed":
			i++
		case !strings.HasPrefix(args[i], "--seed="):
			rest = append(rest, args[i])
		}
	}
	return rest
}

// printFault prints a fault as soon as it is over. Beside structured output it counts as progress.
func (c *cli) printFault(f chaos.Fault) {
	w := c.stderr
	if slices.Contains([]string{"table", "wide"}, c.output) {
		w = c.stdout
	}
	pause := "no recovery"
	if f.PauseMS != nil {
		pause = "pause " + formatMillis(*f.PauseMS)
	}
	fmt.Fprintf(w, "%9s%-56s%s\n", "", f.Name+" "+f.When, pause)
}

func (c *cli) printChaosReport(r chaos.Report) {
	if r.Verdict != chaos.Failed && len(r.Faults) > 0 {
		for _, o := range r.Outputs {
			fmt.Fprint(c.stdout, printableLines(outputLines(o)+windowLines(o)))
		}
	}
	if r.Copies != nil && r.Copies.LostSlots > 0 {
		fmt.Fprintf(c.stdout, "standby copies: took over %d of %s of lost hosts\n", r.Copies.TakenOver, plural(r.Copies.LostSlots, "slot"))
	}
	fmt.Fprintf(c.stdout, "%s after %s, seed %d\n", r.Verdict, plural(len(r.Faults), "fault"), r.Seed)
}

// outputLines describes the result for a sink or a state. It is empty for a state without entries.
func outputLines(o *chaos.Output) string {
	size := plural(int(o.Size), "record")
	if o.State != "" {
		size = plural(int(o.Size), "value")
	}
	d := o.Difference
	switch {
	case !o.Compared:
		return fmt.Sprintf("%v: not compared, because undisturbed runs disagree on it, as in %s\n", o, exampleText(o.Disagreement.Examples[0]))
	case o.DependsOnParallelism:
		return fmt.Sprintf("%v: the same %s; not compared after rescales, because it depends on the parallelism\n", o, size)
	case d == nil && o.State != "" && o.Size == 0:
		return ""
	case d == nil:
		return fmt.Sprintf("%v: the same %s\n", o, size)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%v: %s expected, %d missing, %d surplus", o, size, d.Missing, d.Surplus)
	if o.State != "" {
		fmt.Fprintf(&b, ", %d changed\n", d.Changed)
	} else {
		fmt.Fprintf(&b, "; its records come from %s\n", strings.Join(o.Upstream, ", "))
	}
	for _, e := range d.Examples {
		fmt.Fprintf(&b, "  %s  %s\n", e.Kind, exampleText(e))
	}
	return b.String()
}

// windowLines says whether a sink has published each window once. It is empty if that was not checked.
func windowLines(o *chaos.Output) string {
	switch {
	case o.Windows == 0:
		return ""
	case o.Republished == nil:
		return fmt.Sprintf("%v: no window was published twice\n", o)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%v: %s published twice\n", o, plural(int(o.Republished.Surplus), "window"))
	for _, e := range o.Republished.Examples {
		fmt.Fprintf(&b, "  key %s: %s and %s\n", e.Key, e.Want, e.Value)
	}
	return b.String()
}

func exampleText(e chaos.Example) string {
	line := e.Value
	if e.Key != "" {
		line = strings.TrimSuffix("key "+e.Key+": "+e.Value, ": ")
	}
	if e.Want != "" {
		line += " instead of " + e.Want
	}
	if e.Times > 1 {
		line += fmt.Sprintf(" (%d times)", e.Times)
	}
	return line
}

// etcdCommand runs the etcd of a local cluster as a process, so that it can be killed.
func (c *cli) etcdCommand() *cobra.Command {
	return &cobra.Command{
		Use: localcluster.EtcdCommand + " DIR URL", Hidden: true, Args: exactArgs("DIR", "URL"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := interruptible(cmd.Context())
			defer stop()
			return localcluster.ServeEtcd(ctx, args[0], args[1])
		},
	}
}
