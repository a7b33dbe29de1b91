package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
)

// jobManagerArg is the argument that selects the leading JobManager.
const jobManagerArg = "jobmanager"

func (c *cli) logsCommand() *cobra.Command {
	var q api.LogQuery
	var since string
	cmd := &cobra.Command{
		Use: "logs JOB|TASKMANAGER|" + jobManagerArg, Short: "Show the output of a job's workers, or the log of a daemon",
		Long: `Show the output and the logs of a job's workers on all TaskManagers, ordered by time, or the log of a
TaskManager or of the leading JobManager. Each line of a job begins with its TaskManager.

A line without a timestamp takes that of the last line that had one. Lines without a level are shown at
every --level. Control characters are escaped, as in \x1b.`,
		Example: "  weir logs orders -f\n  weir logs orders --since 10m --level warn\n  weir logs tm-5d41 --tail 100",
		Args:    exactArgs("JOB, TASKMANAGER or " + jobManagerArg), ValidArgsFunction: c.completeProcesses,
		RunE: func(cmd *cobra.Command, args []string) error {
			if c.output == "yaml" || c.output == "name" {
				return usage("logs do not support the output format "+c.output, "-o json")
			}
			var err error
			if q.Since, err = parseSince(since, time.Now()); err != nil {
				return err
			}
			ctx, stop := interruptible(cmd.Context())
			defer stop()
			cl, p, err := c.findProcess(ctx, args[0])
			if err != nil {
				return err
			}
			q.JobID, q.TaskManager = p.job, p.taskManager
			return c.logLines(ctx, cl, q)
		},
	}
	fl := cmd.Flags()
	fl.BoolVarP(&q.Follow, "follow", "f", false,
		"keep printing new lines until the job ends, across restarts and leader changes")
	fl.StringVar(&since, "since", "", `show only lines of the last "10m", or since a time such as 2026-11-21T09:00:00Z`)
	fl.StringVar(&q.Level, "level", "", "lowest level: debug|info|warn|error (default: all)")
	fl.IntVar(&q.Last, "tail", 0, "show only the last `N` lines of each log (default: all)")
	return cmd
}

// parseSince parses --since, which is an RFC 3339 time or a duration before now. The duration needs
// a unit.
func parseSince(typed string, now time.Time) (time.Time, error) {
	if typed == "" {
		return time.Time{}, nil
	}
	if t, err := time.Parse(time.RFC3339, typed); err == nil {
		return t, nil
	}
	d, err := config.ParseDuration(typed)
	if _, number := strconv.Atoi(typed); err != nil || number == nil {
		return time.Time{}, usage(fmt.Sprintf("--since %q is neither a duration nor a time", typed),
			"such as --since 10m, or --since 2026-11-21T09:00:00Z")
	}
	return now.Add(-d), nil
}

// process selects the processes whose logs or profiles a command requests. These are the workers of
// a job if job is set, a TaskManager if taskManager is set, and otherwise the leading JobManager.
type process struct {
	name             string
	job, taskManager string // ids
}

// findProcess connects to the cluster and looks up the process that ref names. It tries the word
// "jobmanager" first, then the jobs, and then the TaskManagers.
func (c *cli) findProcess(ctx context.Context, ref string) (*client.Client, process, error) {
	cl, err := c.connect()
	if err != nil || ref == jobManagerArg {
		return cl, process{name: jobManagerArg}, err
	}
	j, err := cl.Find(ctx, ref)
	if err == nil {
		return cl, process{name: j.Name, job: j.ID}, nil
	} else if !errors.Is(err, api.ErrNotFound) {
		return nil, process{}, err
	}
	all, err := c.awaitTaskManager(ctx, cl, ref)
	if err != nil {
		return nil, process{}, err
	}
	t, err := findTaskManager(all, ref)
	if e := (*exitError)(nil); errors.As(err, &e) && e.Exit == exitNotFound {
		err = failure(exitNotFound, "NOT_FOUND", fmt.Sprintf("no job or TaskManager is called %q", ref),
			advice.Lines(advice.ListAll(), advice.TaskManagers())...)
	}
	return cl, process{name: t.ID, taskManager: t.ID}, err
}

// logLines prints the log lines that match q, until the stream ends or the user presses Ctrl-C.
func (c *cli) logLines(ctx context.Context, cl *client.Client, q api.LogQuery) error {
	err := cl.LogLines(ctx, q, func(l *api.LogLine) (err error) {
		switch {
		case c.output == "json" || c.output == "jsonl":
			return writeJSON(c.stdout, l, "")
		case l.Problem != "":
			c.say(printable(l.Problem))
		case q.JobID != "":
			_, err = fmt.Fprintf(c.stdout, "%s  %s\n", l.TaskManager, printable(l.Text))
		default:
			_, err = fmt.Fprintln(c.stdout, printable(l.Text))
		}
		return err
	})
	if errors.Is(err, context.Canceled) {
		return &exitError{Exit: exitDetached}
	}
	return err
}
