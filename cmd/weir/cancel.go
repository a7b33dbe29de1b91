package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
)

func (c *cli) cancelCommand() *cobra.Command {
	var detach bool
	var timeout, folder, format string
	cmd := &cobra.Command{
		Use: "cancel JOB", Short: "Cancel a job; its checkpoints are kept",
		Long: `Cancel a job and wait until it is CANCELED. Its checkpoints are kept, unless
execution.checkpointing.externalized-checkpoint-retention is DELETE_ON_CANCELLATION.

With -s, take a savepoint first; if it fails, the job continues. Results that sinks have not published yet
are dropped: prefer weir stop.

An outdated job, whose program is too old for the cluster, has ended already. A cancel lets it expire.`,
		Args: cobra.ArbitraryArgs, ValidArgsFunction: c.completeJobs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("withSavepoint") {
				ref, dir, err := optionalFolder(cmd, args, folder)
				if err != nil {
					return err
				}
				kind, err := parseFormat(format)
				if err != nil {
					return err
				}
				return c.cancelWithSavepoint(cmd.Context(), operationFlags{detached: detach, timeout: timeout}, ref,
					api.SavepointRequest{TargetDirectory: dir, FormatType: kind, CancelJob: true})
			}
			if format != "" {
				return usage("--type is the format of a savepoint, and needs -s", advice.Help("cancel").String())
			}
			if err := exactArgs("JOB")(cmd, args); err != nil {
				return err
			}
			limit, err := parseTimeout(timeout)
			if err != nil {
				return err
			}
			return c.cancel(cmd.Context(), args[0], detach, limit)
		},
	}
	cmd.Flags().BoolVarP(&detach, "detached", "d", false, "do not wait until the job has ended")
	cmd.Flags().StringVar(&timeout, "timeout", "", `maximum time to wait, such as "30s" (default: no limit)`)
	cmd.Flags().StringVarP(&folder, "withSavepoint", "s", "",
		"take a savepoint first, in `[DIR]` (default: execution.checkpointing.savepoint-dir)")
	cmd.Flags().StringVar(&format, "type", "", "format of the savepoint: canonical (default) or native; see weir savepoint")
	return cmd
}

// sayTarget names the job that a command is about to change, which the user may have given by a prefix.
func (c *cli) sayTarget(verb string, j *api.Job) {
	c.say(fmt.Sprintf("%s: job %q, id %s", verb, j.Name, j.ID))
}

// cancelWithSavepoint implements `weir cancel -s`: it takes a savepoint and then cancels the job.
func (c *cli) cancelWithSavepoint(ctx context.Context, f operationFlags, ref string, r api.SavepointRequest) error {
	return c.runJobOperation(ctx, f, ref, jobOperation{
		name: "savepoint", typed: "cancel", command: "savepoint", finalState: api.StateCanceled, changesState: true,
		byID: client.SavepointOperation, withdraw: "savepoint",
		start: func(ctx context.Context, cl *client.Client, job, trigger string) (client.Operation, error) {
			r.TriggerID = trigger
			return cl.Savepoint(ctx, job, r)
		},
		summary: func(j *api.Job, out *operationOutput, _ string) string {
			return fmt.Sprintf("job %q is cancelled: %s; it has a savepoint; %v", j.Name, stateLine(j),
				advice.RunFrom(out.Location))
		},
	})
}

// cancel cancels the job whose name or id is ref. Unless detach is set, it waits until the job has
// ended. limit is the timeout of that wait; 0 means none.
func (c *cli) cancel(ctx context.Context, ref string, detach bool, limit time.Duration) error {
	ctx, stop := interruptible(ctx)
	defer stop()
	cl, err := c.connect()
	if err != nil {
		return err
	}
	j, err := cl.Find(ctx, ref)
	if err != nil {
		return err
	}
	c.sayTarget("cancel", j)
	if err := cl.Cancel(ctx, j.ID); err != nil {
		if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "JOB_ENDED" && j.KeptState != nil {
			e.Hints = append(e.Hints, advice.Describe(j.ID).For("to see the way back for the job that runs now").String())
		}
		return err
	}
	u := j.Upgrade
	rollsBack := u != nil && !u.Ended() && u.NewJob == j.ID
	if detach {
		if rollsBack {
			c.warn("this aborts its upgrade, and the old program continues as another job")
		}
		c.say(fmt.Sprintf("job %q is being cancelled", j.Name))
		return nil
	}
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, limit, errTimeout)
		defer cancel()
	}
	integrity := j.Integrity // an ended job has none
	err = c.watch(ctx, cl, j.ID, func(now *api.Job) (bool, error) {
		j = now
		return api.Terminal(now.State), nil
	})
	switch {
	case errors.Is(err, errTimeout):
		return failure(exitTimeout, "TIMEOUT",
			fmt.Sprintf("%v passed and job %q is %s; it is still being cancelled", limit, j.Name, j.State))
	case errors.Is(err, context.Canceled):
		return c.detach(j.ID)
	case err != nil:
		return err
	case j.State != api.StateCanceled:
		return failure(exitConflict, "JOB_ENDED",
			fmt.Sprintf("job %q was not cancelled: it is %s", j.Name, j.State), advice.Describe(j.ID).String())
	}
	c.say(stateLine(j))
	if rollsBack {
		switch again, err := awaitRollback(ctx, cl, u); {
		case err != nil:
			return err
		case again == "":
		case strings.HasPrefix(j.ID, ref):
			c.say("the upgrade is aborted, and the old program continues as job " + again)
		default:
			// The user named the job by its name, not its id. That name now refers to the job that
			// the rollback has started, so cancel that job too.
			return c.cancel(ctx, again, false, limit)
		}
	}
	// With DELETE_ON_CANCELLATION the checkpoint may still be listed, but is about to be deleted.
	kept := j.Settings[config.CheckpointRetention.Key] != "DELETE_ON_CANCELLATION"
	damaged := integrity != nil && (integrity.Alert != "" || integrity.DamagedFiles > 0)
	if cp := j.LastCheckpoint; damaged && cp != nil && cp.Path != "" {
		c.warn(fmt.Sprintf("checkpoint %d was damaged or missing: %s", cp.ID, cp.Path))
	} else if kept && cp != nil && !cp.Discarded && cp.Path != "" {
		c.say(fmt.Sprintf("checkpoint %d is kept: %s", cp.ID, cp.Path))
	}
	_, err = c.printStructured(j, []string{j.ID})
	return err
}

// awaitRollback waits until the upgrade u has ended. It is called after the upgrade's new job was
// cancelled, which makes the upgrade roll back to the old program. It returns the id of the job
// that runs afterwards, or "" if no job runs.
func awaitRollback(ctx context.Context, cl *client.Client, u *api.Upgrade) (_ string, err error) {
	for !u.Ended() {
		select {
		case <-time.After(minPollInterval):
		case <-ctx.Done():
		}
		if u, err = cl.UpgradeStatus(ctx, u.ID); err != nil {
			return "", err
		}
	}
	j, err := cl.Job(ctx, u.Job)
	if err != nil || api.Terminal(j.State) {
		return "", err
	}
	return j.ID, nil
}
