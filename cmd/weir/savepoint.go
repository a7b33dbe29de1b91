package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
)

func (c *cli) savepointCommand() *cobra.Command {
	var f operationFlags
	var format string
	var dispose snapshotPath
	cmd := &cobra.Command{
		Use: "savepoint JOB [DIR]", Short: "Take a savepoint of a running job, or delete one",
		Long: `Take a savepoint of a running job: a complete copy of its state, which you own and can move. The job does
not wait for it. The savepoint is a new folder in DIR (default: execution.checkpointing.savepoint-dir);
its path is the only line on stdout.

A savepoint whose barrier does not get through gives way to checkpoints, and is tried again until it
completes or is withdrawn.

With -d PATH, delete the savepoint at PATH.`,
		Example:           "  weir savepoint orders /backup/weir\n  weir savepoint orders --type native --detached\n  weir savepoint -d /backup/weir/savepoint-0123ab-4f2a",
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: c.completeJobs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if dispose != "" {
				if err := c.checkDisposeArgs(cmd.Context(), args); err != nil {
					return err
				}
				return c.dispose(cmd.Context(), f, string(dispose))
			}
			if len(args) > 2 {
				return exactArgs("JOB", "DIR")(cmd, args)
			}
			if len(args) == 0 {
				return exactArgs("JOB")(cmd, args)
			}
			folder, err := absoluteFolder(append(args, "")[1])
			if err != nil {
				return err
			}
			kind, err := parseFormat(format)
			if err != nil {
				return err
			}
			return c.savepoint(cmd.Context(), f, args[0], api.SavepointRequest{TargetDirectory: folder, FormatType: kind})
		},
	}
	f.add(cmd)
	c.addWithdraw(cmd, &f, (*client.Client).WithdrawSavepoints)
	cmd.Flags().StringVar(&format, "type", "",
		"canonical (default): merged, without overwritten entries; native: the files of the checkpoint as they are, faster")
	cmd.Flags().VarP(&dispose, "dispose", "d", "delete the savepoint at `PATH`")
	// -j is accepted but ignored. Only Flink needs the job's jar to delete a savepoint.
	cmd.Flags().StringP("jarfile", "j", "", "")
	cmd.Flags().Lookup("jarfile").Hidden = true
	return cmd
}

// checkDisposeArgs checks the arguments after `weir savepoint -d PATH`. It accepts one job name or
// id, because Flink's documentation puts the job there. Anything else is an error, so that a second
// path is not silently ignored.
func (c *cli) checkDisposeArgs(ctx context.Context, args []string) error {
	// Accept a well-formed job id without a look-up, because the cluster may no longer know the
	// job.
	if len(args) == 0 || len(args) == 1 && job.ID(args[0]).Validate() == nil {
		return nil
	}
	if cl, err := c.connect(); err == nil && len(args) == 1 {
		if _, err := cl.Find(ctx, args[0]); err == nil {
			return nil
		}
	}
	return usage(fmt.Sprintf("unexpected argument %q: -d takes one path", args[0]), advice.Help("savepoint").String())
}

func (c *cli) savepoint(ctx context.Context, f operationFlags, ref string, r api.SavepointRequest) error {
	return c.runJobOperation(ctx, f, ref, jobOperation{
		name: "savepoint", command: "savepoint", withdraw: "savepoint", byID: client.SavepointOperation,
		start: func(ctx context.Context, cl *client.Client, job, trigger string) (client.Operation, error) {
			r.TriggerID = trigger
			return cl.Savepoint(ctx, job, r)
		},
		summary: func(j *api.Job, _ *operationOutput, took string) string {
			return fmt.Sprintf("savepoint of job %q completed after %s", j.Name, took)
		},
	})
}

// dispose asks the cluster to delete the snapshot at path.
func (c *cli) dispose(ctx context.Context, f operationFlags, path string) error {
	path, err := absoluteFolder(path)
	if err != nil {
		return err
	}
	cl, err := c.connect()
	if err != nil {
		return err
	}
	_, result, err := c.runOperation(ctx, cl, operation{
		verb: "disposal", flags: f, resume: []string{"savepoint", "-d", path}, byID: client.DisposalOperation,
		start: func(ctx context.Context, trigger string) (client.Operation, error) {
			return cl.Dispose(ctx, api.DisposalRequest{TriggerID: trigger, Path: path})
		},
	})
	if err != nil || result == nil {
		return err
	}
	c.say("snapshot " + path + " is deleted")
	return nil
}
