package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
)

// conditions are the values of --for.
var conditions = []string{"finished", "running", "checkpoint"}

// errTimeout is the cause with which a context is cancelled when --timeout expires.
var errTimeout = errors.New("timeout")

func (c *cli) waitCommand() *cobra.Command {
	var condition, timeout string
	cmd := &cobra.Command{
		Use:   "wait JOB --for=" + strings.Join(conditions, "|"),
		Short: "Wait until a job has finished, runs, or has a checkpoint",
		Long: `Wait for a job:

  finished    it has ended; exit code 7 if it is FAILED or CANCELED
  running     all its subtasks run
  checkpoint  it has a completed checkpoint`,
		Args: exactArgs("JOB"), ValidArgsFunction: c.completeJobs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if !slices.Contains(conditions, condition) {
				hint := "one of " + strings.Join(conditions, ", ")
				if near := config.Nearest(condition, conditions); near != "" {
					hint = "did you mean --for=" + near + "?"
				}
				return usage(fmt.Sprintf("unknown condition %q", condition), hint)
			}
			limit, err := parseTimeout(timeout)
			if err != nil {
				return err
			}
			return c.wait(cmd.Context(), args[0], condition, limit)
		},
	}
	cmd.Flags().StringVar(&condition, "for", "finished", "condition: "+strings.Join(conditions, "|"))
	cmd.Flags().StringVar(&timeout, "timeout", "",
		`maximum time to wait, such as "30s"; the job continues after it (default: no limit)`)
	return cmd
}

// parseTimeout parses --timeout; an empty value yields 0. It rejects a number without a unit: in a
// setting such a number means milliseconds, but on the command line users would expect seconds.
func parseTimeout(s string) (time.Duration, error) {
	if s == "" {
		return 0, nil
	}
	d, err := config.ParseDuration(s)
	if err != nil || d <= 0 || !strings.ContainsAny(s, "abcdefghijklmnopqrstuvwxyz") {
		return 0, usage(fmt.Sprintf("--timeout %q is not a duration", s), "such as --timeout=30s")
	}
	return d, nil
}

// wait implements `weir wait`. limit is the timeout; 0 means none.
func (c *cli) wait(ctx context.Context, ref, condition string, limit time.Duration) error {
	ctx, stop := interruptible(ctx)
	defer stop()
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, limit, errTimeout)
		defer cancel()
	}
	cl, err := c.connect()
	if err != nil {
		return err
	}
	var last *api.Job
	j, err := cl.Find(ctx, ref)
	if err == nil {
		last = j
		n := jobReporter{say: c.say}
		if f := j.LastFailure; f != nil {
			n.failureTime = f.Time // report only failures that happen from now on
		}
		err = c.watch(ctx, cl, j.ID, func(j *api.Job) (bool, error) {
			last = j
			n.report(j, time.Now())
			return conditionMet(j, condition)
		})
	}
	switch {
	case errors.Is(err, errTimeout):
		state := "not known yet"
		if last != nil {
			state = last.State
		}
		return failure(exitTimeout, "TIMEOUT", fmt.Sprintf("%v passed and job %s is %s; it continues", limit, ref, state))
	case errors.Is(err, context.Canceled):
		return c.detach(ref)
	case err != nil:
		return err
	case condition == "finished":
		return c.printEnded(last)
	case last.State == api.StateFailed: // the checkpoint exists, and scripts rely on the exit code for that
		c.warn(fmt.Sprintf("%s; %v", printable(firstLine(jobError(last).Error())), advice.Describe(last.ID)))
	}
	_, err = c.printStructured(last, []string{last.ID})
	return err
}

// conditionMet reports whether the job meets the --for condition. It returns an error if the job
// can no longer meet it.
func conditionMet(j *api.Job, condition string) (bool, error) {
	ended := api.Terminal(j.State)
	switch condition {
	case "finished":
		return ended, nil
	case "running":
		if ended && j.State != api.StateFinished {
			return false, jobError(j)
		}
		return ended || j.State == api.StateRunning && allRunning(j), nil
	}
	if j.LastCheckpoint != nil {
		return true, nil
	}
	if ended && j.State != api.StateFinished {
		return false, jobError(j)
	}
	if ended {
		return false, failure(exitConflict, "NO_CHECKPOINT", fmt.Sprintf("job %q is FINISHED and has no checkpoint", j.Name))
	}
	return false, nil
}

// allRunning reports whether the job has subtasks and all of them are running or finished.
func allRunning(j *api.Job) bool {
	for _, v := range j.Vertices {
		for _, s := range v.Subtasks {
			if s.State != "RUNNING" && s.State != "FINISHED" {
				return false
			}
		}
	}
	return len(j.Vertices) > 0
}
