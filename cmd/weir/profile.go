package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/google/pprof/profile"
	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/jobmanager/profiles"
)

func (c *cli) profileCommand() *cobra.Command {
	var seconds int
	var file string
	kinds := map[string]*bool{}
	cmd := &cobra.Command{
		Use: "profile JOB|TASKMANAGER|" + jobManagerArg, Short: "Profile the operators of a job, or a daemon",
		Long: `Show how much CPU time each operator of a running job uses across all TaskManagers. Other profiles show
where its subtasks block, which functions allocated its memory, and the stacks of its goroutines. The
profile of a TaskManager includes all of its workers.

--out writes the whole profile to a file for  go tool pprof FILE  . Its samples have the labels uid,
vertex, subtask and taskmanager.`,
		Example: "  weir profile orders\n  weir profile orders --seconds 30 --out cpu.pb.gz && go tool pprof -http=: cpu.pb.gz\n  weir profile tm-5d41 --goroutines",
		Args:    exactArgs("JOB, TASKMANAGER or " + jobManagerArg), ValidArgsFunction: c.completeProcesses,
		RunE: func(cmd *cobra.Command, args []string) error {
			q := api.ProfileQuery{Kind: api.ProfileCPU, Seconds: seconds}
			var given []string
			for _, kind := range slices.Sorted(maps.Keys(kinds)) {
				if *kinds[kind] {
					q.Kind, given = kind, append(given, "--"+kind)
				}
			}
			switch {
			case len(given) > 1:
				return usage(fmt.Sprintf("%s are different profiles; take one after the other",
					strings.Join(given, " and ")))
			case seconds < 1 || seconds > profiles.MaxSeconds:
				return usage(fmt.Sprintf("--seconds %d is not between 1 and %d", seconds, profiles.MaxSeconds))
			}
			ctx, stop := interruptible(cmd.Context())
			defer stop()
			cl, p, err := c.findProcess(ctx, args[0])
			if err != nil {
				return err
			}
			q.JobID, q.TaskManager = p.job, p.taskManager
			if err := c.profile(ctx, cl, q, file); !errors.Is(err, context.Canceled) {
				return err
			}
			return &exitError{Exit: exitDetached}
		},
	}
	fl := cmd.Flags()
	kinds[api.ProfileCPU] = fl.Bool("cpu", false, "CPU time (default)")
	kinds[api.ProfileBlock] = fl.Bool("block", false,
		"where subtasks block: on input, on back pressure, or on responses of other systems")
	kinds[api.ProfileHeap] = fl.Bool("heap", false, "memory in use, by allocating function")
	kinds[api.ProfileGoroutines] = fl.Bool("goroutines", false, "stacks of all goroutines, by subtask")
	fl.IntVar(&seconds, "seconds", 10, "duration of --cpu and --block profiles")
	fl.StringVar(&file, "out", "", "`FILE` to write the profile to")
	return cmd
}

// profile takes the profile that q describes and prints a summary. If file is not empty, it writes
// the whole profile there.
func (c *cli) profile(ctx context.Context, cl *client.Client, q api.ProfileQuery, file string) error {
	if q.Kind == api.ProfileGoroutines {
		d, err := cl.ThreadDump(ctx, q)
		if err != nil {
			return err
		}
		var text strings.Builder
		for _, t := range d.Threads {
			text.WriteString(t.Stack)
		}
		if file != "" {
			return writeProfile(file, []byte(text.String()))
		}
		if done, err := c.printStructured(d.Threads, nil); done {
			return err
		}
		for line := range strings.Lines(text.String()) {
			fmt.Fprintln(c.stdout, printable(strings.TrimSuffix(line, "\n")))
		}
		return nil
	}
	if q.Kind != api.ProfileHeap {
		c.say(fmt.Sprintf("taking a profile of %d s", q.Seconds))
	}
	data, missing, err := cl.Profile(ctx, q)
	if err != nil {
		return err
	}
	if missing != "" {
		c.say("not in the profile: " + printable(missing))
	}
	if file != "" {
		if err := writeProfile(file, data); err != nil {
			return err
		}
		c.say("the profile is in " + file + "; show it:  " + exit.Quote("go", "tool", "pprof", "-http=:", file))
	}
	p, err := profile.Parse(bytes.NewReader(data))
	if err != nil {
		return fmt.Errorf("read the profile: %w", err)
	}
	return c.printCosts(q.Kind, profiles.Costs(p, q.Kind, c.output == "wide"))
}

func writeProfile(file string, data []byte) error {
	if err := os.WriteFile(file, data, 0o600); err != nil {
		return failure(exitFailed, "CANNOT_WRITE",
			fmt.Sprintf("the profile can't be written to %s: %v", file, exit.WithoutPath(err)), "--out FILE")
	}
	return nil
}

// maxFunctions is the number of functions that the table of a heap profile shows.
const maxFunctions = 20

// printCosts prints the cost of each operator, or of each function for a heap profile, largest
// first.
func (c *cli) printCosts(kind string, all []api.Cost) error {
	if done, err := c.printStructured(all, nil); done {
		return err
	}
	heading := map[string]string{api.ProfileCPU: "CPU", api.ProfileBlock: "WAITED", api.ProfileHeap: "MEMORY"}[kind]
	rows := [][]string{{"OPERATOR", heading, "SHARE", "MOST IN"}}
	switch {
	case kind == api.ProfileHeap:
		rows[0] = []string{heading, "SHARE", "ALLOCATED BY"}
		all = all[:min(len(all), maxFunctions)]
	case c.output == "wide":
		rows[0] = append([]string{"SUBTASK", "TASKMANAGER"}, rows[0][1:]...)
	}
	for _, x := range all {
		amount := formatMillis(x.Value / 1e6)
		if kind == api.ProfileHeap {
			amount = config.FormatSize(uint64(max(0, x.Value)))
		}
		r := []string{amount, fmt.Sprintf("%.1f %%", 100*x.Share), x.Function}
		switch {
		case kind == api.ProfileHeap:
		case c.output == "wide" && x.UID != "":
			r = append([]string{fmt.Sprintf("%s[%s]", x.UID, x.Subtask), x.TaskManager}, r...)
		case c.output == "wide":
			r = append([]string{"-", orDash(x.TaskManager)}, r...)
		default:
			r = append([]string{orDash(x.UID)}, r...)
		}
		rows = append(rows, r)
	}
	c.printTable(rows)
	return nil
}
